//! Finds the ends of the length-prefixed messages in the output to a client, so that no TLS record continues after one.
//!
//! kazoo and the C client wait until the socket is readable, and then read one message. A second message in the same record would stay in
//! OpenSSL's buffer until more bytes arrive. ZooKeeper hides this defect, because it flushes each message.

/// The position within the current message. The output may arrive in pieces that end anywhere, even inside a length prefix.
///
/// The answer to a four-letter word has no prefix, and needs none: it is the only message of its connection, so any split is valid.
#[derive(Debug, Default)]
pub(super) struct MessageEnds {
    /// How many bytes of the length prefix have passed.
    prefix_bytes: usize,
    /// The part of the prefix that has passed. Once the prefix is complete, the number of bytes that the message still has.
    length: u32,
}

impl MessageEnds {
    /// Passes over `bytes` up to the end of the current message, or over all of them if it ends later. Returns their number.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> usize {
        let (prefix, rest) = bytes.split_at(bytes.len().min(4 - self.prefix_bytes));
        self.length = prefix.iter().fold(self.length, |length, &byte| length << 8 | u32::from(byte));
        self.prefix_bytes += prefix.len();
        let body_bytes = rest.len().min(self.length as usize);
        self.length -= body_bytes as u32;
        if self.prefix_bytes == 4 && self.length == 0 {
            self.prefix_bytes = 0;
        }
        prefix.len() + body_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_end_is_found_wherever_the_pieces_end() {
        let mut output = Vec::new();
        let mut ends = Vec::new();
        for length in [16_u32, 0, 1, 256, 3, 0, 0, 700] {
            output.extend(length.to_be_bytes());
            output.extend(vec![0; length as usize]);
            ends.push(output.len());
        }
        for piece_bytes in 1..=output.len() {
            let mut position = MessageEnds::default();
            let mut stops = vec![0];
            for mut piece in output.chunks(piece_bytes) {
                while !piece.is_empty() {
                    let passed = position.advance(piece);
                    piece = &piece[passed..];
                    stops.push(stops[stops.len() - 1] + passed);
                }
            }
            let expected: Vec<_> = (0..=output.len()).filter(|at| ends.contains(at) || at % piece_bytes == 0).collect();
            assert_eq!(stops, expected, "pieces of {piece_bytes} bytes");
        }
    }

    /// Some monitoring clients read only the first record.
    #[test]
    fn the_answer_to_a_four_letter_word_is_not_split() {
        for answer in ["rw", "imok", "\n", "\n\n\n\nx", "Zookeeper version: 3.9\nMode: leader\n"] {
            assert_eq!(MessageEnds::default().advance(answer.as_bytes()), answer.len());
        }
    }
}

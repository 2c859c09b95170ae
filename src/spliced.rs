//! An output buffer that copies small data and only references large payloads, for vectored writes to the log and to other servers.

use bytes::Bytes;

/// Below this size, copying a payload costs less than tracking it separately.
pub(crate) const LARGE_BYTES: usize = 32 << 10;

/// A byte sequence that consists of `copied`, with the `shared` payloads spliced in.
#[derive(Debug, Default)]
pub(crate) struct Spliced {
    /// Callers append small data here. They must not remove bytes while there are shared payloads.
    pub(crate) copied: Vec<u8>,
    /// Each payload with the offset in `copied` before which it belongs.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl Spliced {
    #[inline]
    pub(crate) fn push(&mut self, payload: &Bytes) {
        if payload.len() < LARGE_BYTES {
            self.copied.extend_from_slice(payload);
        } else {
            self.share(payload.clone());
        }
    }

    /// Appends a reference to `payload`, whatever its size.
    pub(crate) fn share(&mut self, payload: Bytes) {
        self.shared_bytes += payload.len();
        self.shared.push((self.copied.len(), payload));
    }

    pub(crate) fn len(&self) -> usize {
        self.copied.len() + self.shared_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether `copied` holds the whole sequence.
    pub(crate) fn is_contiguous(&self) -> bool {
        self.shared.is_empty()
    }

    /// Returns the sequence as runs of copied bytes, each with the payload that follows it. Omits the first `skipped` copied bytes, which
    /// must precede all payloads.
    pub(crate) fn runs(&self, skipped: usize) -> impl Iterator<Item = (&[u8], Option<&Bytes>)> {
        let ends = self.shared.iter().map(|(end, payload)| (*end, Some(payload))).chain([(self.copied.len(), None)]);
        ends.scan(skipped, |start, (end, payload)| Some((&self.copied[std::mem::replace(start, end)..end], payload)))
    }

    /// Like [`Self::runs`], but as plain slices.
    pub(crate) fn slices(&self, skipped: usize) -> impl Iterator<Item = &[u8]> {
        self.runs(skipped).flat_map(|(copied, payload)| std::iter::once(copied).chain(payload.map(Bytes::as_ref)))
    }

    /// Empties the sequence and releases the payloads.
    pub(crate) fn clear(&mut self) {
        self.copied.clear();
        self.shared.clear();
        self.shared_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_payloads_are_shared_and_the_order_is_kept() {
        let buffer = Bytes::from(vec![7; LARGE_BYTES]);
        let mut spliced = Spliced::default();
        spliced.copied.extend(b"head");
        spliced.push(&buffer.slice(..2));
        assert!(buffer.is_unique(), "a small payload does not keep its buffer alive");
        spliced.push(&buffer);
        spliced.push(&buffer);
        spliced.copied.extend(b"tail");
        let slices: Vec<&[u8]> = spliced.slices(1).collect();
        assert_eq!(slices.concat(), [b"ead\x07\x07", &buffer[..], &buffer[..], b"tail"].concat());
        assert_eq!(slices[1].as_ptr(), buffer.as_ptr());
        assert_eq!(spliced.len(), 10 + 2 * LARGE_BYTES);
        spliced.clear();
        assert!(spliced.is_empty() && buffer.is_unique());
    }
}

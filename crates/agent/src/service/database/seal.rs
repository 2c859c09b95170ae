//! Encrypts and authenticates, with AES-GCM, the frames in which a database backup is sent to a peer. The nonce is a frame counter, so a
//! key must never be reused for another backup.

use std::io::{self, ErrorKind};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

pub(super) const TAG_BYTES: usize = 16;

/// The cipher state of one stream. Without a key, frames pass through unencrypted.
pub(super) struct FrameCipher {
    key: Option<LessSafeKey>,
    count: u64,
}

fn invalid<T>(_: T) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the encrypted stream failed its integrity check")
}

impl FrameCipher {
    /// `key` must be 32 bytes long.
    pub(crate) fn new(key: Option<&str>) -> io::Result<Self> {
        let key = key.map(|key| UnboundKey::new(&AES_256_GCM, key.as_bytes())).transpose().map_err(|_| ErrorKind::InvalidInput)?;
        Ok(Self { key: key.map(LessSafeKey::new), count: 0 })
    }

    fn next_nonce(&mut self) -> Nonce {
        self.count += 1;
        let mut bytes = [0; 12];
        bytes[4..].copy_from_slice(&self.count.to_be_bytes());
        Nonce::assume_unique_for_key(bytes)
    }

    pub(crate) fn close(&mut self, plain: &[u8]) -> io::Result<Vec<u8>> {
        let nonce = self.next_nonce();
        let mut frame = plain.to_vec();
        if let Some(key) = &self.key {
            key.seal_in_place_append_tag(nonce, Aad::empty(), &mut frame).map_err(invalid)?;
        }
        Ok(frame)
    }

    pub(crate) fn open<'a>(&mut self, frame: &'a mut [u8]) -> io::Result<&'a [u8]> {
        let nonce = self.next_nonce();
        match &self.key {
            Some(key) => Ok(key.open_in_place(nonce, Aad::empty(), frame).map_err(invalid)?),
            None => Ok(frame),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_modified_or_reordered_frame_fails_decryption() {
        let seal = || FrameCipher::new(Some(&"k".repeat(32))).unwrap();
        let mut sender = seal();
        let [first, second] = [b"a row", b"other"].map(|plain| sender.close(plain).unwrap());
        assert!(!first.starts_with(b"a row"));
        assert_eq!(seal().open(&mut first.clone()).unwrap(), b"a row");
        assert!(seal().open(&mut second.clone()).is_err() && seal().open(&mut first[1..].to_vec()).is_err());
    }
}

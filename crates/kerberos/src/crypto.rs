//! The AES encryption types: RFC 3962 (with SHA-1, on the framework of RFC 3961) and RFC 8009 (with SHA-2).

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aws_lc_rs::hmac;
use subtle::ConstantTimeEq;

use crate::{Error, Result, bail};

const BLOCK: usize = 16;
type Block = [u8; BLOCK];

// The last byte of the constant from which a key is derived.
const FOR_CHECKSUM: u8 = 0x99;
const FOR_ENCRYPTION: u8 = 0xaa;
const FOR_INTEGRITY: u8 = 0x55;

/// Key usage numbers: RFC 4120, section 7.5.1, and RFC 4121, section 2.
#[derive(Clone, Copy)]
pub(crate) enum Usage {
    Preauthentication = 1,
    Ticket = 2,
    AsReply = 3,
    TgsChecksum = 6,
    TgsAuthenticator = 7,
    TgsReply = 8,
    Authenticator = 11,
    ApReply = 12,
    AcceptorWrap = 22,
    InitiatorWrap = 24,
}

/// An encryption type, with its assigned number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Enctype {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha256 = 19,
    Aes256Sha384 = 20,
}

impl Enctype {
    /// In the order of preference of MIT Kerberos and Java.
    pub(crate) const ALL: [Self; 4] = [Self::Aes256Sha1, Self::Aes128Sha1, Self::Aes256Sha384, Self::Aes128Sha256];

    pub(crate) fn from_number(number: i64) -> Result<Self> {
        let Some(known) = Self::ALL.into_iter().find(|known| *known as i64 == number) else {
            bail!("encryption type {} is not supported; give the principal AES keys and export its keytab again", Self::label(number));
        };
        Ok(known)
    }

    /// Whether the encryption type `number` is DES, triple DES or RC4.
    pub(crate) fn is_weak(number: i64) -> bool {
        matches!(number, 1..=3 | 16 | 23 | 24)
    }

    /// Formats an unsupported type for messages: its number, and its cipher if known.
    pub(crate) fn label(number: i64) -> String {
        match number {
            1..=3 | 16 => format!("{number} (DES)"),
            23 | 24 => format!("{number} (RC4)"),
            _ => number.to_string(),
        }
    }

    /// The full name, then the other names that krb5.conf allows.
    pub(crate) fn names(self) -> &'static [&'static str] {
        match self {
            Self::Aes128Sha1 => &["aes128-cts-hmac-sha1-96", "aes128-cts", "aes128-sha1"],
            Self::Aes256Sha1 => &["aes256-cts-hmac-sha1-96", "aes256-cts", "aes256-sha1"],
            Self::Aes128Sha256 => &["aes128-cts-hmac-sha256-128", "aes128-sha2"],
            Self::Aes256Sha384 => &["aes256-cts-hmac-sha384-192", "aes256-sha2"],
        }
    }

    pub(crate) fn checksum_type(self) -> i64 {
        match self {
            Self::Aes128Sha1 => 15,
            Self::Aes256Sha1 => 16,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    pub(crate) fn checksum_length(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha256 => 16,
            Self::Aes256Sha384 => 24,
        }
    }

    fn key_length(self) -> usize {
        if matches!(self, Self::Aes128Sha1 | Self::Aes128Sha256) { 16 } else { 32 }
    }

    fn uses_sha1(self) -> bool {
        matches!(self, Self::Aes128Sha1 | Self::Aes256Sha1)
    }

    fn hmac(self, key: &[u8], data: &[u8], length: usize) -> Vec<u8> {
        let algorithm = match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Aes128Sha256 => hmac::HMAC_SHA256,
            Self::Aes256Sha384 => hmac::HMAC_SHA384,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), data).as_ref()[..length].to_vec()
    }
}

/// A key with the correct length for its type. It does not implement `Debug`, so that it cannot be logged.
#[derive(Clone)]
pub(crate) struct Key {
    enctype: Enctype,
    bytes: Vec<u8>,
}

impl Key {
    pub(crate) fn new(enctype: i64, bytes: &[u8]) -> Result<Self> {
        let enctype = Enctype::from_number(enctype)?;
        if bytes.len() != enctype.key_length() {
            bail!("a key of type {} cannot have {} bytes", enctype.names()[0], bytes.len());
        }
        Ok(Self { enctype, bytes: bytes.to_vec() })
    }

    pub(crate) fn random(enctype: Enctype) -> Result<Self> {
        Ok(Self { enctype, bytes: random::<32>()?[..enctype.key_length()].to_vec() })
    }

    pub(crate) fn enctype(&self) -> Enctype {
        self.enctype
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn derive(&self, usage: Usage, purpose: u8) -> Vec<u8> {
        let constant = [0, 0, 0, usage as u8, purpose];
        if self.enctype.uses_sha1() {
            let cipher = Aes::new(&self.bytes);
            let first = cipher.encrypt(n_fold(&constant));
            return [first, cipher.encrypt(first)].concat()[..self.bytes.len()].to_vec();
        }
        let length = if purpose == FOR_ENCRYPTION { self.bytes.len() } else { self.enctype.checksum_length() };
        let input = [&[0, 0, 0, 1][..], &constant, &[0], &(length as u32 * 8).to_be_bytes()].concat();
        self.enctype.hmac(&self.bytes, &input, length)
    }

    pub(crate) fn checksum(&self, usage: Usage, data: &[u8]) -> Vec<u8> {
        self.enctype.hmac(&self.derive(usage, FOR_CHECKSUM), data, self.enctype.checksum_length())
    }

    pub(crate) fn verify(&self, usage: Usage, data: &[u8], checksum: &[u8]) -> bool {
        self.checksum(usage, data).ct_eq(checksum).into()
    }

    /// RFC 3962 authenticates the plaintext, RFC 8009 the initialization vector and the ciphertext.
    fn integrity_tag(&self, usage: Usage, plaintext: &[u8], ciphertext: &[u8]) -> Vec<u8> {
        let data = if self.enctype.uses_sha1() { plaintext } else { &[&[0; BLOCK], ciphertext].concat() };
        self.enctype.hmac(&self.derive(usage, FOR_INTEGRITY), data, self.enctype.checksum_length())
    }

    pub(crate) fn encrypt(&self, usage: Usage, data: &[u8]) -> Result<Vec<u8>> {
        Ok(self.encrypt_with(usage, &random()?, data))
    }

    pub(crate) fn encrypt_with(&self, usage: Usage, confounder: &Block, data: &[u8]) -> Vec<u8> {
        let plaintext = [confounder, data].concat();
        let mut ciphertext = Aes::new(&self.derive(usage, FOR_ENCRYPTION)).encrypt_cts(&plaintext);
        ciphertext.extend(self.integrity_tag(usage, &plaintext, &ciphertext));
        ciphertext
    }

    /// `None` if the data were changed, or encrypted with another key or for another usage.
    pub(crate) fn decrypt(&self, usage: Usage, data: &[u8]) -> Option<Vec<u8>> {
        let length = data.len().checked_sub(self.enctype.checksum_length()).filter(|length| *length >= BLOCK)?;
        let (ciphertext, tag) = data.split_at(length);
        let plaintext = Aes::new(&self.derive(usage, FOR_ENCRYPTION)).decrypt_cts(ciphertext);
        bool::from(self.integrity_tag(usage, &plaintext, ciphertext).ct_eq(tag)).then(|| plaintext[BLOCK..].to_vec())
    }
}

fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    // AWS-LC's generator aborts if a new thread uses it while the process exits, and each ticket request has its own thread.
    getrandom::fill(&mut bytes).map_err(|_| Error::new("cannot get random numbers from the operating system".into()))?;
    Ok(bytes)
}

/// A nonce or first sequence number. It has 30 bits, because some implementations read these fields as signed.
pub(crate) fn random_number() -> Result<u32> {
    Ok(u32::from_be_bytes(random()?) >> 2)
}

/// Stretches `input`, which is not empty, to one block: RFC 3961, section 5.1.
pub(crate) fn n_fold(input: &[u8]) -> Block {
    let bits = input.len() * 8;
    let mut sum = 0u128;
    let mut word = 0u128;
    for at in 0.. {
        // Each copy of the input is rotated 13 bits further to the right.
        let source = (at + bits - 13 * (at / bits) % bits) % bits;
        word = word << 1 | u128::from(input[source / 8] >> (7 - source % 8) & 1);
        if (at + 1).is_multiple_of(128) {
            let (low, carry) = sum.overflowing_add(word);
            sum = low + u128::from(carry);
            if (at + 1).is_multiple_of(bits) {
                break;
            }
        }
    }
    sum.to_be_bytes()
}

/// XORs `block` with `other`, which is padded with zeros if it is shorter.
fn xor(mut block: Block, other: &[u8]) -> Block {
    block.iter_mut().zip(other).for_each(|(byte, other)| *byte ^= other);
    block
}

pub(crate) enum Aes {
    Bits128(Box<aes::Aes128>),
    Bits256(Box<aes::Aes256>),
}

impl Aes {
    pub(crate) fn new(key: &[u8]) -> Self {
        match aes::Aes128::new_from_slice(key) {
            Ok(cipher) => Self::Bits128(Box::new(cipher)),
            Err(_) => Self::Bits256(Box::new(aes::Aes256::new_from_slice(key).expect("Key::new checks the length"))),
        }
    }

    fn encrypt(&self, mut block: Block) -> Block {
        match self {
            Self::Bits128(cipher) => cipher.encrypt_block((&mut block).into()),
            Self::Bits256(cipher) => cipher.encrypt_block((&mut block).into()),
        }
        block
    }

    fn decrypt(&self, mut block: Block) -> Block {
        match self {
            Self::Bits128(cipher) => cipher.decrypt_block((&mut block).into()),
            Self::Bits256(cipher) => cipher.decrypt_block((&mut block).into()),
        }
        block
    }

    /// CBC with ciphertext stealing (CS3) and a zero initialization vector, for one block or more.
    pub(crate) fn encrypt_cts(&self, plaintext: &[u8]) -> Vec<u8> {
        let mut blocks: Vec<Block> = Vec::new();
        for chunk in plaintext.chunks(BLOCK) {
            blocks.push(self.encrypt(xor(blocks.last().copied().unwrap_or_default(), chunk)));
        }
        if let [.., before, last] = &mut blocks[..] {
            std::mem::swap(before, last);
        }
        blocks.as_flattened()[..plaintext.len()].to_vec()
    }

    pub(crate) fn decrypt_cts(&self, ciphertext: &[u8]) -> Vec<u8> {
        let mut blocks: Vec<Block> = ciphertext.chunks(BLOCK).map(|chunk| xor([0; BLOCK], chunk)).collect();
        if let [.., before, last] = &mut blocks[..] {
            // The padding was zeros, so decrypting the full block reveals the bytes that were cut off.
            let kept = (ciphertext.len() - 1) % BLOCK + 1;
            last[kept..].copy_from_slice(&self.decrypt(*before)[kept..]);
            std::mem::swap(before, last);
        }
        let mut previous = [0; BLOCK];
        for block in &mut blocks {
            let encrypted = *block;
            *block = xor(self.decrypt(encrypted), &previous);
            previous = encrypted;
        }
        blocks.as_flattened()[..ciphertext.len()].to_vec()
    }
}

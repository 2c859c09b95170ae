//! Password-based decryption and integrity: PBES1 and PBES2 (RFC 8018), PKCS#12 (RFC 7292, appendix B) and OpenSSL's traditional PEM.
//!
//! The weak ciphers are here because keytool used them by default until Java 11, and openssl until version 3.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use md5::{Digest, Md5};

use super::{Fault, Intact};
use crate::asn1::{OCTET_STRING, Reader, SEQUENCE, from_hex};

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const PBES1_MD5_DES: &str = "1.2.840.113549.1.5.3";

/// Decrypts in CBC mode, given key, initialization vector and data. Returns the length without the padding.
type Decrypt = fn(&[u8], &[u8], &mut [u8]) -> Option<usize>;

/// A decryption function and its key length in bytes.
#[derive(Clone, Copy)]
struct Cipher(Decrypt, usize);

impl Cipher {
    /// Looks up a cipher by its OpenSSL name, its OID, or the OID of an encryption scheme that uses it.
    fn find(name: &str) -> Result<Self, Fault> {
        Ok(match name {
            "AES-128-CBC" | "2.16.840.1.101.3.4.1.2" => Self(decrypt_cbc::<aes::Aes128Dec>, 16),
            "AES-192-CBC" | "2.16.840.1.101.3.4.1.22" => Self(decrypt_cbc::<aes::Aes192Dec>, 24),
            "AES-256-CBC" | "2.16.840.1.101.3.4.1.42" => Self(decrypt_cbc::<aes::Aes256Dec>, 32),
            "DES-EDE3-CBC" | "1.2.840.113549.3.7" | "1.2.840.113549.1.12.1.3" => Self(decrypt_cbc::<des::TdesEde3>, 24),
            "DES-EDE-CBC" | "1.2.840.113549.1.12.1.4" => Self(decrypt_cbc::<des::TdesEde2>, 16),
            "DES-CBC" | PBES1_MD5_DES => Self(decrypt_cbc::<des::Des>, 8),
            "1.2.840.113549.1.12.1.5" => Self(decrypt_cbc::<rc2::Rc2>, 16),
            "1.2.840.113549.1.12.1.6" => Self(decrypt_cbc::<rc2::Rc2>, 5),
            _ => return Err(Fault::Unsupported(format!("the cipher {name:.60}"))),
        })
    }

    fn decrypt(self, key: &[u8], iv: &[u8], mut data: Vec<u8>) -> Result<Vec<u8>, Fault> {
        let length = self.0(&key[..self.1], iv, &mut data).ok_or(Fault::Password)?;
        data.truncate(length);
        // One wrong password in 256 produces valid padding, so also check the structure of the plaintext.
        Reader(&data).take(SEQUENCE).filter(|whole| whole.encoded.len() == length).ok_or(Fault::Password)?;
        Ok(data)
    }
}

fn decrypt_cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &mut [u8]) -> Option<usize> {
    Some(cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?.decrypt_padded::<Pkcs7>(data).ok()?.len())
}

/// The kind of output that the PKCS#12 key derivation should produce.
#[derive(Clone, Copy)]
enum Material {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

pub(crate) struct Password<'a> {
    text: &'a str,
    /// PKCS#12 terminates a password with a null character, but some implementations omit it if the password is empty.
    terminator: &'static [u8],
    rounds_left: u32,
}

impl<'a> Password<'a> {
    pub(crate) fn new(text: &'a str, rounds_left: u32) -> Self {
        Self { text, terminator: &[0, 0], rounds_left }
    }

    pub(crate) fn utf16(&self) -> Vec<u8> {
        self.text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    fn salt_and_rounds<'b>(&mut self, fields: &mut Reader<'b>) -> Result<(&'b [u8], NonZeroU32), Fault> {
        let salt = fields.content(OCTET_STRING).intact()?;
        let rounds = if fields.is_empty() { 1 } else { fields.number().intact()? };
        let too_many = || Fault::Unsupported(format!("key derivation with {rounds} rounds"));
        self.rounds_left = self.rounds_left.checked_sub(rounds).ok_or_else(too_many)?;
        Ok((salt, NonZeroU32::new(rounds).intact()?))
    }

    /// Decrypts an `EncryptedPrivateKeyInfo`.
    pub(crate) fn decrypt_key(&mut self, mut der: Reader<'_>) -> Result<Vec<u8>, Fault> {
        self.decrypt(der.sequence().intact()?)
    }

    /// Decrypts `fields`: an algorithm and the encrypted bytes.
    pub(crate) fn decrypt(&mut self, mut fields: Reader<'_>) -> Result<Vec<u8>, Fault> {
        let (scheme, mut rest) = fields.identified().intact()?;
        let mut parameters = rest.sequence().intact()?;
        let data = fields.octets().intact()?;
        if scheme == PBES2 {
            return self.decrypt_pbes2(parameters, data);
        }
        let cipher = Cipher::find(&scheme)?;
        let (salt, rounds) = self.salt_and_rounds(&mut parameters)?;
        if scheme == PBES1_MD5_DES {
            let hash = (1..rounds.get()).fold(Md5::digest([self.text.as_bytes(), salt].concat()), |hash, _| Md5::digest(hash));
            return cipher.decrypt(&hash, &hash[8..], data);
        }
        let derive = |material, length| self.derive(&digest::SHA1_FOR_LEGACY_USE_ONLY, material, salt, rounds, length);
        cipher.decrypt(&derive(Material::Key, cipher.1), &derive(Material::Iv, 8), data)
    }

    fn decrypt_pbes2(&mut self, mut parameters: Reader<'_>, data: Vec<u8>) -> Result<Vec<u8>, Fault> {
        let (derivation, mut rest) = parameters.identified().intact()?;
        if derivation != PBKDF2 {
            return Err(Fault::Unsupported(format!("the key derivation {derivation}")));
        }
        let mut fields = rest.sequence().intact()?;
        let (salt, rounds) = self.salt_and_rounds(&mut fields)?;
        let _key_length = fields.number();
        let hash = match fields.identified().map(|(oid, _)| oid).as_deref() {
            None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
            Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
            Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
            Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
            Some(other) => return Err(Fault::Unsupported(format!("key derivation with the hash {other}"))),
        };
        let (name, mut iv) = parameters.identified().intact()?;
        let cipher = Cipher::find(&name)?;
        let mut key = vec![0; cipher.1];
        pbkdf2::derive(hash, rounds, salt, self.text.as_bytes(), &mut key);
        cipher.decrypt(&key, iv.content(OCTET_STRING).intact()?, data)
    }

    /// Decrypts a PEM block as its `DEK-Info` header specifies. The key is derived as in OpenSSL's `EVP_BytesToKey`.
    pub(crate) fn decrypt_traditional(&self, info: &str, data: Vec<u8>) -> Result<Vec<u8>, Fault> {
        let (name, iv) = info.split_once(',').intact()?;
        let iv = from_hex(iv).intact()?;
        let salted = [self.text.as_bytes(), iv.get(..8).intact()?].concat();
        let mut key = Md5::digest(&salted).to_vec();
        key.extend(Md5::digest([key.as_slice(), &salted].concat()));
        Cipher::find(name)?.decrypt(&key, &iv, data)
    }

    /// Checks `data` against the `fields` of a `MacData`.
    pub(crate) fn check_mac(&mut self, mut fields: Reader<'_>, data: &[u8]) -> Result<(), Fault> {
        let mut info = fields.sequence().intact()?;
        let algorithm = match info.identified().intact()?.0.as_str() {
            "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            "2.16.840.1.101.3.4.2.4" => hmac::HMAC_SHA224,
            "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
            "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
            "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
            other => return Err(Fault::Unsupported(format!("the MAC algorithm {other}"))),
        };
        let mac = info.content(OCTET_STRING).intact()?;
        let hash = algorithm.digest_algorithm();
        let (salt, rounds) = self.salt_and_rounds(&mut fields)?;
        loop {
            let key = self.derive(hash, Material::Mac, salt, rounds, hash.output_len());
            if hmac::verify(&hmac::Key::new(algorithm, &key), data, mac).is_ok() {
                return Ok(());
            } else if !self.text.is_empty() || self.terminator.is_empty() {
                return Err(Fault::Password);
            }
            self.terminator = &[];
        }
    }

    /// The PKCS#12 key derivation function (RFC 7292, appendix B.2).
    fn derive(&self, hash: &'static digest::Algorithm, material: Material, salt: &[u8], rounds: NonZeroU32, length: usize) -> Vec<u8> {
        let block = hash.block_len();
        let fill = |bytes: &[u8]| -> Vec<u8> { bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)).collect() };
        let mut input = [vec![material as u8; block], fill(salt), fill(&[&self.utf16(), self.terminator].concat())].concat();
        let mut output = Vec::new();
        while output.len() < length {
            let part = (1..rounds.get()).fold(digest::digest(hash, &input), |part, _| digest::digest(hash, part.as_ref()));
            output.extend(part.as_ref());
            let addend = fill(part.as_ref());
            for number in input.chunks_mut(block).skip(1) {
                let mut carry = 1;
                for (digit, &added) in number.iter_mut().zip(&addend).rev() {
                    [carry, *digit] = (u16::from(*digit) + u16::from(added) + u16::from(carry)).to_be_bytes();
                }
            }
        }
        output.truncate(length);
        output
    }
}

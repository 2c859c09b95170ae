//! Decoders for the files that hold keys, certificates and revocation lists: PEM, DER, PKCS#12 and JKS.

mod jks;
mod password;
mod pem;
mod pkcs12;

use crate::asn1::{Reader, SEQUENCE};
use crate::certificate::Certificate;
use crate::crl::Crl;
use password::Password;

/// The maximum total number of key derivation rounds for one file, which take a few seconds. keytool uses at most 350,000 per key.
pub(crate) const ROUNDS_MAX: u32 = 10_000_000;

/// Why a file or a key cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The file is empty, or contains only whitespace.
    Empty,
    /// The file is not in any supported format.
    UnknownFormat,
    /// The named part is malformed.
    Corrupt(String),
    /// The file uses the named feature, which is not supported.
    Unsupported(String),
    /// The password is wrong or the file is corrupt. The two cases cannot be distinguished.
    Password,
    /// The password opens the store but not this key.
    KeyPassword,
}

/// Converts a parser's `None` into an error that reports a corrupt store.
trait Intact<T> {
    fn intact(self) -> Result<T, Fault>;
}

impl<T> Intact<T> for Option<T> {
    fn intact(self) -> Result<T, Fault> {
        self.ok_or_else(|| Fault::Corrupt("the content".to_owned()))
    }
}

/// Whether a certificate is a standalone entry, the leaf certificate of a key entry, or a later part of its chain.
#[derive(Clone, Copy)]
enum Place {
    Alone,
    WithKey,
    InChain,
}

/// What a file holds, in DER.
#[derive(Default)]
pub struct Contents {
    /// Private keys in PKCS#8, PKCS#1 or SEC 1 format. A key that cannot be decrypted does not invalidate the file, which can still be used
    /// as a trust store.
    pub keys: Vec<Result<Vec<u8>, Fault>>,
    /// All certificates.
    pub certificates: Vec<Vec<u8>>,
    /// The certificates that are trusted if the file is a trust store. As in ZooKeeper, this excludes the whole chain of a key entry.
    pub trusted: Vec<Vec<u8>>,
    /// The first certificate of each key entry.
    pub(crate) of_keys: Vec<Vec<u8>>,
    /// Revocation lists.
    pub(crate) crls: Vec<Crl>,
}

impl Contents {
    /// Decodes a file of any format, with at most `rounds` rounds of key derivation.
    pub fn decode(bytes: &[u8], password: &str, rounds: u32) -> Result<Self, Fault> {
        let mut password = Password::new(password, rounds);
        let mut contents = Self::default();
        match bytes {
            _ if bytes.trim_ascii().is_empty() => return Err(Fault::Empty),
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::decode(bytes, &password, &mut contents)?,
            [0xce, 0xce, 0xce, 0xce, ..] => return Err(Fault::Unsupported("the format JCEKS".to_owned())),
            // The SEQUENCE tag is also the ASCII digit 0, which can start a text file, so check the following bytes too.
            [SEQUENCE, 0x80..=0x84, ..] | [SEQUENCE, _, 2, 1, ..] => contents.decode_der(bytes, &mut password)?,
            _ => pem::decode(bytes, &mut password, &mut contents)?,
        }
        Ok(contents)
    }

    fn decode_der(&mut self, bytes: &[u8], password: &mut Password<'_>) -> Result<(), Fault> {
        let mut file = Reader(bytes);
        let mut fields = file.clone().sequence().intact()?;
        match fields.number() {
            Some(3) => pkcs12::decode(fields, password, self)?,
            Some(_) => self.keys.push(Ok(bytes.to_vec())),
            None if fields.identified().is_some() => self.keys.push(password.decrypt_key(Reader(bytes))),
            None => {
                while !file.0.trim_ascii().is_empty() {
                    let der = file.any().intact()?.encoded;
                    match Crl::parse(der) {
                        Some(crl) => self.crls.push(crl),
                        None => self.add_certificate(der, Place::Alone).map_err(|_| Fault::UnknownFormat)?,
                    }
                }
            }
        }
        Ok(())
    }

    fn add_certificate(&mut self, der: &[u8], place: Place) -> Result<(), Fault> {
        let corrupt = || Fault::Corrupt(format!("certificate {}", self.certificates.len() + 1));
        let der = Certificate::parse(der).ok_or_else(corrupt)?.encoded;
        self.certificates.push(der.to_vec());
        match place {
            Place::Alone => self.trusted.push(der.to_vec()),
            Place::WithKey => self.of_keys.push(der.to_vec()),
            Place::InChain => {}
        }
        Ok(())
    }
}

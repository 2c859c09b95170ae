//! Java's JKS stores.
//!
//! A file contains a magic number, a version, an entry count, the entries, and a SHA-1 digest of the password and all preceding bytes. An
//! entry has a tag, an alias, a time, and either an encrypted key with its chain or one trusted certificate. Numbers are big-endian.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::password::Password;
use super::{Contents, Fault, Intact, Place};
use crate::asn1::{Cursor, OCTET_STRING, Reader};

const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
const DIGEST_BYTES: usize = 20;
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";
const KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

pub(crate) fn decode(bytes: &[u8], password: &Password<'_>, contents: &mut Contents) -> Result<(), Fault> {
    let password = password.utf16();
    let mut input = Cursor(bytes);
    let _magic = input.take(4).intact()?;
    let version = input.number(4).intact()?;
    if !matches!(version, 1 | 2) {
        return Err(Fault::Unsupported(format!("version {version} of JKS")));
    }
    for _ in 0..input.number(4).intact()? {
        let tag = input.number(4).intact()?;
        let _alias = input.counted(2).intact()?;
        let _time = input.take(8).intact()?;
        let certificates = match tag {
            KEY_ENTRY => {
                contents.keys.push(decrypt_key(input.counted(4).intact()?, &password));
                input.number(4).intact()?
            }
            CERTIFICATE_ENTRY => 1,
            _ => return None.intact(),
        };
        for index in 0..certificates {
            if version == 2 {
                let _type = input.counted(2).intact()?;
            }
            let place = match (tag, index) {
                (CERTIFICATE_ENTRY, _) => Place::Alone,
                (_, 0) => Place::WithKey,
                _ => Place::InChain,
            };
            contents.add_certificate(input.counted(4).intact()?, place)?;
        }
    }
    let expected = sha1(&[&password, DIGEST_SALT, &bytes[..bytes.len() - input.0.len()]]);
    // Certificates are not encrypted, so they can be read without a password, as with keytool.
    if input.take(DIGEST_BYTES).intact()? == expected || password.is_empty() { Ok(()) } else { Err(Fault::Password) }
}

/// The encrypted key is stored between a salt and a digest. Each key stream block is the digest of the password and the previous block.
fn decrypt_key(der: &[u8], password: &[u8]) -> Result<Vec<u8>, Fault> {
    let mut fields = Reader(der).sequence().intact()?;
    fields.identified().filter(|(oid, _)| oid == KEY_PROTECTOR).intact()?;
    let (salt, rest) = fields.content(OCTET_STRING).intact()?.split_at_checked(DIGEST_BYTES).intact()?;
    let (encrypted, check) = rest.split_last_chunk::<DIGEST_BYTES>().intact()?;
    let stream = std::iter::successors(Some(salt.to_vec()), |block| Some(sha1(&[password, block]))).skip(1).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    if sha1(&[password, &key]) == check { Ok(key) } else { Err(Fault::KeyPassword) }
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &parts.concat()).as_ref().to_vec()
}

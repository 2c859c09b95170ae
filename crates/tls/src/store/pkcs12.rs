//! PKCS#12 stores that are protected by a password (RFC 7292).

use super::password::Password;
use super::{Contents, Fault, Intact, Place};
use crate::asn1::{CONTEXT, Reader, SET};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which keytool marks a trusted certificate.
const TRUSTED_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// Decodes the `fields` of a `PFX` that follow its version.
pub(crate) fn decode(mut fields: Reader<'_>, password: &mut Password<'_>, contents: &mut Contents) -> Result<(), Fault> {
    let safe = content(&mut fields, password)?;
    if !fields.is_empty() {
        password.check_mac(fields.sequence().intact()?, &safe)?;
    }
    let mut parts = Reader(&safe).sequence().intact()?;
    while !parts.is_empty() {
        let part = content(&mut parts, password)?;
        let mut bags = Reader(&part).sequence().intact()?;
        while !bags.is_empty() {
            bag(&mut bags, password, contents)?;
        }
    }
    // `openssl pkcs12 -export -nokeys` does not mark any certificate as trusted, so trust all of them.
    if contents.keys.is_empty() && contents.trusted.is_empty() {
        contents.trusted.clone_from(&contents.certificates);
    }
    Ok(())
}

/// Reads the next `ContentInfo`, and decrypts it if necessary.
fn content(list: &mut Reader<'_>, password: &mut Password<'_>) -> Result<Vec<u8>, Fault> {
    let (kind, mut rest) = list.identified().intact()?;
    let mut value = rest.enter(CONTEXT).intact()?;
    match kind.as_str() {
        DATA => value.octets().intact(),
        ENCRYPTED_DATA => {
            let mut fields = value.sequence().intact()?;
            let _version = fields.number().intact()?;
            password.decrypt(fields.identified().intact()?.1)
        }
        _ => Err(Fault::Unsupported(format!("the content type {kind}"))),
    }
}

fn bag(bags: &mut Reader<'_>, password: &mut Password<'_>, contents: &mut Contents) -> Result<(), Fault> {
    let (kind, mut rest) = bags.identified().intact()?;
    let mut value = rest.enter(CONTEXT).intact()?;
    match kind.as_str() {
        KEY_BAG => contents.keys.push(Ok(value.0.to_vec())),
        ENCRYPTED_KEY_BAG => contents.keys.push(password.decrypt_key(value)),
        CERTIFICATE_BAG => {
            let der = value.identified().and_then(|(_, mut typed)| typed.enter(CONTEXT)?.octets()).intact()?;
            let mut attributes = rest.enter(SET);
            let marks: Vec<_> = std::iter::from_fn(|| attributes.as_mut()?.identified()).map(|(oid, _)| oid).collect();
            let place = match [TRUSTED_USAGE, LOCAL_KEY_ID].map(|wanted| marks.iter().any(|mark| mark == wanted)) {
                [true, _] => Place::Alone,
                [false, true] => Place::WithKey,
                [false, false] => Place::InChain,
            };
            contents.add_certificate(&der, place)?;
        }
        _ => {}
    }
    Ok(())
}

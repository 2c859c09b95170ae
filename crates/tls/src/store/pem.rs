//! PEM files (RFC 7468). Like ZooKeeper's reader, this one ignores text between blocks and all white space in them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::password::Password;
use super::{Contents, Fault, Place};
use crate::asn1::Reader;
use crate::crl::Crl;

pub(crate) fn decode(bytes: &[u8], password: &mut Password<'_>, contents: &mut Contents) -> Result<(), Fault> {
    // PowerShell writes UTF-16, which becomes ASCII when its zero bytes are removed.
    let text = String::from_utf8_lossy(bytes).replace('\0', "").replace('\u{a0}', " ");
    let mut blocks = text.split("-----BEGIN ").skip(1).zip(1..).peekable();
    blocks.peek().ok_or(Fault::UnknownFormat)?;
    for (block, number) in blocks {
        let corrupt = || Fault::Corrupt(format!("PEM block {number}"));
        let (label, rest) = block.split_once("-----").ok_or_else(corrupt)?;
        let (body, _) = rest.split_once("-----END ").filter(|(_, after)| !after.contains("-----END ")).ok_or_else(corrupt)?;
        let (headers, data): (Vec<_>, Vec<_>) = body.split('\n').flat_map(|line| line.split('\r')).partition(|line| line.contains(':'));
        let data = data.concat();
        // Searching for white space is slow, and a system's CA bundle has none within its 200 KB of lines.
        let der =
            STANDARD.decode(&data).or_else(|_| STANDARD.decode(data.split_whitespace().collect::<String>())).map_err(|_| corrupt())?;
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => contents.add_certificate(&der, Place::Alone)?,
            "X509 CRL" => contents.crls.push(Crl::parse(&der).ok_or_else(corrupt)?),
            "ENCRYPTED PRIVATE KEY" => contents.keys.push(password.decrypt_key(Reader(&der))),
            _ if label.ends_with("PRIVATE KEY") => {
                contents.keys.push(match headers.iter().find_map(|line| line.trim().strip_prefix("DEK-Info:")) {
                    Some(info) => password.decrypt_traditional(info.trim(), der),
                    None => Ok(der),
                });
            }
            _ => {}
        }
    }
    Ok(())
}

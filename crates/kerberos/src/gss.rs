//! The GSS-API tokens of Kerberos (RFC 4121): context tokens and wrap tokens.

use paddock_tls::asn1::{Reader, encode};

use crate::crypto::{Key, Usage};
use crate::der::APPLICATION;
use crate::messages::Typed;

/// The object identifier 1.2.840.113554.1.2.2, encoded.
const MECHANISM: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02];
pub(crate) const AP_REQUEST: [u8; 2] = [1, 0];
pub(crate) const AP_REPLY: [u8; 2] = [2, 0];
const SEALED: u8 = 2;

/// The authenticator's checksum (section 4.1.1): no channel bindings; flags for sequencing and integrity.
pub(crate) const CHECKSUM: Typed = (0x8003, &[16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x28, 0, 0, 0]);
/// The bit for "no security layer", and a buffer size of 0: RFC 4752, section 3.3.
pub(crate) const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// The sender of a wrap token. The discriminant is the value of the token's direction flag.
#[derive(Clone, Copy)]
pub(crate) enum Sender {
    Initiator = 0,
    Acceptor = 1,
}

impl Sender {
    fn usage(self) -> Usage {
        match self {
            Self::Initiator => Usage::InitiatorWrap,
            Self::Acceptor => Usage::AcceptorWrap,
        }
    }
}

pub(crate) fn context_token(kind: [u8; 2], message: &[u8]) -> Vec<u8> {
    encode(APPLICATION, &[MECHANISM, &kind, message])
}

pub(crate) fn context_message(kind: [u8; 2], token: &[u8]) -> Option<&[u8]> {
    Reader(token).content(APPLICATION)?.strip_prefix(MECHANISM)?.strip_prefix(&kind)
}

/// A wrap token that is signed and not encrypted.
pub(crate) fn wrap(key: &Key, sender: Sender, sequence: u32, data: &[u8]) -> Vec<u8> {
    let mut header = [[5, 4, sender as u8, 0xff, 0, 0, 0, 0], u64::from(sequence).to_be_bytes()].concat();
    let checksum = key.checksum(sender.usage(), &[data, &header].concat());
    header[5] = checksum.len() as u8;
    [&header, data, &checksum].concat()
}

/// Verifies a wrap token and returns its data. The sequence number is not checked, because each side sends only one token, and
/// implementations disagree on the acceptor's first number.
pub(crate) fn unwrap(key: &Key, sender: Sender, token: &[u8]) -> Option<Vec<u8>> {
    let (header, body) = token.split_first_chunk::<16>()?;
    let mut header = *header;
    let mut body = body.to_vec();
    let [5, 4, flags, 0xff, ..] = header else { return None };
    if flags & 1 != sender as u8 {
        return None;
    }
    let extra = usize::from(u16::from_be_bytes([header[4], header[5]]));
    let rotation = usize::from(u16::from_be_bytes([header[6], header[7]])).checked_rem(body.len())?;
    body.rotate_left(rotation);
    header[6..8].fill(0);
    if flags & SEALED != 0 {
        let plaintext = key.decrypt(sender.usage(), &body)?;
        let padded = plaintext.strip_suffix(&header)?;
        return Some(padded[..padded.len().checked_sub(extra)?].to_vec());
    }
    header[4..6].fill(0);
    let (data, checksum) = body.split_at(body.len().checked_sub(extra)?);
    key.verify(sender.usage(), &[data, &header].concat(), checksum).then(|| data.to_vec())
}

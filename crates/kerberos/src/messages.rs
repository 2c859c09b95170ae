//! Tickets, authenticators and the messages that carry them. Field numbers are those of RFC 4120, section 5.

use crate::Result;
use crate::crypto::{Key, Usage};
use crate::der::{self, Fields};
use crate::principal::Principal;

pub(crate) const VERSION: i64 = 5;
// Application tags.
pub(crate) const TICKET: u8 = 1;
pub(crate) const AUTHENTICATOR: u8 = 2;
pub(crate) const ENC_TICKET_PART: u8 = 3;
const AP_REQ: u8 = 14;
const AP_REP: u8 = 15;
const ENC_AP_REP_PART: u8 = 27;

const MUTUAL_REQUIRED: u32 = der::flag(2);
pub(crate) const TICKET_INVALID: u32 = der::flag(7);

/// A type number and bytes: the form of both keys and checksums.
pub(crate) type Typed<'a> = (i64, &'a [u8]);

pub(crate) fn decode_typed(fields: Fields<'_>, number: u8) -> Option<Typed<'_>> {
    let fields = fields.fields(number)?;
    Some((fields.integer(0)?, fields.octets(1)?))
}

pub(crate) fn encode_typed((kind, bytes): Typed) -> Vec<u8> {
    der::sequence(&[(0, der::integer(kind)), (1, der::octets(bytes))])
}

pub(crate) struct EncryptedData<'a> {
    pub enctype: i64,
    pub key_version: Option<i64>,
    pub ciphertext: &'a [u8],
}

impl<'a> EncryptedData<'a> {
    pub(crate) fn decode(fields: Fields<'a>) -> Option<Self> {
        Some(Self { enctype: fields.integer(0)?, key_version: fields.optional(1, Fields::integer)?, ciphertext: fields.octets(2)? })
    }

    pub(crate) fn encode(key: &Key, usage: Usage, plaintext: &[u8]) -> Result<Vec<u8>> {
        Ok(der::sequence(&[(0, der::integer(key.enctype() as i64)), (2, der::octets(&key.encrypt(usage, plaintext)?))]))
    }

    pub(crate) fn decrypt(&self, key: &Key, usage: Usage) -> Option<Vec<u8>> {
        if self.enctype == key.enctype() as i64 { key.decrypt(usage, self.ciphertext) } else { None }
    }
}

/// A ticket, with the session key and metadata that its client holds.
#[derive(Clone)]
pub(crate) struct Credential {
    pub client: Principal,
    pub service: Principal,
    pub session_key: Key,
    pub start: i64,
    pub end: i64,
    /// 0 if the ticket is not renewable.
    pub renew_until: i64,
    pub ticket: Vec<u8>,
}

impl Credential {
    /// When to replace the ticket: after 80% of its lifetime, as in ZooKeeper's client.
    pub(crate) fn refresh_time(&self) -> i64 {
        self.start + (self.end - self.start) * 4 / 5
    }
}

pub(crate) struct ApRequest<'a> {
    pub mutual: bool,
    pub service: Principal,
    pub ticket: EncryptedData<'a>,
    pub authenticator: EncryptedData<'a>,
}

impl<'a> ApRequest<'a> {
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let request = Fields::message(AP_REQ, bytes)?;
        let ticket = Fields::message(TICKET, request.encoded(3)?)?;
        if (request.integer(0)?, request.integer(1)?, ticket.integer(0)?) != (VERSION, AP_REQ.into(), VERSION) {
            return None;
        }
        Some(Self {
            mutual: request.flags(2)? & MUTUAL_REQUIRED != 0,
            service: Principal::decode(ticket, 1)?,
            ticket: EncryptedData::decode(ticket.fields(3)?)?,
            authenticator: EncryptedData::decode(request.fields(4)?)?,
        })
    }

    pub(crate) fn encode(credential: &Credential, usage: Usage, authenticator: &[u8]) -> Result<Vec<u8>> {
        let fields = [
            (0, der::integer(VERSION)),
            (1, der::integer(AP_REQ.into())),
            (2, der::flags(0)),
            (3, credential.ticket.clone()),
            (4, EncryptedData::encode(&credential.session_key, usage, authenticator)?),
        ];
        Ok(der::message(AP_REQ, &fields))
    }
}

/// The decrypted part of a ticket.
pub(crate) struct Ticket<'a> {
    pub flags: u32,
    pub session_key: Typed<'a>,
    pub client: Principal,
    pub start: i64,
    pub end: i64,
}

impl<'a> Ticket<'a> {
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let fields = Fields::message(ENC_TICKET_PART, bytes)?;
        Some(Self {
            flags: fields.flags(0)?,
            session_key: decode_typed(fields, 1)?,
            client: Principal::decode(fields, 2)?,
            start: fields.optional(6, Fields::time)?.or(fields.time(5))?,
            end: fields.time(7)?,
        })
    }
}

pub(crate) struct Authenticator<'a> {
    pub client: Principal,
    pub checksum: Typed<'a>,
    pub time: i64,
    pub microseconds: i64,
    pub subkey: Option<Typed<'a>>,
    pub sequence: u32,
}

impl<'a> Authenticator<'a> {
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let fields = Fields::message(AUTHENTICATOR, bytes).filter(|fields| fields.integer(0) == Some(VERSION))?;
        Some(Self {
            client: Principal::decode(fields, 1)?,
            checksum: decode_typed(fields, 3)?,
            microseconds: fields.integer(4)?,
            time: fields.time(5)?,
            subkey: fields.optional(6, decode_typed)?,
            // Some implementations encode large numbers as negative ones.
            sequence: fields.optional(7, Fields::integer)?.unwrap_or(0) as u32,
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let fields = [
            (0, der::integer(VERSION)),
            (1, der::string(&self.client.realm)),
            (2, self.client.encode_name()),
            (3, encode_typed(self.checksum)),
            (4, der::integer(self.microseconds)),
            (5, der::time(self.time)),
            (6, self.subkey.map(encode_typed).unwrap_or_default()),
            (7, der::integer(self.sequence.into())),
        ];
        der::message(AUTHENTICATOR, &fields)
    }

    /// Encodes the AP-REP. The server adopts the client's initial sequence number, as it does when there is no AP-REP.
    pub(crate) fn encode_reply(&self, session_key: &Key) -> Result<Vec<u8>> {
        let part = [(0, der::time(self.time)), (1, der::integer(self.microseconds)), (3, der::integer(self.sequence.into()))];
        let part = EncryptedData::encode(session_key, Usage::ApReply, &der::message(ENC_AP_REP_PART, &part))?;
        Ok(der::message(AP_REP, &[(0, der::integer(VERSION)), (1, der::integer(AP_REP.into())), (2, part)]))
    }
}

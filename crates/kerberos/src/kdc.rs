//! Gets tickets from the KDC: the AS and TGS exchanges of RFC 4120, sections 3.1 and 3.3. Field numbers are those of its section 5.4.

use crate::config::Config;
use crate::crypto::{self, Enctype, Key, Usage};
use crate::der::{self, Fields};
use crate::keytab::Keytab;
use crate::messages::{ApRequest, Authenticator, Credential, EncryptedData, VERSION, decode_typed};
use crate::principal::Principal;
use crate::{Error, ErrorKind, Result, bail, clock, transport};

// ASN.1 application tags. A reply's tag is its request's tag plus one.
pub(crate) const AS_REQ: u8 = 10;
pub(crate) const TGS_REQ: u8 = 12;
const ENC_AS_REP_PART: u8 = 25;
const ENC_TGS_REP_PART: u8 = 26;
pub(crate) const KRB_ERROR: u8 = 30;

const PA_TGS_REQ: i64 = 1;
const PA_ENC_TIMESTAMP: i64 = 2;
const PA_ETYPE_INFO2: i64 = 19;
const PREAUTH_REQUIRED: i64 = 25;

const RENEWABLE: u32 = der::flag(8);
const RENEW: u32 = der::flag(30);
/// The maximum number of realms on the trust path from a client to a service.
const REALM_HOPS_MAX: usize = 8;

/// Gets a ticket-granting ticket with the client's key.
pub(crate) fn log_in(config: &Config, keytab: &Keytab, client: &Principal) -> Result<Credential> {
    let keys = keytab.keys(client)?;
    let newest =
        |enctype: i64| keys.iter().find(|(version, key)| *version == keys[0].0 && key.enctype() as i64 == enctype).map(|one| one.1);
    let mut enctypes = config.enctypes()?;
    // List the types in the keytab first, because the KDC encrypts its reply with the first type for which the client has a key. The other
    // types remain available for the session key.
    enctypes.sort_by_key(|enctype| newest(*enctype as i64).is_none());
    let service = Principal::ticket_granting(&client.realm, &client.realm);
    let request = Request { kind: AS_REQ, client, service: &service, nonce: crypto::random_number()? };
    let body = request.body(0, clock::now() + config.seconds("ticket_lifetime", 86_400)?, &enctypes);
    let mut reply = request.send(config, None, &body)?;
    if let Some(offered) = preauthentication_enctypes(&reply) {
        // Older keys are not tried: every failure counts towards locking the account.
        let key = offered.into_iter().find_map(newest).unwrap_or(keys[0].1);
        let (time, microseconds) = clock::now_precise();
        let timestamp = der::sequence(&[(0, der::time(time)), (1, der::integer(microseconds))]);
        reply = request.send(config, Some((PA_ENC_TIMESTAMP, EncryptedData::encode(key, Usage::Preauthentication, &timestamp)?)), &body)?;
    }
    request
        .read_reply(&reply, &|part| keytab.decrypt(client, Usage::AsReply, part).map_err(|error| error.with_kind(ErrorKind::KeyMismatch)))
}

/// Gets a ticket for a service, which may be in another realm.
pub(crate) fn service_ticket(config: &Config, mut tgt: Credential, service: &Principal) -> Result<Credential> {
    for _ in 0..REALM_HOPS_MAX {
        match tgt.service.granting_realm() {
            Some(realm) if realm == service.realm => return request_from_tgs(config, &tgt, service, 0),
            Some(realm) => tgt = request_from_tgs(config, &tgt, &Principal::ticket_granting(&service.realm, realm), 0)?,
            None => break,
        }
    }
    bail!("no path of trust leads from the realm {} to {}; check [capaths] on the KDCs", tgt.client.realm, service.realm)
}

/// Extends a renewable ticket-granting ticket, as `kinit -R` does.
pub(crate) fn renew(config: &Config, tgt: &Credential) -> Result<Credential> {
    request_from_tgs(config, tgt, &tgt.service, RENEW | RENEWABLE)
}

fn request_from_tgs(config: &Config, tgt: &Credential, service: &Principal, options: u32) -> Result<Credential> {
    let request = Request { kind: TGS_REQ, client: &tgt.client, service, nonce: crypto::random_number()? };
    let body = request.body(options, if options & RENEW == 0 { tgt.end } else { tgt.renew_until }, &config.enctypes()?);
    let key = &tgt.session_key;
    let checksum = (key.enctype().checksum_type(), &key.checksum(Usage::TgsChecksum, &body)[..]);
    let (time, microseconds) = clock::now_precise();
    let authenticator = Authenticator { client: tgt.client.clone(), checksum, time, microseconds, subkey: None, sequence: request.nonce };
    let reply =
        request.send(config, Some((PA_TGS_REQ, ApRequest::encode(tgt, Usage::TgsAuthenticator, &authenticator.encode())?)), &body)?;
    request.read_reply(&reply, &|part| part.decrypt(key, Usage::TgsReply).ok_or_else(malformed_reply))
}

fn malformed_reply() -> Error {
    Error::malformed("the reply of the KDC")
}

/// Returns a reason if `reply` neither grants nor denies the request, so that another KDC must be tried. The error codes are from RFC 4120,
/// section 7.5.9.
pub(crate) fn why_no_answer(reply: &[u8]) -> Option<&'static str> {
    match Fields::message(KRB_ERROR, reply).and_then(|error| error.integer(6)) {
        Some(29) => Some("the service is not available, Kerberos error 29"),
        // A slow KDC receives the request over both TCP and UDP, and may reject the second copy before it answers the first.
        Some(34) => Some("the KDC rejected the request as a replay, Kerberos error 34"),
        Some(52) => Some("the reply is too large for UDP, so TCP has to reach the KDC"),
        Some(_) => None,
        None if [AS_REQ, TGS_REQ].iter().any(|kind| Fields::message(kind + 1, reply).is_some()) => None,
        None => Some("the reply is not Kerberos"),
    }
}

/// If the KDC requires preauthentication, returns the encryption types that it accepts for it.
pub(crate) fn preauthentication_enctypes(reply: &[u8]) -> Option<Vec<i64>> {
    let error = Fields::message(KRB_ERROR, reply).filter(|error| error.integer(6) == Some(PREAUTH_REQUIRED))?;
    let methods = Fields::list(error.octets(12).unwrap_or_default()).filter(|method| method.integer(1) == Some(PA_ETYPE_INFO2));
    Some(methods.filter_map(|method| method.octets(2)).flat_map(Fields::list).filter_map(|entry| entry.integer(0)).collect())
}

pub(crate) struct Request<'a> {
    pub kind: u8,
    pub client: &'a Principal,
    pub service: &'a Principal,
    pub nonce: u32,
}

impl Request<'_> {
    fn body(&self, options: u32, until: i64, enctypes: &[Enctype]) -> Vec<u8> {
        der::sequence(&[
            (0, der::flags(options)),
            (1, if self.kind == AS_REQ { self.client.encode_name() } else { Vec::new() }),
            (2, der::string(&self.service.realm)),
            (3, self.service.encode_name()),
            (5, der::time(until)),
            (6, if options & RENEWABLE != 0 { der::time(until) } else { Vec::new() }),
            (7, der::integer(self.nonce.into())),
            (8, der::list(&enctypes.iter().map(|enctype| der::integer(*enctype as i64)).collect::<Vec<_>>())),
        ])
    }

    fn send(&self, config: &Config, padata: Option<(i64, Vec<u8>)>, body: &[u8]) -> Result<Vec<u8>> {
        let padata = padata.map(|(kind, value)| der::list(&[der::sequence(&[(1, der::integer(kind)), (2, der::octets(&value))])]));
        let fields = [(1, der::integer(VERSION)), (2, der::integer(self.kind.into())), (3, padata.unwrap_or_default()), (4, body.to_vec())];
        transport::send(config, &self.service.realm, &der::message(self.kind, &fields))
    }

    pub(crate) fn read_reply(&self, reply: &[u8], decrypt: &dyn Fn(&EncryptedData) -> Result<Vec<u8>>) -> Result<Credential> {
        if let Some(error) = Fields::message(KRB_ERROR, reply) {
            let cause = self.explain(error).ok_or_else(malformed_reply)?;
            let kind = match error.integer(6) {
                Some(14) => ErrorKind::KeyMismatch,
                Some(24 | 31) if self.kind == AS_REQ => ErrorKind::KeyMismatch,
                _ => ErrorKind::Other,
            };
            return Err(Error::new(format!("the KDC refuses {} a ticket for {}: {cause}", self.client, self.service)).with_kind(kind));
        }
        let reply = Fields::message(self.kind + 1, reply).ok_or_else(malformed_reply)?;
        let part = decrypt(&reply.fields(6).and_then(EncryptedData::decode).ok_or_else(malformed_reply)?)?;
        // KDCs use either tag in either reply: RFC 4120, section 5.4.2.
        let part = Fields::message(ENC_TGS_REP_PART, &part).or(Fields::message(ENC_AS_REP_PART, &part)).ok_or_else(malformed_reply)?;
        let credential = decode_credential(reply, part).ok_or_else(malformed_reply)?;
        // Instead of a ticket for the requested realm, a KDC may return one for an intermediate realm on the trust path.
        let on_the_way =
            self.service.granting_realm().is_some_and(|realm| realm != self.service.realm) && credential.service.granting_realm().is_some();
        let names_match = credential.client.eq_ignore_case(self.client) && (on_the_way || credential.service.eq_ignore_case(self.service));
        if !names_match || part.integer(2) != Some(self.nonce.into()) {
            bail!("the reply of the KDC does not belong to the request of {} for {}", self.client, self.service);
        }
        Ok(credential)
    }

    /// The error codes are those of RFC 4120, section 7.5.9.
    fn explain(&self, error: Fields) -> Option<String> {
        let code = error.integer(6)?;
        let times = format!("it is {} at the KDC and {} here", clock::text(error.time(4)?), clock::text(clock::now()));
        let cause = match code {
            1 => "the client's principal has expired; extend it with kadmin's modprinc -expire",
            2 => "the service's principal has expired; extend it with kadmin's modprinc -expire",
            6 => "it does not know the client; check the name and the realm of the principal",
            7 if self.service.granting_realm().is_some() => "the realms do not trust each other; check [domain_realm] in krb5.conf",
            7 => "it does not know the service; connect by the host name that is in the server's principal",
            12 => "its policy forbids it; see the KDC's log",
            14 => "there is no encryption type in common; give both principals AES keys",
            18 => "the client's principal is disabled or locked; see kadmin's getprinc",
            23 => "the client's key has expired; make a new one with kadmin's ktadd",
            24 | 31 if self.kind == AS_REQ => "the key in the keytab is not the current one; export the keytab again",
            32 => &format!("the ticket has expired, {times}; run kinit"),
            11 | 33 | 37 => &format!("clock skew too great: {times}; synchronize the clocks"),
            68 => "the realm is wrong; check default_realm and [realms] in krb5.conf",
            _ => "see the KDC's log",
        };
        Some(format!("{cause} (Kerberos error {code}{})", error.string(11).map(|text| format!(", {text}")).unwrap_or_default()))
    }
}

fn decode_credential(reply: Fields, part: Fields) -> Option<Credential> {
    let (enctype, key) = decode_typed(part, 0)?;
    Some(Credential {
        client: Principal::decode(reply, 3)?,
        service: Principal::decode(part, 9)?,
        session_key: Key::new(enctype, key).ok()?,
        start: part.time(6).or(part.time(5))?,
        end: part.time(7)?,
        renew_until: part.time(8).unwrap_or(0),
        ticket: reply.encoded(5)?.to_vec(),
    })
}

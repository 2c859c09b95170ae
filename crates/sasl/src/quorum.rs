//! SASL between servers: the packet format, and the authorization of ensemble members (docs/protocol/quorum.md §2.6).

use super::{Client, ClientExchange, Error, Jaas, Port, Server, Settings, TOKEN_BYTES_MAX, User, names};

/// The first bytes of every packet.
pub const MAGIC: [u8; 8] = 0x5f24_3501_3501_edcc_u64.to_be_bytes();
const HEADER_BYTES: usize = 16;

/// State of the exchange. The connecting server always sends `InProgress`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The token needs an answer.
    InProgress = 0,
    /// Authentication succeeded.
    Success = 1,
    /// Authentication failed.
    Error = -1,
}

/// A `QuorumAuthPacket`.
#[derive(Debug, PartialEq, Eq)]
pub struct Packet {
    /// State of the exchange.
    pub status: Status,
    /// The token, or null.
    pub token: Option<Vec<u8>>,
}

impl Packet {
    /// A packet that needs an answer.
    #[must_use]
    pub fn in_progress(token: Vec<u8>) -> Self {
        Self { status: Status::InProgress, token: Some(token) }
    }

    /// Encodes the packet. It has no length prefix.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let length = self.token.as_ref().map_or(-1, |token| token.len() as i32);
        [&MAGIC[..], &(self.status as i32).to_be_bytes(), &length.to_be_bytes(), self.token.as_deref().unwrap_or_default()].concat()
    }

    /// The packet at the front of `bytes`, with its length; `None` when more bytes are needed.
    ///
    /// # Errors
    /// When the magic number or the token length is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Option<(Self, usize)>, Error> {
        let ([_, _, status, length, ..], _) = bytes.as_chunks::<4>() else { return Ok(None) };
        let length = i32::from_be_bytes(*length);
        if !bytes.starts_with(&MAGIC) {
            return Err(Error::new("the other server does not speak SASL; set quorum.auth.enableSasl=true there"));
        } else if !(-1..=TOKEN_BYTES_MAX as i32).contains(&length) {
            return Err(Error::new(format!("a token of {length} bytes, where at most {TOKEN_BYTES_MAX} are allowed")));
        }
        let status = match i32::from_be_bytes(*status) {
            0 => Status::InProgress,
            1 => Status::Success,
            _ => Status::Error,
        };
        let end = HEADER_BYTES + length.max(0) as usize;
        Ok(bytes.get(HEADER_BYTES..end).map(|token| (Self { status, token: (length >= 0).then(|| token.to_vec()) }, end)))
    }

    /// Returns the connecting server's response to this packet, or `None` if authentication is complete.
    ///
    /// # Errors
    /// When authentication is rejected, or the other server reports success before it has proved its own identity.
    pub fn answer(&self, exchange: &mut ClientExchange) -> Result<Option<Self>, Error> {
        if self.status == Status::Error {
            return Err(Error::new("the other server rejected the authentication; its log says why"));
        }
        match (self.status, exchange.step(self.token.as_deref())?) {
            (Status::InProgress, Some(token)) => Ok(Some(Self::in_progress(token))),
            (Status::Success, None) => Ok(None),
            _ => Err(Error::new("the other server's status is not valid at this step of the SASL exchange")),
        }
    }
}

/// The credentials with which servers authenticate to each other.
pub struct QuorumLogin {
    /// Authenticates the servers that connect to this one.
    pub server: Server,
    /// Whether connecting servers must authenticate.
    pub is_required: bool,
    /// The credentials for outgoing connections, if this server authenticates them.
    pub learner: Option<Client>,
    canonicalizes: bool,
}

impl QuorumLogin {
    pub(crate) fn load(jaas: &Jaas, settings: &Settings) -> Result<Self, Error> {
        let section = jaas.section(&settings.quorum_section)?;
        let server = Server::new(section, Port::Quorum, settings)?;
        let krb5_conf = settings.krb5_conf.as_deref();
        let learner = || Client::of_section(jaas.section(&settings.learner_section)?, krb5_conf, settings.quorum_service.clone());
        let learner = settings.learner_logs_in.then(learner).transpose()?;
        if settings.forbids_digest && !(server.is_kerberos() && learner.as_ref().is_none_or(Client::is_kerberos)) {
            return Err(Error::new("fips-mode=true forbids DIGEST-MD5 between servers; use Kerberos, or set it to false"));
        } else if !server.is_kerberos() && section.users().is_empty() {
            return Err(section.error(&"no server can authenticate: add an option of the form user_NAME=\"PASSWORD\""));
        }
        Ok(Self { server, is_required: settings.quorum_required, learner, canonicalizes: settings.quorum_service.canonicalizes })
    }

    /// Checks that a user may join an ensemble whose members are on `hosts`. It may wait for DNS.
    ///
    /// # Errors
    /// When the user asks to act as someone else, or a Kerberos principal does not contain a member's host (CVE-2023-44981). A ticket alone
    /// is not enough, because the KDC issues one to every user in the realm.
    pub fn authorize(&self, user: &User, hosts: &[String]) -> Result<(), Error> {
        let is_member = |host: &str| {
            hosts.iter().filter(|_| self.canonicalizes).for_each(|member| names::prefetch(member));
            let canonical = hosts.iter().filter(|_| self.canonicalizes).filter_map(|member| names::canonical_host(member));
            hosts.iter().cloned().chain(canonical).any(|member| member.eq_ignore_ascii_case(host))
        };
        // Reject escapes, because an escaped slash would make a single-component name look like `service/host`.
        let host = names::host_and_realm(&user.name).and_then(|(host, _)| host).filter(|_| !user.name.contains('\\'));
        let cause = if user.authorization_id.as_ref().is_some_and(|id| !id.is_empty() && *id != user.name) {
            "the other server asks to act as another user".to_owned()
        } else if self.server.is_kerberos() && !host.is_some_and(is_member) {
            format!("the principal is not that of a member: it must be SERVICE/HOST@REALM with one of the hosts {}", hosts.join(", "))
        } else {
            return Ok(());
        };
        Err(Error::new(cause).of_user(&user.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_is_decoded_only_when_complete() {
        for packet in [Packet::in_progress(vec![1, 2]), Packet::in_progress(Vec::new()), Packet { status: Status::Success, token: None }] {
            let bytes = packet.encode();
            assert!((0..bytes.len()).all(|end| Packet::decode(&bytes[..end]) == Ok(None)));
            assert_eq!(Packet::decode(&[&bytes[..], b"vote"].concat()), Ok(Some((packet, bytes.len()))));
        }
        assert!(Packet::decode(&[&MAGIC[..], &[0x7f; 8]].concat()).is_err());
    }

    #[test]
    fn a_server_cannot_skip_its_proof() {
        for token in [None, Some(b"nonce=n".to_vec())] {
            let (mut exchange, _) = Client::digest("a", "b").start(Port::Quorum, "").expect("no ticket is needed");
            assert!(Packet { status: Status::Success, token }.answer(&mut exchange).is_err());
        }
    }
}

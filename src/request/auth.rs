//! Authentication schemes, and the check of ACLs that clients send (docs/protocol/client.md §8).

use std::collections::BTreeSet;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_tls::{AltName, Certificate};
use sha1::Digest as _;

use crate::config::{DigestAlgorithm, IdentitySource};
use crate::proto::error_code::ErrorCode;
use crate::proto::limits::ACL_ENTRIES_MAX;
use crate::proto::records::data::{Acl, Id};
use crate::tree::acl::{Identity, parse_ip_pattern};

/// Settings of the authentication schemes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthRules {
    /// Whether the digest scheme is enabled.
    pub digest_enabled: bool,
    /// The hash algorithm of the digest scheme.
    pub digest_algorithm: DigestAlgorithm,
    /// `user:hash` of the super user.
    pub super_digest: Option<String>,
    /// The names that the `ensemble` scheme accepts. `Some(None)` accepts every name, and `None` disables the scheme.
    pub ensemble: Option<Option<BTreeSet<String>>>,
    /// The x509 scheme, if it is enabled.
    pub x509: Option<X509Rules>,
    /// Whether ACLs may have the sasl scheme.
    pub sasl_enabled: bool,
}

/// Settings of the x509 scheme.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct X509Rules {
    /// The certificate field from which the client's ACL id is taken.
    pub identity: IdentitySource,
    /// The id of the super user.
    pub super_user: Option<String>,
}

/// Result of an auth packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The connection gets these identities.
    Granted(Vec<Identity>),
    /// The client gets AUTHFAILED, and the connection is closed.
    Refused,
    /// The client expects another ensemble: the connection is closed without a reply.
    Closed,
}

impl Default for AuthRules {
    fn default() -> Self {
        Self {
            digest_enabled: true,
            digest_algorithm: DigestAlgorithm::Sha1,
            super_digest: None,
            ensemble: None,
            x509: None,
            sasl_enabled: false,
        }
    }
}

fn hash(algorithm: DigestAlgorithm, data: &[u8]) -> Vec<u8> {
    match algorithm {
        DigestAlgorithm::Sha1 => sha1::Sha1::digest(data).to_vec(),
        DigestAlgorithm::Sha224 => sha2::Sha224::digest(data).to_vec(),
        DigestAlgorithm::Sha256 => sha2::Sha256::digest(data).to_vec(),
        DigestAlgorithm::Sha384 => sha2::Sha384::digest(data).to_vec(),
        DigestAlgorithm::Sha512 => sha2::Sha512::digest(data).to_vec(),
        DigestAlgorithm::Sha3x224 => sha3::Sha3_224::digest(data).to_vec(),
        DigestAlgorithm::Sha3x256 => sha3::Sha3_256::digest(data).to_vec(),
        DigestAlgorithm::Sha3x384 => sha3::Sha3_384::digest(data).to_vec(),
        DigestAlgorithm::Sha3x512 => sha3::Sha3_512::digest(data).to_vec(),
    }
}

/// `user:base64(hash(user:password))`. Without a colon the whole text is the user. As in Java the credentials are text before they
/// are hashed: bytes that are not UTF-8 count as U+FFFD.
#[must_use]
pub fn digest_id(algorithm: DigestAlgorithm, credentials: &[u8]) -> String {
    let text = jute::text::decode_lenient(credentials);
    let user = text.split(':').next().unwrap_or_default();
    format!("{user}:{}", STANDARD.encode(hash(algorithm, text.as_bytes())))
}

impl AuthRules {
    /// Authenticates a client. A wrong digest password is not an error: the client gets an identity that no ACL names.
    #[must_use]
    pub fn authenticate(&self, scheme: Option<&str>, auth: Option<&[u8]>, address: IpAddr) -> Verdict {
        match (scheme, auth) {
            (Some("digest"), Some(credentials)) if self.digest_enabled => Verdict::Granted(self.digest_identities(credentials)),
            (Some("ip"), _) => Verdict::Granted(vec![Identity::of_address(address)]),
            (Some("ensemble"), name) => self.means_this_ensemble(name.unwrap_or_default()),
            _ => Verdict::Refused,
        }
    }

    /// Returns the super user's name if `granted` shows an attempt to authenticate as that user with a wrong password. The server knows no
    /// other user's password, so it cannot detect other failures.
    #[must_use]
    pub(crate) fn failed_super_user(&self, granted: &[Identity]) -> Option<&str> {
        let digest = self.super_digest.as_deref()?;
        let (user, _) = digest.split_once(':')?;
        granted.iter().any(|identity| identity.scheme == "digest" && user_name(identity) == user && identity.id != digest).then_some(user)
    }

    /// Returns a name for the identity that is safe to display. Digest credentials without a colon would expose the password as the name.
    #[must_use]
    pub(crate) fn public_name<'a>(&self, identity: &'a Identity) -> &'a str {
        let name = user_name(identity);
        if identity.scheme == "digest" && digest_id(self.digest_algorithm, name.as_bytes()) == identity.id { "" } else { name }
    }

    /// Like [`Self::authenticate`], for a client that already has the `held` identities. An x509 auth packet only confirms the TLS
    /// certificate, and its content is ignored.
    #[must_use]
    pub(crate) fn authenticate_holder(&self, held: &[Identity], scheme: Option<&str>, auth: Option<&[u8]>, address: IpAddr) -> Verdict {
        let is_confirmed = scheme == Some("x509") && held.iter().any(|identity| identity.scheme == "x509");
        if is_confirmed { Verdict::Granted(Vec::new()) } else { self.authenticate(scheme, auth, address) }
    }

    /// The identities of a client with this verified certificate, in DER. None if the scheme is off, or the certificate lacks the name.
    ///
    /// A certificate with an empty subject is identified by its first alternative name. It also keeps the empty id that ZooKeeper gives to
    /// all such certificates, because stored ACLs name that id.
    #[must_use]
    pub(crate) fn certificate_identities(&self, certificate: &[u8]) -> Vec<Identity> {
        let Some(rules) = &self.x509 else { return Vec::new() };
        let Some(certificate) = Certificate::parse(certificate) else { return Vec::new() };
        let first = |kind| certificate.alt_names(kind).into_iter().next();
        let has_empty_id = rules.identity == IdentitySource::Subject && certificate.subject().is_empty();
        let empty_id = has_empty_id.then(|| Identity::new("x509", ""));
        let id = match rules.identity {
            // A name in the form of a subject would get the permissions of another certificate.
            IdentitySource::Subject if has_empty_id => {
                certificate.first_alt_name().filter(|name| !paddock_tls::is_distinguished_name(name))
            }
            IdentitySource::Subject => Some(certificate.subject()),
            IdentitySource::Dns => first(AltName::Dns),
            IdentitySource::Uri => first(AltName::Uri),
            IdentitySource::Email => first(AltName::Email),
            IdentitySource::Ip => first(AltName::Ip),
        };
        let Some(id) = id else { return Vec::from_iter(empty_id) };
        let as_super = (rules.super_user.as_ref() == Some(&id)).then(|| Identity::new("super", &id));
        as_super.into_iter().chain(empty_id).chain([Identity::new("x509", &id)]).collect()
    }

    fn digest_identities(&self, credentials: &[u8]) -> Vec<Identity> {
        let id = digest_id(self.digest_algorithm, credentials);
        let is_super = self.super_digest.as_ref() == Some(&id);
        let mut identities = if is_super { vec![Identity::new("super", "")] } else { Vec::new() };
        identities.push(Identity { scheme: "digest".to_owned(), id });
        identities
    }

    /// `EnsembleAuthenticationProvider`: it grants no identity, it only closes connections to the wrong ensemble.
    fn means_this_ensemble(&self, name: &[u8]) -> Verdict {
        match &self.ensemble {
            None => Verdict::Refused,
            Some(Some(names)) if !name.is_empty() && !names.iter().any(|own| own.as_bytes() == name) => Verdict::Closed,
            Some(_) => Verdict::Granted(Vec::new()),
        }
    }

    /// Validates a client's ACL, removes duplicates and expands `auth` entries, like `PrepRequestProcessor.fixupACL`.
    ///
    /// # Errors
    /// INVALIDACL for an empty list, an invalid entry, or too many entries; MARSHALLINGERROR where ZooKeeper would dereference a null.
    pub(crate) fn fix_up<'a>(&self, acl: Option<Vec<Acl<'a>>>, identities: &[Identity]) -> Result<Vec<Acl<'a>>, ErrorCode> {
        let distinct = distinct(acl.unwrap_or_default())?;
        if let [Acl { id: Id { scheme: Some(scheme), id: Some(id) }, .. }] = &distinct[..]
            && (&**scheme, &**id) == ("world", "anyone")
        {
            return Ok(distinct);
        }
        let mut fixed = Vec::with_capacity(distinct.len());
        for entry in distinct {
            self.fix_up_entry(entry, identities, &mut fixed)?;
            if fixed.len() > ACL_ENTRIES_MAX {
                return Err(ErrorCode::INVALID_ACL);
            }
        }
        if fixed.is_empty() { Err(ErrorCode::INVALID_ACL) } else { Ok(fixed) }
    }

    fn fix_up_entry<'a>(&self, entry: Acl<'a>, identities: &[Identity], fixed: &mut Vec<Acl<'a>>) -> Result<(), ErrorCode> {
        let Some(scheme) = entry.id.scheme.as_deref() else { return Err(ErrorCode::INVALID_ACL) };
        if scheme == "auth" {
            let before = fixed.len();
            fixed.extend(identities.iter().filter(|who| self.is_authenticated(who)).map(|who| record(entry.perms, who)));
            return if fixed.len() == before { Err(ErrorCode::INVALID_ACL) } else { Ok(()) };
        }
        if scheme != "world" && !self.provides(scheme) {
            return Err(ErrorCode::INVALID_ACL);
        }
        let Some(id) = entry.id.id.as_deref() else { return Err(ErrorCode::MARSHALLING_ERROR) };
        // An alternative name may be a single word, which is otherwise invalid.
        let is_own_name = || scheme == "x509" && identities.iter().any(|who| who.scheme == scheme && who.id == id);
        if !self.is_valid_id(scheme, id) && !is_own_name() {
            return Err(ErrorCode::INVALID_ACL);
        }
        fixed.push(entry);
        Ok(())
    }

    fn is_authenticated(&self, identity: &Identity) -> bool {
        let is_shared = identity.scheme == "ip" || (identity.scheme == "x509" && identity.id.is_empty());
        !is_shared && self.provides(&identity.scheme)
    }

    fn provides(&self, scheme: &str) -> bool {
        scheme == "ip"
            || (scheme == "digest" && self.digest_enabled)
            || (scheme == "x509" && self.x509.is_some())
            || (scheme == "sasl" && self.sasl_enabled)
    }

    fn is_valid_id(&self, scheme: &str, id: &str) -> bool {
        match scheme {
            "world" => id == "anyone",
            "digest" => is_valid_digest(id),
            "sasl" => paddock_sasl::is_valid_id(id),
            "ip" => parse_ip_pattern(id).is_some(),
            "x509" if self.x509.as_ref().is_some_and(|rules| rules.identity != IdentitySource::Subject) => !id.is_empty(),
            "x509" => paddock_tls::is_distinguished_name(id) || is_alt_name(id),
            _ => false,
        }
    }
}

/// Removes duplicate entries.
fn distinct(mut acl: Vec<Acl<'_>>) -> Result<Vec<Acl<'_>>, ErrorCode> {
    if acl.len() < 2 {
        return Ok(acl);
    }
    let mut seen = BTreeSet::new();
    let mut is_new = Vec::with_capacity(acl.len());
    for entry in &acl {
        is_new.push(is_first(entry, &mut seen)?);
        if seen.len() > ACL_ENTRIES_MAX {
            return Err(ErrorCode::INVALID_ACL);
        }
    }
    let mut is_new = is_new.into_iter();
    acl.retain(|_| is_new.next() == Some(true));
    Ok(acl)
}

/// The parts of an entry that Java compares, in this order.
type Compared<'a> = (i32, Option<&'a str>, Option<&'a str>);

/// Adds an entry to `seen`, and returns false for a duplicate. Fails where ZooKeeper's comparison would dereference a null.
fn is_first<'a>(entry: &'a Acl<'_>, seen: &mut BTreeSet<Compared<'a>>) -> Result<bool, ErrorCode> {
    let perms = entry.perms;
    let scheme = entry.id.scheme.as_deref();
    let id = entry.id.id.as_deref();
    let has_equal_perms = seen.range((perms, None, None)..).next().is_some_and(|other| other.0 == perms);
    let has_equal_scheme = || seen.range((perms, scheme, None)..).next().is_some_and(|other| (other.0, other.1) == (perms, scheme));
    if (has_equal_perms && scheme.is_none()) || (id.is_none() && has_equal_scheme()) {
        return Err(ErrorCode::MARSHALLING_ERROR);
    }
    Ok(seen.insert((perms, scheme, id)))
}

fn record(perms: i32, who: &Identity) -> Acl<'static> {
    Acl { perms, id: Id { scheme: Some(who.scheme.clone().into()), id: Some(who.id.clone().into()) } }
}

/// Whether `id` has the form of a qualified host name, a URI, an e-mail address or an IP address, rather than that of a mistyped subject.
fn is_alt_name(id: &str) -> bool {
    let has_scheme = id.split_once(':').is_some_and(|(scheme, _)| !scheme.contains('='));
    !id.contains(char::is_whitespace) && (has_scheme || (id.contains(['.', '@']) && !id.contains('=')))
}

/// Java's `id.split(":")` drops empty parts at the end; exactly two must remain.
fn is_valid_digest(id: &str) -> bool {
    let trimmed = id.trim_end_matches(':');
    trimmed.split(':').count() == 2 && !trimmed.is_empty()
}

/// The user name that whoAmI shows for an identity: "" for one without an authentication scheme.
#[must_use]
pub(crate) fn user_name(identity: &Identity) -> &str {
    match identity.scheme.as_str() {
        "digest" => identity.id.split(':').next().unwrap_or_default(),
        "super" => "",
        _ => &identity.id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::records::data::Id;

    fn acl(scheme: Option<&'static str>, id: Option<&'static str>) -> Option<Vec<Acl<'static>>> {
        Some(vec![Acl { perms: 31, id: Id { scheme: scheme.map(Into::into), id: id.map(Into::into) } }])
    }

    /// The vectors of docs/protocol/client.md §8.3.
    #[test]
    fn digests_match_zookeeper() {
        for (credentials, id) in [
            ("super:test", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="),
            ("user:test", "user:tl+z3z0vO6PfPfEENfLF96E6pM0="),
            ("foo", "foo:C+7Hteo/D9vJXQ3UfzxbwnXaijM="),
            ("a:b:c", "a:cLzgnoJ6mP5qz3w+mwvPE2vDgu0="),
            ("", ":2jmj7l5rSw0yVb/vlWAYkK/YBwk="),
        ] {
            assert_eq!(digest_id(DigestAlgorithm::Sha1, credentials.as_bytes()), id);
        }
        assert_eq!(digest_id(DigestAlgorithm::Sha1, b"\xff:\xfe"), "\u{fffd}:ipNoT9MRIoSM4DrYkmqaDGEYOsE=");
        assert_eq!(digest_id(DigestAlgorithm::Sha3x256, b"super:test"), "super:cRy/KPYuDpW/dtsepniTMpuiuupnWgdU9txltIfv3hA=");
    }

    #[test]
    fn ids_are_checked_by_scheme() {
        let rules = AuthRules::default();
        let fixed = |scheme, id| rules.fix_up(acl(scheme, id), &[]);
        assert!(fixed(Some("world"), Some("anyone")).is_ok());
        assert!(fixed(Some("digest"), Some(":h")).is_ok());
        assert!(fixed(Some("ip"), Some("10.0.0.0/8")).is_ok());
        for (scheme, id) in
            [("world", "x"), ("digest", "u:"), ("digest", "a:b:c"), ("ip", "1.2.3"), ("sasl", "u"), ("super", "u"), ("auth", "")]
        {
            assert_eq!(fixed(Some(scheme), Some(id)), Err(ErrorCode::INVALID_ACL), "{scheme}:{id}");
        }
        for scheme in ["world", "digest", "ip"] {
            assert_eq!(fixed(Some(scheme), None), Err(ErrorCode::MARSHALLING_ERROR), "{scheme} without an id");
        }
        assert_eq!(fixed(Some("bogus"), None), Err(ErrorCode::INVALID_ACL));
        assert_eq!(fixed(None, Some("x")), Err(ErrorCode::INVALID_ACL));
        assert_eq!(rules.fix_up(None, &[]), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn auth_means_all_authenticated_identities() {
        let who = [Identity::new("ip", "127.0.0.1"), Identity::new("digest", "u:h")];
        let fixed = AuthRules::default().fix_up(acl(Some("auth"), None), &who).expect("one identity");
        assert_eq!(fixed, [record(31, &Identity::new("digest", "u:h"))]);
    }

    /// ZooKeeper removes duplicate entries before it expands `auth`, and compares ids only between entries with equal permissions.
    #[test]
    fn repeated_entries_count_once() {
        let who = [Identity::new("digest", "u:h")];
        let entry = |perms, scheme: Option<&'static str>, id: Option<&'static str>| Acl {
            perms,
            id: Id { scheme: scheme.map(Into::into), id: id.map(Into::into) },
        };
        let count = |entries: &[Acl<'static>]| AuthRules::default().fix_up(Some(entries.to_vec()), &who).map(|fixed| fixed.len());
        let anyone = entry(31, Some("world"), Some("anyone"));
        assert_eq!(count(&[anyone.clone(), anyone.clone()]), Ok(1));
        assert_eq!(count(&[entry(31, Some("auth"), Some("a")), entry(31, Some("auth"), Some("b"))]), Ok(2));
        assert_eq!(count(&[anyone.clone(), entry(31, None, Some("x"))]), Err(ErrorCode::MARSHALLING_ERROR));
        assert_eq!(count(&[anyone.clone(), entry(1, None, Some("x"))]), Err(ErrorCode::INVALID_ACL));
        assert_eq!(count(&[entry(31, Some("auth"), None), entry(31, Some("auth"), None)]), Err(ErrorCode::MARSHALLING_ERROR));
    }

    #[test]
    fn an_acl_has_a_limit_of_entries() {
        let entry = |index: usize| Acl { perms: 1, id: Id { scheme: Some("digest".into()), id: Some(format!("u{index}:h").into()) } };
        let fixed = |count: usize| AuthRules::default().fix_up(Some((0..count).chain([0]).map(entry).collect()), &[]).map(|all| all.len());
        assert_eq!(fixed(ACL_ENTRIES_MAX), Ok(ACL_ENTRIES_MAX), "the doubled one does not count");
        assert_eq!(fixed(ACL_ENTRIES_MAX + 1), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn the_super_digest_gives_two_identities() {
        let rules = AuthRules { super_digest: Some("super:D/InIHSb7yEEbrWz8b9l71RjZJU=".to_owned()), ..AuthRules::default() };
        let address = IpAddr::from([127, 0, 0, 1]);
        let verdict = rules.authenticate(Some("digest"), Some(b"super:test"), address);
        assert!(matches!(verdict, Verdict::Granted(identities) if identities[0] == Identity::new("super", "")));
        let wrong = rules.authenticate(Some("digest"), Some(b"super:wrong"), address);
        assert_eq!(wrong, Verdict::Granted(vec![Identity::new("digest", &digest_id(DigestAlgorithm::Sha1, b"super:wrong"))]));
        assert_eq!(rules.authenticate(Some("digest"), None, address), Verdict::Refused);
        assert_eq!(rules.authenticate(Some("world"), Some(b""), address), Verdict::Refused);
    }

    #[test]
    fn a_client_of_another_ensemble_is_disconnected() {
        let verdict = |ensemble, name: Option<&'static [u8]>| {
            AuthRules { ensemble, ..AuthRules::default() }.authenticate(Some("ensemble"), name, IpAddr::from([127, 0, 0, 1]))
        };
        let named = || Some(Some(BTreeSet::from(["foo".to_owned(), "bar".to_owned()])));
        assert_eq!(verdict(None, Some(b"foo")), Verdict::Refused);
        assert_eq!(verdict(Some(None), Some(b"any")), Verdict::Granted(Vec::new()));
        assert_eq!(verdict(named(), Some(b"bar")), Verdict::Granted(Vec::new()));
        assert_eq!(verdict(named(), Some(b"")), Verdict::Granted(Vec::new()));
        assert_eq!(verdict(named(), None), Verdict::Granted(Vec::new()));
        assert_eq!(verdict(named(), Some(b"baz")), Verdict::Closed);
    }

    /// The expected values come from Python's hashlib.
    #[test]
    fn each_digest_algorithm_uses_its_hash() {
        for (algorithm, id) in [
            (DigestAlgorithm::Sha224, "a:NO5ox74+wWKYdzIKr5itkCWCbJdqfZxBpaBhqg=="),
            (DigestAlgorithm::Sha256, "a:Z4OjHqv2jMwGYPk1wIJigr3SJB86gKny0Q1Zrqnrtdg="),
            (DigestAlgorithm::Sha384, "a:M/NiZn7HTqhVZ8t77kPIHIPTVGoTvNRnilTr5ieaJY334TdVUc5jsR1iIyM0tnOD"),
            (DigestAlgorithm::Sha512, "a:mdoaJYs51sQ7xY1yh5/CxU2MLd6OyA+mb0neO06R7P3yavbdaDJ9XFm/4RaKEBLXUxeYO/0qTS5uXf3tYf0Smw=="),
            (DigestAlgorithm::Sha3x224, "a:xUG45FovgCHfY6uJPFHPSB/BTsoY27AAOeVvgg=="),
            (DigestAlgorithm::Sha3x384, "a:XCsbsbQ8VMzkEzd3pfBut1KO09iPMOdqmY+VjSDBbQ2U6jtPU5iTtajvXRaQYUgK"),
            (DigestAlgorithm::Sha3x512, "a:+iQ01vZsS/KKa3tYbcDQCiSvKFghApgRg4c0xnxZ04YdCCoLNpe8Cd6ADfwYSBvLIcDub+4ghTFvLGxjcX0IgQ=="),
        ] {
            assert_eq!(digest_id(algorithm, b"a:b"), id);
        }
    }

    #[test]
    fn the_entry_limit_also_applies_after_auth_is_expanded() {
        let who: Vec<_> = (0..=ACL_ENTRIES_MAX).map(|index| Identity::new("digest", &format!("u{index}:h"))).collect();
        let count = |who: &[Identity]| AuthRules::default().fix_up(acl(Some("auth"), None), who).map(|fixed| fixed.len());
        assert_eq!(count(&who[1..]), Ok(ACL_ENTRIES_MAX));
        assert_eq!(count(&who), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn only_the_configured_certificate_field_gives_an_identity() {
        // The subject is CN=a, and the alternative names are DNS:b, DNS:c, email:d@e and IP:127.0.0.1.
        let encoded = "MIHkMIGXoAMCAQICAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWEwHhcNMjcwMTAxMDMxMDA0WhcNMjcwMTMxMDMxMDA0WjAMMQowCAYDVQQDDAFhMC\
            owBQYDK2VwAyEASrEApXV7k6AX7lYcBN85+RL3Iw8J6Zz0naqeM+gk3OyjHjAcMBoGA1UdEQQTMBGCAWKCAWOBA2RAZYcEfwAAATAFBgMrZXAD\
            QQDyn41YK3y0LzBOTmZlQhf2ZumdMsZF2PbzCASPHswJ0v7yip/vbFc1QEaul3DLExisOQigeNcTv5yiyL3OM5AL";
        let certificate = STANDARD.decode(encoded).expect("base64");
        for (identity, expected) in [
            (IdentitySource::Subject, vec![Identity::new("x509", "CN=a")]),
            (IdentitySource::Dns, vec![Identity::new("super", "b"), Identity::new("x509", "b")]),
            (IdentitySource::Email, vec![Identity::new("x509", "d@e")]),
            (IdentitySource::Ip, vec![Identity::new("x509", "127.0.0.1")]),
            (IdentitySource::Uri, Vec::new()),
        ] {
            let rules = AuthRules { x509: Some(X509Rules { identity, super_user: Some("b".to_owned()) }), ..AuthRules::default() };
            assert_eq!(rules.certificate_identities(&certificate), expected);
        }
    }
}

//! Authenticates HTTP requests and authorizes admin commands.
//!
//! Only [`is_administrator`] gives access that bypasses ACLs, unless a key asks for ZooKeeper's rule. It must depend on nothing that a
//! client can write: any client can take over an open `/`, and the digest scheme accepts any password.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_http::{RefusalCode, Request, Response};

use super::commands::failure;
use super::{Services, steps};
use crate::config::{ClientAuth, Config};
use crate::findings::{self, Code};
use crate::request::auth::Verdict;
use crate::tree::acl::{AclList, Identity, perms};
use crate::tree::scan::STEP_UNITS;

/// The HTTP status and message of a rejected request. Where ZooKeeper has a message, the text is the same, because scripts match it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) status: u16,
    pub(super) reason: &'static str,
}

const MISSING: Refusal = Refusal { status: 401, reason: "Auth info is missing for the command" };
const NOT_AUTHENTICATED: Refusal = Refusal { status: 401, reason: "Not authenticated" };
const NOT_ENFORCED_SCHEME: Refusal = Refusal {
    status: 401,
    reason: "Not authenticated with an enforced scheme. HTTP has no Kerberos, so a server that requires it accepts only a super user, or \
             an identity in paddock.admin.identities",
};
const NO_CERTIFICATE: Refusal = Refusal {
    status: 403,
    reason: "Clients need a certificate on this server: present one from the clients' CA (admin.needClientAuth), or authenticate as a \
             super user or an identity in paddock.admin.identities",
};
const NOT_AUTHORIZED: Refusal = Refusal { status: 403, reason: "Not authorized" };
const UNKNOWN_BASIC: Refusal = Refusal {
    status: 401,
    reason: "Not authenticated: no ACL names this user with this password. While / is open, send the header \"Authorization: ip\"",
};
const NOT_AN_ADMINISTRATOR: Refusal =
    Refusal { status: 403, reason: "Not authorized: this request needs a super user, or an identity in paddock.admin.identities" };
const TREE_IS_PROTECTED: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: some znodes have ACLs, so this command needs a super user, or an identity in paddock.admin.identities",
};
const NOT_THE_ARCHIVER: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: the archive port accepts only the user in paddock.archive.readerDigest, super users, and the identities in \
             paddock.admin.identities",
};
const WRONG_HOST: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: the certificate does not name the host that connects (ssl.clientHostnameVerification)",
};

impl Refusal {
    fn code(self) -> Option<RefusalCode> {
        [NOT_AN_ADMINISTRATOR, TREE_IS_PROTECTED].contains(&self).then_some(RefusalCode::AdministratorOnly)
    }

    /// The response of a refused AdminServer command.
    pub(super) fn response(self, command: &str) -> Response {
        failure(self.status, command, self.reason).with_refusal_code(self.code())
    }
}

impl From<Refusal> for paddock_web::Error {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.status, if refusal.status == 401 { "LOGIN_REQUIRED" } else { "NO_AUTH" }, refusal.reason)
            .with_refusal_code(refusal.code())
    }
}

/// Parts of the header names that proxies, CDNs and service meshes add. Some add only one such header.
const PROXY_MARKS: [&str; 7] = ["forwarded", "real-ip", "client-ip", "connecting-ip", "x-original-", "x-envoy-", "l5d-"];

/// Authenticates the `Authorization` header, which may be `digest USER:PASSWORD`, `Basic ...` (treated as digest), `ip`, `x509` or
/// `sasl ...` (encoded like Basic). A peer of the local socket can replace the data files, and so is a super user.
pub(super) fn identities(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    if let Some(user) = request.local_user {
        return Ok(vec![Identity::new("super", ""), Identity::new("local", &format!("uid-{user}"))]);
    }
    let header = request.header("authorization").ok_or(MISSING)?;
    let (scheme, credentials) = header.split_once(' ').map_or((header, None), |(scheme, rest)| (scheme, Some(rest.as_bytes())));
    let rules = &services.context.settings.auth;
    let peer = request.peer.ip();
    let (scheme, verdict) = match scheme {
        "digest" => (scheme, rules.authenticate(Some(scheme), credentials, peer)),
        "ip" => (scheme, address_identity(services, request).map_or(Verdict::Refused, |identity| Verdict::Granted(vec![identity]))),
        "x509" => (scheme, Verdict::Granted(certificate_identities(services, request))),
        "sasl" => {
            let login = credentials.and_then(|encoded| String::from_utf8(STANDARD.decode(encoded).ok()?).ok()).unwrap_or_default();
            let granted = login.split_once(':').and_then(|(user, password)| services.context.password_identities(user, password));
            (scheme, granted.map_or(Verdict::Refused, Verdict::Granted))
        }
        _ if scheme.eq_ignore_ascii_case("basic") => {
            let decoded = credentials.and_then(|encoded| STANDARD.decode(encoded).ok());
            ("digest", rules.authenticate(Some("digest"), decoded.as_deref(), peer))
        }
        // Do not log the unknown scheme: it may be a password that was sent without one.
        _ => ("unknown", Verdict::Refused),
    };
    match verdict {
        Verdict::Granted(identities) if !identities.is_empty() => {
            if let Some(user) = rules.failed_super_user(&identities) {
                services.node.audit.login_failed(peer, None, scheme, Some(user), "wrong password of the super user");
            }
            Ok(identities)
        }
        _ => Err(refuse(services, request, scheme, None, NOT_AUTHENTICATED)),
    }
}

/// Whether the identities of a request's `Authorization` header may bypass ACLs. An address counts only with the header value `ip`, which
/// an attacker cannot embed in a URL.
pub(super) fn is_administrator(services: &Services, identities: &[Identity]) -> bool {
    let config = services.node.config.get();
    let is_listed = |who: &Identity| config.http.administrators.iter().any(|entry| entry.matches(&who.scheme, &who.id));
    identities.iter().any(|who| who.scheme == "super" || is_listed(who))
}

/// Restricts the callers that ZooKeeper's AdminServer would not admit: those with a SASL password, or with a certificate that only the
/// client port trusts. Any client can take over an open `/`, so its ACL must not give them the data of other clients.
pub(super) async fn limit_clients(services: &Services, request: &Request, command: Option<&str>) -> Result<(), Refusal> {
    check_client_host(services, request).await?;
    let has_sasl_password = request.header("authorization").is_some_and(|header| header.starts_with("sasl "));
    let is_report = command.is_some_and(|command| super::router::REPORTS.contains(&command));
    if is_report || !(has_sasl_password || is_only_a_client(services, request)) {
        return Ok(());
    }
    let identities = identities(services, request)?;
    let is_for_owners = matches!(command, Some("expire_session" | "scrub" | "transfer_leader"));
    if is_administrator(services, &identities) || (is_for_owners && root_names(services, &identities)) {
        return Ok(());
    }
    Err(refuse_user(services, request, &identities, NOT_AN_ADMINISTRATOR))
}

/// Applies the client port's host name verification to a certificate that only the client port trusts.
pub(super) async fn check_client_host(services: &Services, request: &Request) -> Result<(), Refusal> {
    let Some(hosts) = services.client_hosts.as_ref().filter(|_| is_only_a_client(services, request)) else { return Ok(()) };
    hosts.verify(&request.certificates[0], request.peer.ip()).await.map_err(|_| refuse(services, request, "x509", None, WRONG_HOST))
}

fn is_only_a_client(services: &Services, request: &Request) -> bool {
    !request.certificates.is_empty() && !services.certificates.admin().is_some_and(|stores| stores.trusts_client(&request.certificates))
}

/// The identities of the client certificate. The TLS handshake also accepts the quorum trust store, but ACLs name certificates from the
/// client trust store, so the certificate is verified again here.
pub(super) fn certificate_identities(services: &Services, request: &Request) -> Vec<Identity> {
    match (request.certificates.first(), services.certificates.client()) {
        (Some(own), Some(stores)) if stores.trusts_client(&request.certificates) => {
            services.context.settings.auth.certificate_identities(own)
        }
        _ => Vec::new(),
    }
}

/// Returns the identities of an administrator, or of a caller with all permissions on `/`.
pub(super) async fn require_root(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    if !is_administrator(services, &identities) {
        check_root(services, request, &identities).await?;
    }
    Ok(identities)
}

/// ZooKeeper's rule: the caller needs all permissions on `/`. Accepting any single permission was its CVE-2025-58457.
async fn check_root(services: &Services, request: &Request, identities: &[Identity]) -> Result<(), Refusal> {
    let is_open = root_allows(services, &[]);
    // An attacker who can make another service fetch a URL (SSRF) can embed made-up Basic credentials in it. So with an open root ACL,
    // accept Basic only for an identity that some ACL names. ZooKeeper does not accept Basic at all.
    let may_be_a_url = is_basic(request) && certificate_identities(services, request).is_empty();
    let refusal = if !has_enforced_scheme(services, identities) {
        NOT_ENFORCED_SCHEME
    } else if is_open && lacks_certificate(services, request) {
        NO_CERTIFICATE
    } else if is_open && may_be_a_url && !services.settings.http.open_control && !is_named_by_an_acl(services, &identities[0]).await {
        UNKNOWN_BASIC
    } else if !root_allows(services, identities) {
        NOT_AUTHORIZED
    } else {
        return Ok(());
    };
    Err(refuse_user(services, request, identities, refusal))
}

/// Whether the identities satisfy `enforce.auth.schemes` and mandatory SASL.
pub(super) fn has_enforced_scheme(services: &Services, identities: &[Identity]) -> bool {
    let enforced = services.context.settings.enforced_schemes.as_ref();
    enforced.is_none_or(|schemes| identities.iter().any(|who| schemes.contains(&who.scheme)))
}

/// Whether an ACL restricts any znode.
fn is_tree_protected(services: &Services) -> bool {
    !services.context.settings.skip_acl && services.node.shared.tree.read().has_protected_znodes()
}

/// Authorizes the `command` `snapshot` or `restore`.
pub(super) async fn require_transfer(services: &Services, request: &Request, command: &str) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    check_protected_znodes(services, request.peer.ip(), &identities, command)?;
    if !is_administrator(services, &identities) {
        check_root(services, request, &identities).await?;
    }
    Ok(identities)
}

/// Refuses the `command` `snapshot` or `restore` if it would bypass an ACL for this caller. A znode can become protected during a transfer,
/// so the commands repeat this check after writing the snapshot, and after receiving the upload.
pub(super) fn check_protected_znodes(services: &Services, peer: IpAddr, identities: &[Identity], command: &str) -> Result<(), Refusal> {
    // If the command's key is written as false, the command's handler rejects the request.
    if is_administrator(services, identities) || services.settings.http.follows_zookeeper(command) || !is_tree_protected(services) {
        return Ok(());
    }
    if root_allows(services, identities) {
        // ZooKeeper would accept this job. If the job ignores the HTTP status, it now saves the refusal as its backup.
        let text = format!(
            "refused the AdminServer command {command} from {peer}, because some znodes have ACLs. If this is your backup job, add its \
             identity to paddock.admin.identities, and reload the configuration"
        );
        findings::count(Code::SnapshotRefused, &text);
    }
    audit_refusal(services, peer, identities, TREE_IS_PROTECTED);
    Err(TREE_IS_PROTECTED)
}

/// Whether any client could pass ZooKeeper's rule while some znodes are protected, by first giving itself the ACL of `/`.
pub(super) fn exposes_protected_znodes(services: &Services) -> bool {
    let enforced = services.context.settings.enforced_schemes.as_ref();
    let admits_only_administrators = enforced.is_some_and(|schemes| schemes.iter().all(|scheme| scheme == "sasl"));
    !admits_only_administrators && is_tree_protected(services) && root_acl(services).is_some_and(|acl| acl.allows(perms::ADMIN, &[]))
}

/// Authorizes the commands that control the server, such as closing sessions, and returns the caller's identities.
pub(super) async fn require_control(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    if is_administrator(services, &identities) {
        return Ok(identities);
    }
    let http = &services.settings.http;
    if !http.open_control && is_tree_protected(services) {
        return Err(refuse_user(services, request, &identities, TREE_IS_PROTECTED));
    }
    check_root(services, request, &identities).await?;
    // ZooKeeper offers most of these commands only through JMX. While `restore` is enabled, this caller can end all sessions anyway.
    if http.open_control || (http.restore_enabled && (is_local(request) || root_names(services, &identities))) {
        return Ok(identities);
    }
    Err(refuse_user(services, request, &identities, NOT_AN_ADMINISTRATOR))
}

/// Authorizes reading the txn log, which has the values of protected znodes even after their deletion.
pub(super) fn require_administrator(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    if is_administrator(services, &identities) {
        return Ok(identities);
    }
    Err(refuse_user(services, request, &identities, NOT_AN_ADMINISTRATOR))
}

/// Authorizes the configured archive reader and administrators.
pub(super) fn require_archiver(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    let reader = services.settings.http.archive_reader.as_ref();
    let is_reader = identities.iter().any(|who| who.scheme == "digest" && reader.is_some_and(|reader| reader.0 == who.id));
    if is_reader || is_administrator(services, &identities) {
        return Ok(identities);
    }
    Err(refuse_user(services, request, &identities, NOT_THE_ARCHIVER))
}

/// Adds `WWW-Authenticate` to a 401 response of the API. On the web page, the header would make the browser prompt and cache the password.
pub(super) fn challenged(response: Response, path: &str) -> Response {
    let is_due = response.status == 401 && path.starts_with("/v1/");
    if is_due { response.with_header("WWW-Authenticate", r#"Basic realm="Paddock", charset="UTF-8""#) } else { response }
}

fn is_basic(request: &Request) -> bool {
    request.header("authorization").and_then(|header| header.split(' ').next()).is_some_and(|scheme| scheme.eq_ignore_ascii_case("basic"))
}

fn is_proxied(request: &Request) -> bool {
    request.header_names().any(|name| name == "via" || PROXY_MARKS.iter().any(|mark| name.contains(mark)))
}

/// Whether the request came over loopback and was not forwarded by a local proxy.
pub(super) fn is_local(request: &Request) -> bool {
    request.is_loopback && !is_proxied(request)
}

fn root_acl(services: &Services) -> Option<Arc<AclList>> {
    let tree = services.node.shared.tree.read();
    // While the tree is being replaced, it is an empty placeholder whose open root ACL must not authorize anyone.
    let is_placeholder = tree.last_zxid().0 == 0 && !super::commands::has_role(services);
    tree.get("/").filter(|_| !is_placeholder).map(|root| Arc::clone(root.acl()))
}

fn allows_all(acl: &AclList, identities: &[Identity]) -> bool {
    [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN].into_iter().all(|wanted| acl.allows(wanted, identities))
}

/// Whether the identities have every permission on `/`.
pub(super) fn root_allows(services: &Services, identities: &[Identity]) -> bool {
    services.context.settings.skip_acl || root_acl(services).is_some_and(|acl| allows_all(&acl, identities))
}

/// Whether the ACL of `/` gives the identities all permissions even if its `world` entries are ignored.
fn root_names(services: &Services, identities: &[Identity]) -> bool {
    let Some(acl) = root_acl(services) else { return false };
    let named: Vec<_> = acl.entries().iter().filter(|entry| entry.who.scheme != "world").cloned().collect();
    !named.is_empty() && allows_all(&AclList::new(named), identities)
}

/// Whether any ACL contains `identity`. This serves as a password check, because the digest scheme itself accepts any password.
pub(super) async fn is_named_by_an_acl(services: &Services, identity: &Identity) -> bool {
    let shared = Arc::clone(&services.node.shared);
    let wanted = identity.clone();
    let step = move |is_named: &mut bool, from| {
        let tree = shared.tree.read();
        let mut units = 0;
        for (id, list) in tree.acls().iter_from(from) {
            if *is_named || units >= STEP_UNITS {
                return Ok((!*is_named).then_some(id));
            }
            *is_named = list.entries().iter().any(|entry| entry.who == wanted);
            units += 1 + list.entries().len();
        }
        Ok(None)
    };
    steps::repeat(false, Box::new(step)).await.unwrap_or(false)
}

/// Whether the client ports would require a certificate from this sender, and the request has no trusted certificate.
fn lacks_certificate(services: &Services, request: &Request) -> bool {
    let Config { network, tls, .. } = &*services.with_current_ports();
    let has_plain_port = network.has_client_port && reaches(is_local(request), network.client_port_address.as_deref());
    let is_needed = !has_plain_port && tls.secure_client_port.is_some() && tls.client.client_auth == ClientAuth::Need;
    is_needed && certificate_identities(services, request).is_empty()
}

/// Whether a caller can connect to a port that listens on `host`.
pub(super) fn reaches(is_local_caller: bool, host: Option<&str>) -> bool {
    let is_loopback = |host: &str| host.parse().map_or(host.eq_ignore_ascii_case("localhost"), |address: IpAddr| address.is_loopback());
    is_local_caller || !host.is_some_and(is_loopback)
}

fn refuse(services: &Services, request: &Request, scheme: &str, user: Option<&str>, refusal: Refusal) -> Refusal {
    services.node.audit.login_failed(request.peer.ip(), None, scheme, user, refusal.reason);
    refusal
}

fn refuse_user(services: &Services, request: &Request, identities: &[Identity], refusal: Refusal) -> Refusal {
    audit_refusal(services, request.peer.ip(), identities, refusal);
    refusal
}

fn audit_refusal(services: &Services, peer: IpAddr, identities: &[Identity], refusal: Refusal) {
    let rules = &services.context.settings.auth;
    let who = &identities[0];
    // `identities` has already audited a wrong password of the super user.
    if rules.failed_super_user(identities).is_none() {
        services.node.audit.login_failed(peer, None, &who.scheme, Some(rules.public_name(who)), refusal.reason);
    }
}

/// The caller's `ip` identity, or `world:anyone` behind a proxy, whose address does not identify its users. `None` for a malformed address.
///
/// Clients can forge `X-Forwarded-For` (CVE-2024-51504), so the header is used only behind a trusted proxy, and only its last entry, which
/// that proxy added.
pub(super) fn address_identity(services: &Services, request: &Request) -> Option<Identity> {
    match request.header("x-forwarded-for").filter(|_| services.settings.http.trusts_forwarded_for) {
        Some(list) => Some(Identity::of_address(list.rsplit(',').next()?.trim().parse::<IpAddr>().ok()?.to_canonical())),
        None if is_proxied(request) => Some(Identity::new("world", "anyone")),
        None => Some(Identity::of_address(request.peer.ip())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::acl::AclEntry;

    #[test]
    fn the_root_acl_must_grant_every_permission() {
        let who = [Identity::new("digest", "u:h")];
        for missing in [0, perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN] {
            let acl = AclList::new(vec![AclEntry { perms: perms::ALL & !missing, who: who[0].clone() }]);
            assert_eq!(allows_all(&acl, &who), missing == 0, "{missing}");
        }
    }

    #[test]
    fn only_refusals_that_no_acl_can_lift_have_the_administrator_code() {
        let code = |refusal| paddock_web::Error::from(refusal).refusal_code();
        assert_eq!([NOT_AN_ADMINISTRATOR, TREE_IS_PROTECTED].map(code), [Some(RefusalCode::AdministratorOnly); 2]);
        assert_eq!([NO_CERTIFICATE, NOT_AUTHORIZED].map(code), [None; 2]);
    }
}

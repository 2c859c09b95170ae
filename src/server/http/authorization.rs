//! Authenticates HTTP requests and authorizes admin commands. The digest scheme accepts any password, so an identity alone proves nothing.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_http::{RefusalCode, Request, Response};

use super::commands::failure;
use super::{Services, steps};
use crate::config::{ClientAuth, Config};
use crate::findings::{self, Code};
use crate::net::peers::HostCheck;
use crate::request::auth::{Verdict, user_name};
use crate::tree::acl::{AclList, Identity, perms};
use crate::tree::data_tree::DataTree;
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
    reason: "Not authenticated with an enforced scheme, nor as a super user. HTTP has no Kerberos, so a server that requires it accepts \
             only a super user (DigestAuthenticationProvider.superDigest)",
};
const NO_CERTIFICATE: Refusal = Refusal {
    status: 403,
    reason: "Clients need a certificate on this server: present one from the clients' CA (admin.needClientAuth), authenticate as a \
             super user, or set an ACL on /",
};
const NOT_AUTHORIZED: Refusal = Refusal { status: 403, reason: "Not authorized" };
const UNKNOWN_BASIC: Refusal = Refusal {
    status: 401,
    reason: "Not authenticated: no ACL names this user with this password. While / is open, send the header \"Authorization: ip\"",
};
const CONTROL_IS_CLOSED: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: with admin.restore.enabled=false this command needs a super user, or paddock.admin.openControl=true",
};
const CONTROL_IS_LOCAL: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: while / is open, other hosts need a super user or an identity that the ACL of / names for this command, \
             or paddock.admin.openControl=true",
};
const TRANSFER_IS_LOCAL: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: / is open to everyone, but other znodes have ACLs, which this command would bypass. Connect over loopback, \
             authenticate as a super user, or restrict the ACL of /. To allow the command for everyone, set its key in zoo.cfg: \
             admin.snapshot.enabled=true or admin.restore.enabled=true",
};
const LOG_IS_CLOSED: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: the transaction log may contain deleted secrets, so while / is open only a super user may read it",
};
const NOT_THE_ARCHIVER: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: the archive port accepts only the user in paddock.archive.readerDigest, and super users",
};
const CLIENT_IS_NOT_NAMED: Refusal =
    Refusal { status: 403, reason: "Not authorized: this command needs a super user, or an identity that the ACL of / names" };
const CLIENT_IS_NOT_SUPER: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: this request bypasses ACLs, so a client's certificate or SASL password must belong to a super user",
};
const WRONG_HOST: Refusal = Refusal {
    status: 403,
    reason: "Not authorized: the certificate does not name the host that connects (ssl.clientHostnameVerification)",
};

impl Refusal {
    fn code(self) -> Option<RefusalCode> {
        [LOG_IS_CLOSED, CLIENT_IS_NOT_SUPER].contains(&self).then_some(RefusalCode::SuperUserOnly)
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

/// Headers that proxies add. Inside a service mesh, Envoy and Linkerd add only some of the last three.
const PROXY_HEADERS: [&str; 7] =
    ["forwarded", "via", "x-forwarded-for", "x-real-ip", "x-forwarded-proto", "x-forwarded-client-cert", "l5d-client-id"];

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
        "ip" => {
            (scheme, client_address(services, request).map_or(Verdict::Refused, |address| rules.authenticate(Some(scheme), None, address)))
        }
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

/// Restricts the callers that ZooKeeper's AdminServer would not admit: those with a SASL password, or with a certificate that only the
/// client port trusts. Any client can take over an open `/`, so its ACL must not give them the data of other clients.
pub(super) async fn limit_clients(
    services: &Services,
    hosts: Option<&HostCheck>,
    request: &Request,
    command: Option<&str>,
) -> Result<(), Refusal> {
    check_client_host(services, hosts, request).await?;
    let has_sasl_password = request.header("authorization").is_some_and(|header| header.starts_with("sasl "));
    let is_report = command.is_some_and(|command| super::router::REPORTS.contains(&command));
    if is_report || !(has_sasl_password || is_only_a_client(services, request)) {
        return Ok(());
    }
    let identities = identities(services, request)?;
    let refusal = match command {
        _ if is_super(&identities) => return Ok(()),
        Some("expire_session" | "scrub" | "transfer_leader") if root_names(services, &identities) => return Ok(()),
        Some("expire_session" | "scrub" | "transfer_leader") => CLIENT_IS_NOT_NAMED,
        _ => CLIENT_IS_NOT_SUPER,
    };
    let who = &identities[0];
    Err(refuse(services, request, &who.scheme, Some(services.context.settings.auth.public_name(who)), refusal))
}

/// Applies the client port's host name verification to a certificate that only the client port trusts.
pub(super) async fn check_client_host(services: &Services, hosts: Option<&HostCheck>, request: &Request) -> Result<(), Refusal> {
    let Some(hosts) = hosts.filter(|_| is_only_a_client(services, request)) else { return Ok(()) };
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

/// Returns the caller's identities if they have all permissions on `/`. Accepting any single permission was ZooKeeper's CVE-2025-58457.
pub(super) async fn require_root(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    let who = &identities[0];
    if is_super(&identities) {
        return Ok(identities);
    }
    // Apply `enforce.auth.schemes` here too, or an open root ACL would bypass it. Super users are exempt, because HTTP has no Kerberos.
    let enforced = services.context.settings.enforced_schemes.as_ref();
    if enforced.is_some_and(|schemes| !identities.iter().any(|who| schemes.contains(&who.scheme))) {
        return Err(refuse(services, request, &who.scheme, None, NOT_ENFORCED_SCHEME));
    }
    let is_open = root_allows(services, &[]);
    if is_open && lacks_certificate(services, request) {
        return Err(refuse(services, request, &who.scheme, None, NO_CERTIFICATE));
    }
    // An attacker who can make another service fetch a URL (SSRF) can embed made-up Basic credentials in it. So with an open root ACL,
    // accept Basic only for an identity that some ACL names. ZooKeeper does not accept Basic at all.
    let may_be_a_url = is_basic(request) && certificate_identities(services, request).is_empty();
    if is_open && may_be_a_url && !services.settings.http.open_control && !is_named_by_an_acl(services, who).await {
        return Err(refuse(services, request, &who.scheme, Some(user_name(who)), UNKNOWN_BASIC));
    }
    if root_allows(services, &identities) {
        return Ok(identities);
    }
    if services.context.settings.auth.failed_super_user(&identities).is_some() {
        // `identities` has already audited this failure.
        return Err(NOT_AUTHORIZED);
    }
    Err(refuse(services, request, &who.scheme, Some(user_name(who)), NOT_AUTHORIZED))
}

/// Authorizes the `command` `snapshot` or `restore`. ZooKeeper before 3.9 has neither, so its users may protect znodes and leave `/` open.
/// Such a tree is not handed to other hosts unless the operator has set the command's key.
pub(super) async fn require_transfer(services: &Services, request: &Request, command: &str) -> Result<Vec<Identity>, Refusal> {
    let identities = require_root(services, request).await?;
    // Check only that the setting is present. If it is false, the command's handler rejects the request.
    let has_key = services.settings.http.written.properties.contains_key(&format!("admin.{command}.enabled"));
    if has_key || is_local(request) || is_super(&identities) || services.context.settings.skip_acl {
        return Ok(identities);
    }
    let tree = services.node.shared.tree.read();
    let refusal = match root_acl_in(services, &tree) {
        Some(acl) if !acl.is_restrictive() && tree.has_protected_znodes() => TRANSFER_IS_LOCAL,
        Some(acl) if allows_all(&acl, &identities) => return Ok(identities),
        // The ACL or the tree has been replaced since the first check.
        _ => NOT_AUTHORIZED,
    };
    drop(tree);
    if refusal == TRANSFER_IS_LOCAL {
        // A job that ignores the HTTP status saves the refusal as its backup, so the operator must learn of it here.
        let text = format!(
            "refused the AdminServer command {command} from {}, because / is open and other znodes have ACLs. If this is your backup job, \
             set an ACL on / that names its user, or allow the command for everyone with admin.{command}.enabled=true",
            request.peer.ip()
        );
        findings::count(Code::SnapshotRefused, &text);
    }
    let who = &identities[0];
    Err(refuse(services, request, &who.scheme, Some(user_name(who)), refusal))
}

/// Whether any client could reach protected znodes with `snapshot` or `restore`, by first giving itself the ACL of `/`.
pub(super) fn exposes_protected_znodes(services: &Services) -> bool {
    let rules = &services.context.settings;
    let admits_only_super = rules.enforced_schemes.as_ref().is_some_and(|schemes| schemes.iter().all(|scheme| scheme == "sasl"));
    if rules.skip_acl || admits_only_super {
        return false;
    }
    let tree = services.node.shared.tree.read();
    tree.has_protected_znodes() && root_acl_in(services, &tree).is_some_and(|acl| acl.allows(perms::ADMIN, &[]))
}

/// Authorizes the commands that control the server, such as closing sessions, and returns the caller's identities.
pub(super) async fn require_control(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = require_root(services, request).await?;
    let http = &services.settings.http;
    if http.open_control || is_super(&identities) {
        return Ok(identities);
    }
    let who = &identities[0];
    // Any client may have added itself to the root ACL while it was open, so that ACL alone must not give control over other clients. The
    // exception is when `restore` is enabled: the same caller can then end all sessions anyway, as in ZooKeeper.
    if !http.restore_enabled {
        return Err(refuse(services, request, &who.scheme, Some(user_name(who)), CONTROL_IS_CLOSED));
    }
    if root_allows(services, &[]) && !is_local(request) && !root_names(services, &identities) {
        return Err(refuse(services, request, &who.scheme, Some(user_name(who)), CONTROL_IS_LOCAL));
    }
    Ok(identities)
}

/// Authorizes reading the txn log. Znode ACLs cannot be applied to logged values, so an open root ACL admits only super users.
pub(super) async fn require_log_reader(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    if !root_allows(services, &[]) {
        return require_root(services, request).await;
    }
    let identities = identities(services, request)?;
    if is_super(&identities) {
        return Ok(identities);
    }
    let who = &identities[0];
    Err(refuse(services, request, &who.scheme, Some(services.context.settings.auth.public_name(who)), LOG_IS_CLOSED))
}

/// Authorizes the configured archive reader and super users. The root ACL is ignored, because any client may have written it.
pub(super) fn require_archiver(services: &Services, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let identities = identities(services, request)?;
    let reader = services.settings.http.archive_reader.as_ref();
    if is_super(&identities) || identities.iter().any(|who| who.scheme == "digest" && reader.is_some_and(|reader| reader.0 == who.id)) {
        return Ok(identities);
    }
    let who = &identities[0];
    Err(refuse(services, request, &who.scheme, Some(services.context.settings.auth.public_name(who)), NOT_THE_ARCHIVER))
}

/// Whether `identities` may read the txn log over HTTP. The web page uses the result to show which features are available.
pub(super) fn may_read_log(services: &Services, identities: &[Identity]) -> bool {
    is_super(identities) || (!root_allows(services, &[]) && root_allows(services, identities))
}

/// Adds `WWW-Authenticate` to a 401 response of the API. On the web page, the header would make the browser prompt and cache the password.
pub(super) fn challenged(response: Response, path: &str) -> Response {
    let is_due = response.status == 401 && path.starts_with("/v1/");
    if is_due { response.with_header("WWW-Authenticate", r#"Basic realm="Paddock", charset="UTF-8""#) } else { response }
}

fn is_super(identities: &[Identity]) -> bool {
    identities.iter().any(|who| who.scheme == "super")
}

fn is_basic(request: &Request) -> bool {
    request.header("authorization").and_then(|header| header.split(' ').next()).is_some_and(|scheme| scheme.eq_ignore_ascii_case("basic"))
}

/// Whether the request came over loopback and was not forwarded by a local proxy.
pub(super) fn is_local(request: &Request) -> bool {
    request.is_loopback && PROXY_HEADERS.iter().all(|name| request.header(name).is_none())
}

fn root_acl(services: &Services) -> Option<Arc<AclList>> {
    root_acl_in(services, &services.node.shared.tree.read())
}

fn root_acl_in(services: &Services, tree: &DataTree) -> Option<Arc<AclList>> {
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
    let has_plain_port = network.has_client_port && reaches(request.is_loopback, network.client_port_address.as_deref());
    let is_needed = !has_plain_port && tls.secure_client_port.is_some() && tls.client.client_auth == ClientAuth::Need;
    is_needed && certificate_identities(services, request).is_empty()
}

/// Whether a caller can connect to a port that listens on `host`. `is_loopback` says whether its request came over loopback.
pub(super) fn reaches(is_loopback: bool, host: Option<&str>) -> bool {
    let is_local = |host: &str| host.parse().map_or(host.eq_ignore_ascii_case("localhost"), |address: IpAddr| address.is_loopback());
    is_loopback || !host.is_some_and(is_local)
}

fn refuse(services: &Services, request: &Request, scheme: &str, user: Option<&str>, refusal: Refusal) -> Refusal {
    services.node.audit.login_failed(request.peer.ip(), None, scheme, user, refusal.reason);
    refusal
}

/// The client's IP address. Clients can forge `X-Forwarded-For` (CVE-2024-51504), so the header is used only behind a trusted proxy, and
/// only its last entry, which that proxy added.
fn client_address(services: &Services, request: &Request) -> Option<IpAddr> {
    match request.header("x-forwarded-for").filter(|_| services.settings.http.trusts_forwarded_for) {
        Some(list) => list.rsplit(',').next()?.trim().parse().ok(),
        None => Some(request.peer.ip()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::acl::AclEntry;

    #[test]
    fn an_administrator_needs_every_permission() {
        let who = [Identity::new("digest", "u:h")];
        for missing in [0, perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN] {
            let acl = AclList::new(vec![AclEntry { perms: perms::ALL & !missing, who: who[0].clone() }]);
            assert_eq!(allows_all(&acl, &who), missing == 0, "{missing}");
        }
    }

    #[test]
    fn only_refusals_that_no_acl_can_lift_have_the_super_user_code() {
        let code = |refusal| paddock_web::Error::from(refusal).refusal_code();
        assert_eq!([LOG_IS_CLOSED, CLIENT_IS_NOT_SUPER].map(code), [Some(RefusalCode::SuperUserOnly); 2]);
        assert_eq!([CLIENT_IS_NOT_NAMED, NOT_AUTHORIZED].map(code), [None; 2]);
    }
}

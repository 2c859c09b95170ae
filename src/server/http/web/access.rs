//! Decides who may access znodes over HTTP and edit them on the web page. HTTP must not bypass the security of the client ports.

use std::sync::Arc;

use paddock_http::Request;
use paddock_web::Error;
use serde_json::{Value, json};

use super::Services;
use super::caller::{HttpCaller, Visibility};
use crate::config::{ClientAuth, Config};
use crate::proto::limits::AUTH_BYTES_PER_CONNECTION_MAX;
use crate::request::auth::user_name;
use crate::server::http::authorization;
use crate::tree::acl::Identity;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Transport {
    Plain,
    Tls,
    TlsWithCertificate,
}

/// Authenticates the sender of a request, and rejects senders that the client ports would reject.
pub(super) async fn admit(services: &Arc<Services>, request: &Request) -> Result<HttpCaller, Error> {
    let mut identities = connection_identities(services, request).await?;
    if request.header("authorization").is_some() {
        let message = "authentication failed; use Basic, \"digest USER:PASSWORD\", or a certificate that the client port accepts";
        let mut granted = authorization::identities(services, request).map_err(|_| Error::new(401, "AUTH_FAILED", message))?;
        granted.retain(|identity| !identities.contains(identity));
        identities.extend(granted);
    }
    if identities.iter().map(|identity| identity.scheme.len() + identity.id.len()).sum::<usize>() > AUTH_BYTES_PER_CONNECTION_MAX {
        return Err(Error::new(401, "AUTH_FAILED", "the user name is too long"));
    }
    Ok(HttpCaller { services: Arc::clone(services), address: request.peer, identities: identities.into(), visibility: Visibility::ByAcl })
}

/// The caller of a report that lists paths, with the identities `granted` by its `Authorization` header. Nobody is rejected here, because
/// the counts in a report do not depend on the caller.
pub(in crate::server::http) async fn report_reader(services: &Arc<Services>, request: &Request, granted: Vec<Identity>) -> HttpCaller {
    let is_administrator = authorization::is_administrator(services, &granted);
    let identities = connection_identities(services, request).await.map(|own| [own, granted].concat());
    let visibility = match &identities {
        _ if is_administrator => Visibility::Everything,
        Ok(identities) if authorization::has_enforced_scheme(services, identities) => Visibility::ByAcl,
        _ => Visibility::Nothing,
    };
    HttpCaller { services: Arc::clone(services), address: request.peer, identities: identities.unwrap_or_default().into(), visibility }
}

/// The identities of the sender's address and certificate. Fails if the client ports would reject the sender's connection.
async fn connection_identities(services: &Services, request: &Request) -> Result<Vec<Identity>, Error> {
    let certified = authorization::certificate_identities(services, request);
    if let Some((hosts, certificate)) = services.client_hosts.as_ref().zip(request.certificates.first()).filter(|_| !certified.is_empty()) {
        hosts.verify(certificate, request.peer.ip()).await.map_err(|error| Error::new(403, "NOT_A_CLIENT", &error.to_string()))?;
    }
    let transport = match request.is_secure {
        false => Transport::Plain,
        true if certified.is_empty() => Transport::Tls,
        true => Transport::TlsWithCertificate,
    };
    check_ports(&services.with_current_ports(), authorization::is_local(request), transport)
        .map_err(|reason| Error::new(403, "NOT_A_CLIENT", reason))?;
    let address = authorization::address_identity(services, request)
        .ok_or_else(|| Error::new(400, "BAD_REQUEST", "the header X-Forwarded-For must end with an IP address; check the proxy"))?;
    Ok([vec![address], certified].concat())
}

/// The web page is on by default, so it must reject peers that cannot use a client port. `admin.data.enabled` lifts the restriction on
/// addresses, but not the TLS requirements.
fn check_ports(Config { network, tls, http, .. }: &Config, is_local: bool, transport: Transport) -> Result<(), &'static str> {
    let reaches = |host: &Option<String>| authorization::reaches(is_local, host.as_deref());
    if network.has_client_port && reaches(&network.client_port_address) {
        return Ok(());
    }
    let has_secure_port = tls.secure_client_port.is_some();
    if has_secure_port && tls.client.client_auth == ClientAuth::Need && transport < Transport::TlsWithCertificate {
        Err("this server serves only clients with a certificate; use HTTPS with one that the client port accepts")
    } else if has_secure_port && transport < Transport::Tls {
        Err("this server serves clients only over TLS; use HTTPS")
    } else if http.data_enabled || (has_secure_port && reaches(&tls.secure_client_port_address)) {
        Ok(())
    } else {
        Err("this server has no client port for your address; admin.data.enabled=true opens its znodes to HTTP anyway")
    }
}

/// The caller's digest identity, or else its certificate identity.
fn logged_in(caller: &HttpCaller) -> Result<&Identity, Error> {
    let identity = caller.identities.iter().rfind(|identity| !matches!(identity.scheme.as_str(), "ip" | "world" | "super"));
    identity.ok_or_else(|| Error::new(401, "LOGIN_REQUIRED", "the page is read-only; log in to edit"))
}

/// Whether the caller's identity is verified. Any password yields a digest identity, so an ACL or `superDigest` must name it.
async fn is_known(caller: &HttpCaller) -> Result<bool, Error> {
    let identity = logged_in(caller)?;
    if identity.scheme != "digest" || caller.identities.iter().any(|identity| identity.scheme == "super") {
        return Ok(true);
    }
    let is_named = authorization::is_named_by_an_acl(&caller.services, identity).await;
    if !is_named {
        let audit = &caller.services.node.audit;
        audit.login_failed(caller.address.ip(), None, "digest", Some(user_name(identity)), "no ACL names this identity");
    }
    Ok(is_named)
}

/// Authorizes an edit on the web page. Unless `admin.data.enabled` is set, the identity must be verified: the digest scheme accepts any
/// password, so anyone could otherwise edit the znodes that have an open ACL.
pub(super) async fn require_editor(caller: &HttpCaller) -> Result<(), Error> {
    logged_in(caller)?;
    if caller.services.settings.http.data_enabled || is_known(caller).await? {
        return Ok(());
    }
    Err(Error::new(403, "UNKNOWN_IDENTITY", "no ACL and no superDigest names this user with this password"))
}

/// Returns the caller's user name and permissions, for the web page to show after authentication.
pub(super) async fn login(caller: HttpCaller) -> Result<Value, Error> {
    let is_known = is_known(&caller).await?;
    let may_edit = is_known || caller.services.settings.http.data_enabled;
    Ok(json!({"user": user_name(logged_in(&caller)?), "isKnown": is_known, "mayEdit": may_edit}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_caller_must_meet_the_requirements_of_the_client_ports() {
        let admitted = |settings: &Config| {
            [Transport::Plain, Transport::Tls, Transport::TlsWithCertificate].map(|by| check_ports(settings, false, by).is_ok())
        };
        let mut settings = Config::embedded_default(std::path::Path::new("data"));
        settings.network.client_port_address = None;
        assert_eq!(admitted(&settings), [true; 3]);
        settings.network.client_port_address = Some("localhost".to_owned());
        assert_eq!(admitted(&settings), [false; 3]);
        settings.http.data_enabled = true;
        assert_eq!(admitted(&settings), [true; 3]);
        settings.tls.secure_client_port = Some(2281);
        assert_eq!(admitted(&settings), [false, false, true]);
        settings.tls.client.client_auth = ClientAuth::Want;
        assert_eq!(admitted(&settings), [false, true, true]);
    }
}

//! Explains why an AdminServer request failed, for all commands. The advice must work, and must never weaken the server's security.

use std::io;

use paddock_http::RefusalCode;
use serde::Deserialize;

use crate::client::admin_server::{AUTHORIZATION, Address, AnswerHead};
use crate::client::cause::ConnectionCause;
use crate::client::connect_args::SessionArguments;
use crate::client::target;
use crate::console::characters::escaped;

/// Works with every configuration, including Kerberos.
pub(crate) const ON_THE_HOST: &str = "run the command on a server's host, as the server's user, with --config";

#[derive(Clone, Copy)]
pub(crate) enum AdminFailure<'a> {
    Connection(&'a io::Error),
    /// An unexpected response. `if_unknown` is the explanation for a server that does not have the route.
    Response {
        status: u16,
        code: Option<RefusalCode>,
        body: &'a [u8],
        if_unknown: &'a str,
    },
}

impl<'a> AdminFailure<'a> {
    pub(crate) fn response(head: &AnswerHead, body: &'a [u8], if_unknown: &'a str) -> Self {
        Self::Response { status: head.status, code: head.get(RefusalCode::HEADER).and_then(RefusalCode::parse), body, if_unknown }
    }
}

/// The keys of a JSON error response that the advice depends on.
#[derive(Default, Deserialize)]
struct ErrorBody {
    /// The message of a command, or the code of a `/v1` route.
    error: Option<String>,
    message: Option<String>,
    /// The command's name, which an AdminServer repeats.
    command: Option<String>,
}

/// Whether `reason` is ZooKeeper's message for an unknown command, which Paddock repeats because scripts match it.
fn is_unknown_to_zookeeper(reason: &str) -> bool {
    reason.starts_with("Unknown command")
}

/// Whether a TLS handshake has failed because the port speaks plain HTTP.
pub(super) fn is_plaintext_port(error: &io::Error) -> bool {
    ConnectionCause::of(error).is_some_and(ConnectionCause::is_plaintext_port)
}

/// Returns the cause and the remedy, without the address.
pub(crate) fn explain(address: &Address, failure: AdminFailure<'_>) -> String {
    let origin = address.origin();
    let host = origin.split_once("://").map_or("", |(_, host)| host);
    let locally = match &address.local_obstacle {
        Some(why) => format!("use the server's local socket, which --config cannot do now ({why})"),
        None => ON_THE_HOST.to_owned(),
    };
    // The default address needs no URL, and certificates rarely name it.
    let url = if host == super::ADMIN_DEFAULT { "no http:// URL".to_owned() } else { format!("--admin-server https://{host}") };
    let use_https = format!("give --tls-ca, --tls-cert and {url}, or {locally}");
    let (status, code, body, if_unknown) = match failure {
        AdminFailure::Response { status, code, body, if_unknown } => (status, code, body, if_unknown),
        AdminFailure::Connection(error) => {
            let advice = match ConnectionCause::of(error) {
                _ if address.is_local() || error.kind() == io::ErrorKind::TimedOut => "Check the server with `paddock status`".to_owned(),
                _ if is_plaintext_port(error) => {
                    format!("If the AdminServer has no HTTPS, give --admin-server http://{host}, or {locally}")
                }
                Some(cause) if cause.is_tls_refusal() => format!(
                    "Check --tls-ca and --tls-cert, or {locally}. With separate CAs, --tls-ca must include the servers' CA. ZooKeeper \
                     accepts only a server's certificate"
                ),
                Some(ConnectionCause::NotHttp) => format!("If this is an AdminServer with HTTPS, {use_https}"),
                _ => format!(
                    "Name a member's AdminServer, not its client port, with --admin-server. It may be disabled, and by default it \
                     listens only on loopback; in that case, {locally}"
                ),
            };
            return format!("{error}. {advice}");
        }
    };
    let document: ErrorBody = serde_json::from_slice(body).unwrap_or_default();
    let reason = document.message.as_deref().or(document.error.as_deref()).map(|reason| escaped(reason, false));
    let text = String::from_utf8_lossy(&body[..body.len().min(300)]);
    // A proxy sends no code, and says only in its text that the port takes HTTPS.
    let code = code.or((status == 400 && reason.is_none() && text.contains("HTTPS")).then_some(RefusalCode::HttpsOnly));
    match (status, reason) {
        _ if code == Some(RefusalCode::HttpsOnly) => format!("this port takes only HTTPS: {use_https}"),
        _ if code == Some(RefusalCode::UnknownHost) => escaped(text.trim(), false).into_owned(),
        (_, Some(reason)) if is_unknown_to_zookeeper(&reason) => if_unknown.to_owned(),
        _ if document.error.as_deref() == Some("DISABLED") => {
            format!("history over HTTP is off; set admin.changes.enabled=true, or {locally}")
        }
        (401 | 403, reason) => {
            let reason = reason.as_deref().unwrap_or("Not authorized");
            format!("{reason}. {}. Without credentials, or with Kerberos, {locally}", login_advice(address, code))
        }
        (_, Some(reason)) if code == Some(RefusalCode::UnknownParameter) => {
            format!("{reason}. The server's version is too old for this: {locally}")
        }
        (_, Some(reason)) if status != 404 || document.command.is_some() => reason.into_owned(),
        (200 | 404 | 405, _) => format!("HTTP status {status}: {if_unknown}"),
        _ => format!("HTTP status {status}: check the server, and any proxy in front of it"),
    }
}

fn login_advice(address: &Address, code: Option<RefusalCode>) -> String {
    let SessionArguments { auth, connect, .. } = target::from_variables();
    let has_password = !auth.is_empty() || connect.sasl.sasl_password.is_some() || connect.sasl.sasl_password_file.is_some();
    let form = match has_password && auth.is_empty() {
        true => "'sasl BASE64', with USER:PASSWORD in Base64, or 'digest USER:PASSWORD' for a digest user",
        false => "'digest USER:PASSWORD'",
    };
    let alternative = if code == Some(RefusalCode::AdministratorOnly) { "" } else { "as a user with all permissions on / or " };
    if std::env::var_os(AUTHORIZATION).is_some() {
        format!("Correct or unset {AUTHORIZATION}, which replaces all other credentials and has the form {form}")
    } else if has_password && !address.offers_password() {
        format!(
            "Your password was not sent, because the connection is not encrypted or the server is unconfirmed. Name an HTTPS port with \
             --admin-server, or on a trusted network set {AUTHORIZATION}={form}"
        )
    } else {
        format!(
            "Authenticate with --tls-cert, --sasl-user, PADDOCK_AUTH=digest:USER:PASSWORD or {AUTHORIZATION}={form}, \
             {alternative}as an administrator (paddock.admin.identities or superDigest)"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_route_is_blamed_on_the_version() {
        let address = Address::parse("zk1", &Default::default()).expect("valid");
        for (status, body, expected) in [
            (400, "this port takes only HTTPS", "https://zk1:8080"),
            (401, "", ON_THE_HOST),
            (403, r#"{"error": "Not authorized"}"#, "PADDOCK_AUTH"),
            (404, r#"{"command": "expire_session", "error": "no session"}"#, "no session"),
            (502, "<html>", "proxy"),
            (404, "<html>", "too old"),
            (200, r#"{"error": "Unknown command: top"}"#, "too old"),
        ] {
            let text = explain(&address, AdminFailure::Response { status, code: None, body: body.as_bytes(), if_unknown: "too old" });
            assert!(text.contains(expected) && text.contains("too old") == (expected == "too old"), "{text}");
        }
    }

    #[test]
    fn the_fallback_to_http_and_the_advice_follow_the_cause_and_not_the_message() {
        let address = Address::parse("zk1", &Default::default()).expect("valid");
        let misleading = "TLS: the peer does not speak TLS, not HTTP";
        for (error, falls_back, expected) in [
            (ConnectionCause::NotTls.error("reworded"), true, "--admin-server http://zk1"),
            (ConnectionCause::ClosedInHandshake.error("reworded"), true, "--admin-server http://zk1"),
            (ConnectionCause::TlsFailed.error(misleading), false, "Check --tls-ca"),
            (ConnectionCause::NotHttp.error("reworded"), false, "--admin-server https://zk1"),
            (io::Error::other(misleading), false, "Name a member's AdminServer"),
        ] {
            let text = explain(&address, AdminFailure::Connection(&error));
            assert!(text.contains(expected) && is_plaintext_port(&error) == falls_back, "{text}");
        }
    }

    #[test]
    fn the_advice_follows_the_refusal_code() {
        let address = Address::parse("zk1", &Default::default()).expect("valid");
        let json = r#"{"message": "reworded"}"#;
        for (status, code, body, expected) in [
            (400, "https-only", "reworded", "https://zk1:8080"),
            (403, "unknown-host", "reworded", "reworded"),
            (400, "unknown-parameter", json, "version is too old"),
            (403, "super-user-only", json, "PASSWORD', as an administrator"),
        ] {
            let advice = |code| explain(&address, AdminFailure::Response { status, code, body: body.as_bytes(), if_unknown: "no route" });
            assert!(advice(RefusalCode::parse(code)).contains(expected), "{code}");
            assert!(!advice(None).contains(expected), "{code}");
        }
    }
}

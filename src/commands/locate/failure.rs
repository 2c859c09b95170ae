//! Explains why an AdminServer request failed, for all commands. The advice must work, and must never weaken the server's security.

use std::io;

use paddock_http::RefusalCode;
use serde_json::Value;

use crate::client::admin_server::{AUTHORIZATION, Address, AnswerHead};
use crate::client::cause::ConnectionCause;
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

/// Infers the code of a response that has none from the text of ZooKeeper, a proxy, or Paddock up to 0.7.0. `reason` is the message in a
/// JSON body, and `text` is the start of the body.
fn code_of_other_server(status: u16, reason: Option<&str>, text: &str) -> Option<RefusalCode> {
    match (status, reason) {
        (400, None) if text.contains("HTTPS") => Some(RefusalCode::HttpsOnly),
        (403, None) if text.contains("admin.allowedHosts") => Some(RefusalCode::UnknownHost),
        (400, Some(reason)) if reason.contains("is unknown or given twice") => Some(RefusalCode::UnknownParameter),
        (401 | 403, Some(reason)) if reason.contains("only a super user may") || reason.contains("must belong to a super user") => {
            Some(RefusalCode::SuperUserOnly)
        }
        _ => None,
    }
}

/// Whether `reason` is ZooKeeper's message for an unknown command, which Paddock repeats because scripts match it.
fn is_unknown_to_zookeeper(reason: &str) -> bool {
    reason.starts_with("Unknown command")
}

/// Version 0.2.0 treats an unknown route as a znode path.
fn is_unknown_to_version_0_2_0(reason: &str) -> bool {
    reason.starts_with("data over HTTP")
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
                    "Check --tls-ca and --tls-cert, or {locally}. With separate CAs, --tls-ca must include the servers' CA. ZooKeeper and \
                     older Paddock versions accept only a server's certificate"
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
    let document: Value = serde_json::from_slice(body).unwrap_or_default();
    let reason = document["message"].as_str().or(document["error"].as_str()).map(|reason| escaped(reason, false));
    let text = String::from_utf8_lossy(&body[..body.len().min(300)]);
    let code = code.or_else(|| code_of_other_server(status, reason.as_deref(), &text));
    match (status, reason) {
        _ if code == Some(RefusalCode::HttpsOnly) => format!("this port takes only HTTPS: {use_https}"),
        _ if code == Some(RefusalCode::UnknownHost) => escaped(text.trim(), false).into_owned(),
        (_, Some(reason)) if is_unknown_to_zookeeper(&reason) || is_unknown_to_version_0_2_0(&reason) => if_unknown.to_owned(),
        _ if document["error"] == "DISABLED" => format!("history over HTTP is off; set admin.changes.enabled=true, or {locally}"),
        (401 | 403, reason) => {
            let reason = reason.as_deref().unwrap_or("Not authorized");
            format!("{reason}. {}. Without credentials, or with Kerberos, {locally}", login_advice(address, code))
        }
        (_, Some(reason)) if code == Some(RefusalCode::UnknownParameter) => {
            format!("{reason}. The server's version is too old for this: {locally}")
        }
        (_, Some(reason)) if status != 404 || document["command"].is_string() => reason.into_owned(),
        (200 | 404 | 405, _) => format!("HTTP status {status}: {if_unknown}"),
        _ => format!("HTTP status {status}: check the server, and any proxy in front of it"),
    }
}

fn login_advice(address: &Address, code: Option<RefusalCode>) -> String {
    let is_set = |name: &str| std::env::var_os(name).is_some();
    let has_password = ["PADDOCK_AUTH", "PADDOCK_SASL_PASSWORD", "PADDOCK_SASL_PASSWORD_FILE"].into_iter().any(is_set);
    let form = match has_password && !is_set("PADDOCK_AUTH") {
        true => "'sasl BASE64', with USER:PASSWORD in Base64, or 'digest USER:PASSWORD' for a digest user",
        false => "'digest USER:PASSWORD'",
    };
    let alternative = if code == Some(RefusalCode::SuperUserOnly) { "" } else { "as a user with all permissions on / or " };
    if is_set(AUTHORIZATION) {
        format!("Correct or unset {AUTHORIZATION}, which replaces all other credentials and has the form {form}")
    } else if has_password && !address.offers_password() {
        format!(
            "Your password was not sent, because the connection is not encrypted or the server is unconfirmed. Name an HTTPS port with \
             --admin-server, or on a trusted network set {AUTHORIZATION}={form}"
        )
    } else {
        format!(
            "Authenticate with --tls-cert, PADDOCK_SASL_USER, PADDOCK_AUTH=digest:USER:PASSWORD or {AUTHORIZATION}={form}, \
             {alternative}as a super user (superDigest)"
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
            (403, r#"{"error": "only a super user may read it"}"#, "PASSWORD', as a super user"),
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
    fn a_reworded_refusal_with_a_code_gets_the_same_advice_as_the_text_of_an_older_release() {
        let address = Address::parse("zk1", &Default::default()).expect("valid");
        let json = |message: &str| serde_json::json!({ "message": message }).to_string();
        let advice = |status, code, body: &str| {
            explain(&address, AdminFailure::Response { status, code, body: body.as_bytes(), if_unknown: "no route" })
        };
        for (status, code, is_json, old) in [
            (400, "https-only", false, "this port takes only HTTPS"),
            (403, "unknown-host", false, "\"zk1\" is not a known name of this server; add it to admin.allowedHosts"),
            (400, "unknown-parameter", true, "zxid is unknown or given twice; this request takes since"),
            (403, "super-user-only", true, "while / is open only a super user may read it"),
            (403, "super-user-only", true, "a client's certificate or SASL password must belong to a super user"),
        ] {
            let body = |message: &str| if is_json { json(message) } else { message.to_owned() };
            let reworded = advice(status, RefusalCode::parse(code), &body("reworded"));
            assert_eq!(reworded.replace("reworded", old), advice(status, None, &body(old)));
            assert_ne!(reworded, advice(status, None, &body("reworded")));
        }
        assert_eq!(advice(403, None, &json("data over HTTP is off; set admin.data.enabled=true")), "no route");
    }
}

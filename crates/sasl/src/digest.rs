//! The client and server sides of DIGEST-MD5 (RFC 2831). Only the quality of protection `auth` is supported.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;
use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

use super::{Error, User};

/// RFC 2831, section 2.1.2.
const MESSAGE_BYTES_MAX: usize = 4096;
/// The count is always 1, because a nonce is never reused.
const NONCE_COUNT: &str = "00000001";

/// The kind of port. Its realm and digest-uri are part of the hash, so a response for one kind is not valid for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// A port for clients.
    Client,
    /// A port for other servers.
    Quorum,
}

impl Port {
    /// Realm and digest-uri.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Client => ("zk-sasl-md5", "zookeeper/zk-sasl-md5"),
            Self::Quorum => ("zk-quorum-sasl-md5", "zookeeper-quorum/zk-quorum-sasl-md5"),
        }
    }
}

/// The `name=value` pairs of a message.
struct Directives(BTreeMap<String, String>);

impl Directives {
    fn parse(message: &[u8]) -> Result<Self, Error> {
        let text = (message.len() <= MESSAGE_BYTES_MAX).then(|| String::from_utf8_lossy(message));
        text.and_then(|text| Self::split(&text))
            .ok_or_else(|| Error::new("the token is not a valid DIGEST-MD5 message; both ends must use the same kind of login module"))
    }

    fn split(mut rest: &str) -> Option<Self> {
        let mut all = BTreeMap::new();
        loop {
            rest = rest.trim_start_matches([',', ' ', '\t', '\r', '\n']);
            if rest.is_empty() {
                return Some(Self(all));
            }
            let (name, after) = rest.split_once('=')?;
            let value;
            (value, rest) = match after.trim_start().strip_prefix('"') {
                Some(quoted) => unquote(quoted)?,
                None => after.split_once(',').or(Some((after, ""))).map(|(word, rest)| (word.trim().to_owned(), rest))?,
            };
            if all.insert(name.trim().to_ascii_lowercase(), value).is_some() {
                return None;
            }
        }
    }

    fn optional(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn get(&self, name: &str) -> Result<&str, Error> {
        self.optional(name).ok_or_else(|| Error::new(format!("the DIGEST-MD5 message has no {name}")))
    }

    /// Computes the hash of this response and the password (RFC 2831, section 2.1.2.1). `method` is `AUTHENTICATE` for the client's proof,
    /// and empty for the server's.
    fn proof(&self, password: &str, method: &str) -> Result<String, Error> {
        let hex = |bytes: &[u8]| HEXLOWER.encode(&Md5::digest(bytes));
        let nonce = self.get("nonce")?;
        let cnonce = self.get("cnonce")?;
        let mut a1 = Md5::digest([self.get("username")?, self.get("realm")?, password].map(latin_1_or_utf_8).join(&b':')).to_vec();
        for part in [nonce, cnonce].into_iter().chain(self.optional("authzid")) {
            a1.extend(format!(":{part}").bytes());
        }
        let a2 = format!("{method}:{}", self.get("digest-uri")?);
        Ok(hex(format!("{}:{nonce}:{NONCE_COUNT}:{cnonce}:auth:{}", hex(&a1), hex(a2.as_bytes())).as_bytes()))
    }
}

/// The text up to the closing quote, and what follows it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut rest = text.chars();
    loop {
        match rest.next()? {
            '"' => return Some((value, rest.as_str())),
            '\\' => value.push(rest.next()?),
            c => value.push(c),
        }
    }
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn latin_1_or_utf_8(text: &str) -> Vec<u8> {
    text.chars().map(u8::try_from).collect::<Result<_, _>>().unwrap_or_else(|_| text.into())
}

fn constant_time_eq(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

pub(crate) fn nonce() -> Result<String, Error> {
    let mut bytes = [0; 30];
    getrandom::fill(&mut bytes).map_err(|error| Error::new(format!("cannot get random bytes from the operating system: {error}")))?;
    Ok(STANDARD.encode(bytes))
}

/// The server's first message.
pub(crate) fn challenge(port: Port, nonce: &str) -> Vec<u8> {
    format!("realm=\"{}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess", port.names().0).into()
}

/// The client's response, and the proof that it expects from the server.
pub(crate) fn respond(port: Port, user: &str, password: &str, challenge: &[u8]) -> Result<(Vec<u8>, String), Error> {
    let (realm, uri) = port.names();
    let [user, nonce, cnonce] = [user, Directives::parse(challenge)?.get("nonce")?, &nonce()?].map(quote);
    let text =
        format!(r#"charset=utf-8,username={user},realm="{realm}",nonce={nonce},nc={NONCE_COUNT},cnonce={cnonce},digest-uri="{uri}""#);
    let own = Directives::parse(text.as_bytes())?;
    Ok((format!("{text},qop=auth,response={}", own.proof(password, "AUTHENTICATE")?).into(), own.proof(password, "")?))
}

/// Verifies a client's response. Returns the user and the server's final message.
pub(crate) fn verify(port: Port, passwords: &BTreeMap<String, String>, nonce: &str, response: &[u8]) -> Result<(User, Vec<u8>), Error> {
    let response = Directives::parse(response)?;
    let (realm, uri) = port.names();
    let name = response.get("username")?;
    let refuse = |text: &str| Err(Error::new(text).of_user(name));
    if response.get("nonce")? != nonce || response.get("nc")? != NONCE_COUNT {
        return refuse("the response is for another challenge: it may be a replay");
    } else if response.get("realm")? != realm || !response.get("digest-uri")?.eq_ignore_ascii_case(uri) {
        return refuse(&format!("the response is for another service; the client must use the realm {realm} and the digest-uri {uri}"));
    } else if response.optional("qop").is_some_and(|qop| qop != "auth") {
        return refuse("the client asks for a security layer; use qop=auth, and TLS");
    }
    // Compute the hash for unknown users too, so that timing does not reveal which users exist.
    let password = passwords.get(name).map(String::as_str);
    let is_proven = constant_time_eq(&response.proof(password.unwrap_or_default(), "AUTHENTICATE")?, response.get("response")?);
    match password {
        None => refuse("unknown user: the server's JAAS section has no user_ option with this name"),
        Some(_) if !is_proven => refuse("wrong password"),
        Some(password) => {
            let user = User { name: name.to_owned(), authorization_id: response.optional("authzid").map(str::to_owned) };
            Ok((user, format!("rspauth={}", response.proof(password, "")?).into()))
        }
    }
}

/// Checks the server's last message.
pub(crate) fn verify_server(expected: &str, message: &[u8]) -> Result<(), Error> {
    let is_proven = constant_time_eq(Directives::parse(message)?.get("rspauth")?, expected);
    if is_proven { Ok(()) } else { Err(Error::new("the server does not know the password: it may be an impostor")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_match_the_rfc_example() {
        let text = br#"username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh", cnonce = "OA6MHXh6VqTrRk",,
            digest-uri="imap/elwood.innosoft.com",qop=auth"#;
        let proof = |method| Directives::parse(text).and_then(|response| response.proof("secret", method)).expect("complete");
        assert_eq!([proof("AUTHENTICATE"), proof("")], ["d388dad90d4bbd760a152321f2143af7", "ea40f60335c427b5527b84dbabcdfffd"]);
    }

    #[test]
    fn a_response_is_valid_for_only_one_password_nonce_and_port() {
        const NAME: &str = "a\",b\\";
        let passwords = [(NAME.to_owned(), "ö€".to_owned())].into();
        let response = |user, password| respond(Port::Client, user, password, &challenge(Port::Client, "n")).expect("valid");
        let (right, expected) = response(NAME, "ö€");
        let (user, last) = verify(Port::Client, &passwords, "n", &right).expect("accepted");
        assert_eq!((user.name.as_str(), verify_server(&expected, &last)), (NAME, Ok(())));
        assert!(verify_server(&response(NAME, "ö€").1, &last).is_err());
        for (port, nonce, token, cause) in [
            (Port::Client, "m", right.clone(), "replay"),
            (Port::Quorum, "n", right.clone(), "another service"),
            (Port::Client, "n", String::from_utf8_lossy(&right).replace("qop=auth", "qop=auth-conf").into_bytes(), "security layer"),
            (Port::Client, "n", response(NAME, "").0, "wrong password"),
            (Port::Client, "n", response("b", "").0, "unknown user"),
            (Port::Client, "n", [&right[..], b",authzid=super"].concat(), "wrong password"),
            (Port::Client, "n", [&right[..], b",username=super"].concat(), "not a valid"),
        ] {
            assert!(verify(port, &passwords, nonce, &token).is_err_and(|error| error.to_string().contains(cause)), "{cause}");
        }
    }
}

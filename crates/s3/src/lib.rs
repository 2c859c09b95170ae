//! A blocking client for the objects under one prefix of an S3 bucket. `rusty-s3` signs the requests and reads the lists.
//!
//! It talks to the endpoint that the environment names and to nothing else: there is no default endpoint, no metadata service, and no
//! redirect is followed. A signed URL is a secret, so no error contains one, nor any text of the server but its error code.

mod http;
mod settings;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use rusty_s3::S3Action;
use rusty_s3::actions::ListObjectsV2;

use crate::http::Answer;
use crate::settings::Settings;

/// How a location in S3 begins.
pub const SCHEME: &str = "s3://";
/// Time for which a signature is valid. S3 allows clocks to differ by as much.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
/// Maximum size of an answer that is no object.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
/// A list of more objects is taken for one that never ends.
const LISTED_MAX: usize = 10_000_000;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The settings, the credentials or the bucket must be changed first.
    #[error("{0}")]
    Refused(String),
}

/// The objects under a prefix. Their names are relative to it.
pub struct Objects {
    settings: Settings,
    /// Empty, or with a slash at its end.
    prefix: String,
}

impl Objects {
    /// Prepares requests for `s3://BUCKET/PREFIX`, and sends none. `variable` reads the environment.
    ///
    /// # Errors
    /// When the location or a variable is missing or wrong.
    pub fn new(location: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let rest = location.strip_prefix(SCHEME).unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        // The location is not repeated: it may have the form key:secret@bucket.
        let wrong = |why: &str| Error::Refused(format!("a location in S3 looks like s3://BUCKET/PREFIX, but {why}"));
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        {
            return Err(wrong("this has no valid name of a bucket. The endpoint and the credentials come from the environment"));
        }
        let parts = || prefix.split('/').filter(|part| !part.is_empty());
        if parts().any(|part| matches!(part, "." | "..") || part.contains(char::is_control)) {
            return Err(wrong("this prefix has a dot as a part, or a control character"));
        }
        let settings = Settings::new(bucket, variable).map_err(Error::Refused)?;
        Ok(Self { settings, prefix: parts().flat_map(|part| [part, "/"]).collect() })
    }

    /// The names and sizes of all objects whose names begin with `start`.
    ///
    /// # Errors
    /// When the server cannot be reached, or refuses.
    pub fn list(&self, start: &str) -> Result<Vec<(String, u64)>, Error> {
        let (mut found, mut token) = (Vec::new(), None::<String>);
        loop {
            let credentials = self.settings.credentials().map_err(Error::Refused)?;
            let mut action = self.settings.bucket.list_objects_v2(Some(&credentials));
            action.with_prefix(format!("{}{start}", self.prefix));
            if let Some(token) = token.clone() {
                action.with_continuation_token(token);
            }
            let answer = self.send(action, &[], &[], DOCUMENT_BYTES_MAX)?;
            if answer.status != 200 {
                return Err(self.failure("list", start, &answer));
            }
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&answer.body));
            let page =
                page.map_err(|_| Error::Refused(format!("{} sends no list of objects: it may not be an S3 server", self.endpoint())))?;
            found.extend(page.contents.iter().filter_map(|entry| Some((entry.key.strip_prefix(&self.prefix)?.to_owned(), entry.size?))));
            match page.next_continuation_token {
                None => return Ok(found),
                next if next != token && found.len() < LISTED_MAX => token = next,
                _ => return Err(Error::Unavailable(format!("{} sends a list without an end", self.endpoint()))),
            }
        }
    }

    /// The content of an object; `None` if there is none.
    ///
    /// # Errors
    /// As for `list`, and when it has more than `bytes_max`.
    pub fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Vec<u8>>, Error> {
        let (key, credentials) = (self.key(name), self.settings.credentials().map_err(Error::Refused)?);
        let answer = self.send(self.settings.bucket.get_object(Some(&credentials), &key), &[], &[], bytes_max)?;
        match answer.status {
            200 => Ok(Some(answer.body)),
            404 if error_code(&answer.body) == Some("NoSuchKey") => Ok(None),
            _ => Err(self.failure("read", name, &answer)),
        }
    }

    /// Writes an object unless it exists. Returns whether it was written.
    ///
    /// # Errors
    /// As for `list`. The object may have been written even so.
    pub fn create(&self, name: &str, content: &[u8]) -> Result<bool, Error> {
        self.put(name, content, &[("if-none-match", "*")])
    }

    /// Writes an object, also over one that exists.
    ///
    /// # Errors
    /// As for `create`.
    pub fn replace(&self, name: &str, content: &[u8]) -> Result<(), Error> {
        self.put(name, content, &[]).map(drop)
    }

    /// Removes an object, if it exists.
    ///
    /// # Errors
    /// As for `list`.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        let (key, credentials) = (self.key(name), self.settings.credentials().map_err(Error::Refused)?);
        let answer = self.send(self.settings.bucket.delete_object(Some(&credentials), &key), &[], &[], DOCUMENT_BYTES_MAX)?;
        if matches!(answer.status, 200 | 204 | 404) { Ok(()) } else { Err(self.failure("remove", name, &answer)) }
    }

    fn put(&self, name: &str, content: &[u8], condition: &[(&str, &str)]) -> Result<bool, Error> {
        let (key, credentials) = (self.key(name), self.settings.credentials().map_err(Error::Refused)?);
        // With it the server refuses content that was damaged on the way. A bucket with Object Lock demands it.
        let checksum = STANDARD.encode(Md5::digest(content));
        let headers = [&[("content-md5", checksum.as_str())], condition].concat();
        let answer = self.send(self.settings.bucket.put_object(Some(&credentials), &key), &headers, content, DOCUMENT_BYTES_MAX)?;
        match answer.status {
            200 => Ok(true),
            412 if !condition.is_empty() => Ok(false),
            _ => Err(self.failure("write", name, &answer)),
        }
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn endpoint(&self) -> String {
        format!("the S3 server {}", self.settings.host)
    }

    fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        headers: &[(&'a str, &'a str)],
        body: &[u8],
        bytes_max: usize,
    ) -> Result<Answer, Error> {
        for (name, value) in headers {
            action.headers_mut().insert(*name, *value);
        }
        let url = action.sign(SIGNATURE_LIFETIME);
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        let (method, host, query) = (A::METHOD.to_str(), url.host_str().unwrap_or_default(), url.query().unwrap_or_default());
        let mut head = format!("{method} {}?{query} HTTP/1.1\r\nhost: {host}{port}\r\nconnection: close\r\n", url.path());
        head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        if method == "PUT" {
            head += &format!("content-length: {}\r\n", body.len());
        }
        head += "\r\n";
        http::exchange(&self.settings.host, &self.settings.transport, &head, body, bytes_max)
            .map_err(|error| Error::Unavailable(format!("{} does not answer: {error}", self.endpoint())))
    }

    fn failure(&self, operation: &str, name: &str, answer: &Answer) -> Error {
        let (status, code) = (answer.status, error_code(&answer.body).unwrap_or("no error code"));
        let advice = match (code, status) {
            ("NoSuchBucket", _) => "Create the bucket, or correct its name",
            ("InvalidAccessKeyId" | "SignatureDoesNotMatch", _) => "Check the access key and its secret",
            ("ExpiredToken" | "InvalidToken", _) => "Renew the session token",
            ("RequestTimeTooSkewed", _) => "Set the clock of this machine",
            ("AuthorizationQueryParametersError", _) | (_, 301 | 307) => {
                "Check that AWS_REGION and AWS_ENDPOINT_URL are those of the bucket"
            }
            (_, 401 | 403) => "Check the credentials, their permissions for this prefix, the bucket's quota, and the clock of this machine",
            (_, 507) => "Make room in the bucket",
            (_, 500..) => "Check that the server is healthy and has room",
            _ => "Check AWS_ENDPOINT_URL, the bucket's quota, and the log of the server",
        };
        let object = format!("{SCHEME}{}/{}", self.settings.bucket.name(), self.key(name));
        let text = format!("cannot {operation} {object}: {} answers {status} ({code}). {advice}", self.endpoint());
        // 409: another conditional write of this object is under way.
        if matches!(status, 408 | 409 | 429 | 500..) || code == "RequestTimeout" { Error::Unavailable(text) } else { Error::Refused(text) }
    }
}

/// The code in an error document. Its other parts may repeat the request.
fn error_code(body: &[u8]) -> Option<&str> {
    let code = str::from_utf8(body).ok()?.split_once("<Code>")?.1.split_once("</Code>")?.0;
    (code.len() <= 64 && code.chars().all(|c| c.is_ascii_alphanumeric())).then_some(code)
}

#[cfg(test)]
mod tests;

//! An HTTP response with a buffered or a streamed body.

use std::fmt::Display;
use std::io::{self, Read};

use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::{CONTROLS, utf8_percent_encode};
use tokio::sync::mpsc;

use crate::{RefusalCode, blocking};

/// Size of one read for a streamed body.
const CHUNK_BYTES: usize = 128 << 10;

/// A response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    pub(crate) content: Content,
}

#[derive(Debug)]
pub(crate) enum Content {
    Whole(Bytes),
    Streamed { length: u64, chunks: mpsc::Receiver<io::Result<Bytes>> },
}

impl Response {
    /// A response without a body.
    #[must_use]
    pub(crate) fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), content: Content::Whole(Bytes::new()) }
    }

    /// A response with this body.
    pub fn new(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self { content: Content::Whole(body.into()), ..Self::empty(status) }.with_header("content-type", content_type)
    }

    /// A line of plain text.
    pub fn text(status: u16, line: impl Display) -> Self {
        Self::new(status, "text/plain; charset=utf-8", format!("{line}\n"))
    }

    /// A line of JSON.
    #[must_use]
    pub fn json(status: u16, value: &serde_json::Value) -> Self {
        let mut body = serde_json::to_vec(value).expect("all keys are strings");
        body.push(b'\n');
        Self::new(status, "application/json", body)
    }

    /// Status 405. `allow` lists the methods, as in `GET, HEAD`.
    #[must_use]
    pub fn method_not_allowed(allow: &'static str) -> Self {
        Self::text(405, format_args!("method not allowed here; use {allow}")).with_header("allow", allow)
    }

    /// A body of `length` bytes that is read as fast as the client takes it. If the source fails or ends early, the connection is closed.
    #[must_use]
    pub fn stream(status: u16, content_type: &'static str, length: u64, mut source: Box<dyn Read + Send>) -> Self {
        let (sender, chunks) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Ok(permit) = sender.reserve().await {
                let read;
                (read, source) = blocking(move || (read_chunk(&mut source), source)).await;
                if read.as_ref().is_ok_and(Bytes::is_empty) {
                    return;
                }
                permit.send(read);
            }
        });
        Self { content: Content::Streamed { length, chunks }, ..Self::empty(status) }.with_header("content-type", content_type)
    }

    /// Sets a header. Control characters and those beyond ASCII are percent-encoded, so no value can begin another header.
    ///
    /// # Panics
    /// When `name` is not a valid header name.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl AsRef<str>) -> Self {
        self.headers.push(header(name, value.as_ref()));
        self
    }

    /// Adds the header that tells programs why the request was refused, if there is a code.
    #[must_use]
    pub fn with_refusal_code(mut self, code: Option<RefusalCode>) -> Self {
        self.headers.extend(code.map(|code| header(RefusalCode::HEADER, code.name())));
        self
    }
}

fn header(name: &'static str, value: &str) -> (HeaderName, HeaderValue) {
    let value = utf8_percent_encode(value, CONTROLS).to_string();
    (name.try_into().expect("the name of a header"), value.try_into().expect("printable ASCII"))
}

fn read_chunk(source: &mut dyn Read) -> io::Result<Bytes> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    source.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
    Ok(chunk.into())
}

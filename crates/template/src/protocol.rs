//! The messages that the template engine exchanges with its parent. The engine receives a [`TemplateJob`], and sends [`EngineLine`]s, all
//! as JSON lines. The engine keeps a copy of the parent's snapshot, so that reading a cached znode needs no round trip. The copy changes
//! only in the response to a `Fetch`, so the parent always knows which entry a reported read has seen.

use std::io::{Read, Write};
use std::sync::Arc;

use jute::Reader;
use jute::writer::{write_bool, write_buffer, write_int};
use paddock_znode_cache::snapshot::{Content, Entries, Key, Part};
use serde::{Deserialize, Serialize};

/// The maximum length of a znode path that a template may read. An oversized request would make the server close the connection.
pub(crate) const PATH_BYTES_MAX: usize = 4096;

/// A request to compile or render a template.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TemplateJob {
    /// The text of the template.
    pub source: String,
    /// `None` if the template is only to be compiled.
    pub host: Option<String>,
    /// The host's site, if it has one.
    pub site: Option<String>,
    /// Whether the quorum is lost.
    #[serde(rename = "stale", default)]
    pub is_stale: bool,
    /// Whether the run only discovers which znodes the template reads. It then continues after a call that fails.
    #[serde(rename = "discovery", default)]
    pub is_discovery: bool,
}

/// A template's access to a znode.
#[derive(Serialize, Deserialize)]
pub struct ZnodeRead {
    /// What the template reads.
    pub key: Key,
    /// Whether the template only asks if the znode exists.
    pub is_test: bool,
}

/// A template's question about the named role.
#[derive(Serialize, Deserialize)]
pub enum RoleQuery {
    /// A call of `role`.
    Holder(String),
    /// A call of `held`.
    IsHeld(String),
}

/// A line that the engine sends.
#[derive(Serialize, Deserialize)]
pub enum EngineLine {
    /// The engine has answered this read from its copy, and expects no response.
    Read(ZnodeRead),
    /// The engine's copy lacks this znode. The response comes from [`send_entries`].
    Fetch(ZnodeRead),
    /// The response is a JSON line with a `Result`.
    Role(RoleQuery),
    /// The rendered text, or the error in the template.
    End(Result<String, String>),
}

/// Encodes a message.
pub fn line(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("has only text keys") + "\n"
}

impl EngineLine {
    /// Returns `None` for a line that the engine has not finished.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }
}

const UNCACHED: i32 = 0;
const FAILED: i32 = 1;
const MISSING: i32 = 2;
const FOUND: i32 = 3;

/// Sends the entries of `keys`, or their absence from `entries`. The format is binary, because znode data need not be text.
///
/// # Errors
/// When the engine has exited.
pub fn send_entries(output: &mut dyn Write, entries: &Entries, keys: &mut dyn Iterator<Item = &Key>) -> std::io::Result<()> {
    let mut body = Vec::new();
    for key in keys {
        let names;
        let (kind, value) = match entries.get(key) {
            None => (UNCACHED, &[][..]),
            Some(Err(why)) => (FAILED, why.as_bytes()),
            Some(Ok(None)) => (MISSING, &[][..]),
            Some(Ok(Some(content))) if key.1 == Part::Data => (FOUND, &content.data[..]),
            Some(Ok(Some(content))) => {
                names = content.names.join("/");
                (FOUND, names.as_bytes())
            }
        };
        write_buffer(&mut body, Some(key.0.as_bytes()));
        write_bool(&mut body, key.1 == Part::Data);
        write_int(&mut body, kind);
        write_buffer(&mut body, Some(value));
    }
    output.write_all(&body.len().to_ne_bytes())?;
    output.write_all(&body)
}

/// Applies a message of [`send_entries`] to `entries`. Entries arrive without their zxid and ACL.
pub(crate) fn receive_entries(input: &mut impl Read, entries: &mut Entries) -> Option<()> {
    let mut length = [0; size_of::<usize>()];
    input.read_exact(&mut length).ok()?;
    let mut body = vec![0; usize::from_ne_bytes(length)];
    input.read_exact(&mut body).ok()?;
    let mut reader = Reader::with_limit(&body, body.len());
    while reader.remaining() > 0 {
        let path = std::str::from_utf8(reader.read_buffer().ok()??).ok()?.to_owned();
        let part = if reader.read_bool().ok()? { Part::Data } else { Part::Names };
        let kind = reader.read_int().ok()?;
        let value = reader.read_buffer().ok()??;
        let entry = match (kind, part) {
            (UNCACHED, _) => {
                entries.replace((path, part), None);
                continue;
            }
            (FAILED, _) => Err(std::str::from_utf8(value).ok()?.to_owned()),
            (MISSING, _) => Ok(None),
            (_, Part::Data) => Ok(Some(Arc::new(Content { data: value.to_vec(), ..Content::default() }))),
            (_, Part::Names) => {
                let names = std::str::from_utf8(value).ok()?.split_terminator('/').map(str::to_owned).collect();
                Ok(Some(Arc::new(Content { names, ..Content::default() })))
            }
        };
        entries.replace((path, part), Some(entry));
    }
    Some(())
}

/// The reason why a value is unknown, if it has not arrived in time.
pub const NOT_READ: &str = "not read yet";

/// Formats the error of a function call. `subject` comes from the template, so it is shortened and escaped.
#[must_use]
pub fn unknown(subject: &str, why: &str) -> String {
    format!("{:.200}: {why}", subject.escape_debug().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_gets_an_equal_copy_of_each_kind_of_entry() {
        let content = |data: &[u8], names: &[&str]| {
            let names = names.iter().copied().map(String::from).collect();
            Ok(Some(Arc::new(Content { data: data.to_vec(), names, ..Content::default() })))
        };
        let entries = [
            ("/a", Part::Data, content(b"\xff\n", &[])),
            ("/a", Part::Names, content(b"", &["b", "ä"])),
            ("/a/b", Part::Data, content(&vec![1; 2 << 20], &[])),
            ("/a/b", Part::Names, content(b"", &[])),
            ("/c", Part::Data, Ok(None)),
            ("/d", Part::Names, Err("no permission".to_owned())),
        ];
        let mut sent = Entries::default();
        for (path, part, entry) in entries {
            sent.replace((path.to_owned(), part), Some(entry));
        }
        let dropped = ("/dropped".to_owned(), Part::Data);
        let mut copy = Entries::default();
        copy.replace(dropped.clone(), Some(Ok(None)));
        let mut message = Vec::new();
        send_entries(&mut message, &sent, &mut sent.keys().chain([&dropped])).unwrap();
        receive_entries(&mut &message[..], &mut copy).unwrap();
        assert!(copy == sent);
    }
}

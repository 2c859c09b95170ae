//! The template engine's side of `protocol`. It answers the template's functions from a copy of the parent's snapshot, and reports each
//! read, because the parent must know on which znodes the result depends.

use std::io;
use std::sync::Arc;

use paddock_znode_cache::snapshot::{Content, Entries, Part};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use super::protocol::{self, EngineLine, NOT_READ, PATH_BYTES_MAX, RoleQuery, ZnodeRead, unknown};

/// The maximum size of a znode that a template may read without `raw=true`.
const DATA_BYTES_MAX: usize = 64 << 10;
/// The punctuation that a child znode's name may contain unless the template passes `raw=true`.
const NAME_PUNCTUATION: &str = "-_.:@=,+%[]";
const UNSENT_BYTES_MAX: usize = 32 << 10;
const NO_RESPONSE: &str = "the template engine got no response from its parent";

/// Lines that need no response are sent in batches.
static UNSENT: Mutex<String> = Mutex::new(String::new());

pub(super) fn send(line: &EngineLine) {
    let mut unsent = UNSENT.lock();
    unsent.push_str(&protocol::line(line));
    if !matches!(line, EngineLine::Read(_)) || unsent.len() > UNSENT_BYTES_MAX {
        let _ = paddock_console::print_bytes(unsent.as_bytes());
        unsent.clear();
    }
}

pub(super) fn receive<T: DeserializeOwned>() -> Option<T> {
    io::stdin().lines().next().and_then(|line| serde_json::from_str(&line.ok()?).ok())
}

pub(super) fn ask(query: RoleQuery) -> Result<Json, String> {
    send(&EngineLine::Role(query));
    receive().unwrap_or_else(|| Err(NO_RESPONSE.to_owned()))
}

/// The engine's copy of the snapshot. The first read of any znode loads it.
#[derive(Default)]
pub(super) struct ZnodeCopy {
    entries: Entries,
    is_loaded: bool,
    /// Whether uncached znodes are only reported, instead of being fetched.
    pub is_discovery: bool,
}

impl ZnodeCopy {
    fn read(&mut self, path: &str, part: Part, is_test: bool) -> Result<Option<Arc<Content>>, String> {
        if path.len() > PATH_BYTES_MAX || !paddock_proto::path::is_valid(path) {
            return Err(unknown(path, "not the path of a znode, such as /shop/limits"));
        }
        let read = ZnodeRead { key: (path.to_owned(), part), is_test };
        let mut entry = self.entries.get(&read.key);
        if entry.is_some() || (self.is_discovery && self.is_loaded) {
            send(&EngineLine::Read(read));
        } else {
            send(&EngineLine::Fetch(read));
            protocol::receive_entries(&mut io::stdin().lock(), &mut self.entries).ok_or(NO_RESPONSE)?;
            self.is_loaded = true;
            entry = self.entries.get(&(path.to_owned(), part));
        }
        entry.ok_or_else(|| unknown(path, NOT_READ))?.clone().map_err(|why| unknown(path, &why))
    }

    fn content(&mut self, path: &str, part: Part) -> Result<Arc<Content>, String> {
        self.read(path, part, false)?.ok_or_else(|| unknown(path, "no such znode"))
    }

    pub(super) fn exists(&mut self, path: &str) -> Result<bool, String> {
        Ok(self.read(path, Part::Data, true)?.is_some())
    }

    pub(super) fn text(&mut self, path: &str, is_raw: bool) -> Result<String, String> {
        let content = self.content(path, Part::Data)?;
        if content.data.len() > DATA_BYTES_MAX && !is_raw {
            return Err(unknown(path, &format!("more than {DATA_BYTES_MAX} bytes; raw=true allows that")));
        }
        let text = std::str::from_utf8(&content.data).map_err(|_| unknown(path, "not UTF-8"))?;
        Ok(if is_raw { text } else { text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) }.to_owned())
    }

    pub(super) fn json(&mut self, path: &str, is_raw: bool) -> Result<Json, String> {
        let parsed = serde_json::from_str(&self.text(path, is_raw)?);
        parsed.map_err(|error| unknown(path, &format!("not JSON ({error}); text() reads plain text")))
    }

    pub(super) fn children(&mut self, path: &str, min: usize, is_raw: bool) -> Result<Json, String> {
        let names = &self.content(path, Part::Names)?.names;
        if names.len() < min {
            return Err(unknown(path, &format!("{} children, fewer than min={min}", names.len())));
        }
        match names.iter().find(|name| !is_raw && !name.chars().all(|c| c.is_alphanumeric() || NAME_PUNCTUATION.contains(c))) {
            Some(name) => Err(unknown(
                &format!("{path}/{name}"),
                &format!("the name has special characters other than {NAME_PUNCTUATION}; raw=true allows that"),
            )),
            None => Ok(Json::from(names.clone())),
        }
    }
}

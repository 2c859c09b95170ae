//! Remembers which role holders a rendered file names, so that a host stops serving while the file is stuck with a former holder.
//!
//! A failed update alone must not stop the host, because one bad value reaches all hosts at once. A pending update or a failed `reload`
//! command must not end the permission either, because that command may itself depend on `paddock agent may-serve`.

use std::path::{Path, PathBuf};

use paddock_console::guarded;

use crate::agent::pending_files::moved_roles;
use crate::agent::{Agent, answers};
use crate::records::json;
use crate::records::view::View;
use crate::system::log::warn;
use crate::template::Holders;

pub(super) struct FileHolders<'a> {
    agent: &'a Agent,
    file: &'a Path,
    /// Where `holders` is saved, because the file outlasts a restart of the agent.
    record: PathBuf,
    pub holders: Holders,
}

impl<'a> FileHolders<'a> {
    pub(crate) fn load(agent: &'a Agent, file: &'a Path) -> Self {
        let record = agent.config.dir.join(format!("render-{:08x}.json", crc32fast::hash(file.as_os_str().as_encoded_bytes())));
        let holders = guarded::read(&record).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        Self { agent, file, record, holders }
    }

    pub(crate) fn installed(&mut self, holders: &Holders) {
        self.publish(&[]);
        if self.holders != *holders {
            self.holders.clone_from(holders);
            if let Err(error) =
                guarded::create_dir_all(&self.agent.config.dir).and_then(|()| guarded::write(&self.record, json::bytes(holders)))
            {
                warn(format_args!("cannot write {}: {error}; make the agent's dir writable", self.record.display()));
            }
        }
    }

    /// Records that the file could not be updated. `view` must have been read before the attempt.
    pub(crate) fn failed(&self, view: &View) {
        self.publish(&moved_roles(&self.holders, view));
    }

    /// Sets the roles for which the file counts as outdated.
    pub(crate) fn publish(&self, roles: &[String]) {
        let old = self.agent.outdated_files.lock().insert(self.file.to_owned(), roles.to_vec());
        if old.unwrap_or_default() != roles {
            answers::save(self.agent);
            self.agent.wake();
        }
    }
}

//! `paddock initialize`: creates a new server's data directories, its `myid` file, and the marker file that allows an empty database.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use super::examine;
use crate::admin::top::printable_json;
use crate::console;
use crate::console::guarded;
use crate::console::identity::{as_user, creator_of};
use crate::storage::directory::{MARKER_NAME, VERSION_DIR, is_in_use};
use crate::storage::inventory::Treatment;
use crate::storage::waiting_note::WaitingNote;
use crate::storage::{FileSystem, LOCK_NAME, RealFileSystem};

/// Creates the data directories of a new server.
///
/// It writes `myid`, and the file `initialize`, with which a server starts from an empty database although db.autocreate=false is set.
///
/// On an empty member that waits for a voter whose port is open, it ends that wait, and deletes nothing. The member may be running.
#[derive(Args, Clone, Debug)]
pub struct Initialize {
    /// The server's zoo.cfg.
    #[arg(value_name = "FILE")]
    config: PathBuf,
    /// Id of this server: the N of its server.N line.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    myid: Option<i64>,
    /// Deletes this server's snapshots, transaction logs, disk store and myid. Data that no other server or backup has is lost.
    #[arg(long)]
    force: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

/// Creates the directories, and prints what was done.
pub fn initialize(arguments: &Initialize) -> ExitCode {
    let Some(storage) = examine(&arguments.config).map(|examined| examined.config.storage) else { return ExitCode::FAILURE };
    // ZooKeeper's script prints its errors to standard output.
    let fail = |said: &str, why: String| match arguments.json {
        true => console::fail(why, ExitCode::FAILURE),
        false => console::finish(format_args!("{said}{why}\n"), ExitCode::FAILURE),
    };
    let succeed = |said: &str| {
        let [data_dir, log_dir] = [&storage.data_dir, &storage.data_log_dir].map(|dir| dir.to_string_lossy());
        let result = json!({"data_dir": data_dir, "data_log_dir": log_dir, "myid": arguments.myid});
        console::finish(if arguments.json { printable_json(&result) } else { said.to_owned() }, ExitCode::SUCCESS)
    };
    if storage.data_dir.as_os_str().is_empty() {
        return fail("", format!("Unable to determine dataDir from {}", arguments.config.display()));
    }
    if !arguments.force && arguments.myid.is_none() && WaitingNote::read(&storage.data_dir).is_some_and(|note| note.is_first_start) {
        return match declare_new(&storage.data_dir) {
            Ok(()) => succeed("This empty member waits for no silent voter. Do the same on a quorum of the members.\n"),
            Err(why) => console::fail(why, ExitCode::FAILURE),
        };
    }
    let mut said = String::new();
    if arguments.force {
        said.push_str("Force enabled, data/txnlog directories will be re-initialized\n");
    }
    if let Err(why) = make_with_store(&storage.data_dir, &storage.data_log_dir, &storage.store_dir(), arguments) {
        return fail(&said, why);
    }
    match arguments.myid {
        Some(id) => said.push_str(&format!("Using myid of {id}\n")),
        None => {
            let file = storage.data_dir.join("myid");
            said.push_str(&format!("No myid provided, be sure to specify it in {} if using non-standalone\n", file.display()));
        }
    }
    succeed(&said)
}

/// Ends the wait of an empty member for running voters. The member may be running, and then reads the marker within a moment.
fn declare_new(data_dir: &Path) -> Result<(), String> {
    let marker = data_dir.join(MARKER_NAME);
    as_user(creator_of(data_dir), || guarded::write(&marker, String::new()))
        .map_err(|error| format!("cannot write {}: {error}", marker.display()))
}

/// Like `make`, but also removes the disk store. Only the store's own files are deleted, because its directory may be a mount point.
fn make_with_store(data_dir: &Path, log_dir: &Path, store_dir: &Path, arguments: &Initialize) -> Result<(), String> {
    let parts = Treatment::InitializeDeletes.entries_in(store_dir);
    let dir = store_dir.display();
    if !parts.is_empty() && !arguments.force && !data_dir.join(VERSION_DIR).exists() {
        return Err(format!("a disk store already exists at {dir}, so this server is not new. Nothing was changed: check dataDir"));
    }
    if !parts.is_empty() && arguments.force && matches!(RealFileSystem.lock(&store_dir.join(LOCK_NAME)), Ok(None)) {
        return Err(format!("{dir} is in use by a running server: stop it first"));
    }
    make(data_dir, log_dir, arguments)?;
    parts.iter().try_for_each(|path| remove(path)).map_err(|error| format!("cannot initialize {dir}: {error}"))
}

fn make(data_dir: &Path, log_dir: &Path, arguments: &Initialize) -> Result<(), String> {
    for (dir, kind) in [(data_dir, "data"), (log_dir, "txnlog")] {
        if dir.join(VERSION_DIR).exists() && !arguments.force {
            return Err(format!(
                "ZooKeeper {kind} directory already exists at {}, so nothing was changed. A server with data needs no initialization. To \
                 let a new server start without data, create the empty file {}",
                dir.display(),
                data_dir.join(MARKER_NAME).display()
            ));
        }
        if is_in_use(&RealFileSystem, dir).map_err(|error| error.to_string())? {
            return Err(format!("{} is in use by a running server: stop it first", dir.display()));
        }
    }
    for dir in [data_dir, log_dir] {
        let failed = |error: io::Error| format!("cannot initialize {}: {error}", dir.display());
        let creator = creator_of(dir);
        if creator.is_none() {
            remove(&dir.join("myid")).and_then(|()| remove(&dir.join(VERSION_DIR))).map_err(failed)?;
        }
        as_user(creator, || guarded::create_private_dir(dir.join(VERSION_DIR))).map_err(failed)?;
    }
    let write = |name: &str, text: String| {
        as_user(creator_of(data_dir), || guarded::write(data_dir.join(name), text)).map_err(|error| format!("cannot write {name}: {error}"))
    };
    if let Some(id) = arguments.myid {
        write("myid", format!("{id}\n"))?;
    }
    write(MARKER_NAME, String::new())
}

/// Removes a file, or a directory and its contents. A missing path is not an error.
fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => guarded::remove_dir_all(path),
        Ok(_) => guarded::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_deleted_only_by_force() {
        let dir = tempfile::tempdir().expect("a directory");
        let (data_dir, log_dir, config) = (dir.path().join("data"), dir.path().join("log"), dir.path().join("zoo.cfg"));
        let make = |myid, force| make(&data_dir, &log_dir, &Initialize { config: config.clone(), myid, force, json: false });
        make(Some(3), false).expect("nothing is there");
        assert_eq!(fs::read_to_string(data_dir.join("myid")).expect("written"), "3\n");
        assert!(data_dir.join("initialize").exists() && log_dir.join("version-2").is_dir());
        fs::write(log_dir.join("version-2/log.1"), "txns").expect("writable");
        assert!(make(None, false).is_err_and(|why| why.starts_with("ZooKeeper data directory already exists at")));
        assert!(log_dir.join("version-2/log.1").exists());
        make(None, true).expect("allowed");
        assert!(!log_dir.join("version-2/log.1").exists() && !data_dir.join("myid").exists());
    }
}

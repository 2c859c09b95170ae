//! Writes the files that a container needs at startup: the configuration, the JAAS file, `java.env` and `myid`.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use paddock_console::{guarded, new_file};
use paddock_sasl::JAAS_KEY;
use rustix::fs::{Access, access};

use crate::container::Container;
use crate::plan::Plan;
use crate::style::Style;
use crate::translation::Translation;
use crate::{Stop, official};

pub(crate) fn is_writable(path: &Path) -> bool {
    access(path, Access::WRITE_OK).is_ok()
}

/// Writes a file atomically, because the next start would keep a partially written file.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<(), Stop> {
    let written = match new_file::write(path, text, mode) {
        // The file is a bind mount, so it can only be overwritten in place.
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
            guarded::open_with(path, OpenOptions::new().write(true).truncate(true)).and_then(|mut file| file.write_all(text.as_bytes()))
        }
        written => written,
    };
    written.map_err(|error| Stop::system(format!("cannot write {}: {error}", path.display())))
}

/// The configuration that a server reads: the existing one, or the file that [`configure`] writes.
pub(crate) fn server_file(container: &Container, plan: &Plan) -> PathBuf {
    let usual = Some(plan.style.file(container)).filter(|file| file.parent().is_some_and(is_writable));
    plan.existing.clone().or(usual).unwrap_or_else(|| volume_dir(container).join("zoo.cfg"))
}

fn volume_dir(container: &Container) -> PathBuf {
    official::directory(container, "ZOO_DATA_DIR").join("conf")
}

/// Writes the configuration unless it exists, and returns its path. Returns `None` if the directory is read-only and the command is not a
/// server.
pub(crate) fn configure(container: &Container, plan: &Plan, is_server: bool) -> Result<Option<PathBuf>, Stop> {
    if plan.style != Style::Official {
        forget_official_file(container);
    }
    let file = plan.style.file(container);
    if plan.existing.is_some() {
        Ok(plan.existing.clone())
    } else if file.parent().is_some_and(is_writable) {
        write_with_logins(&file, &plan.translation)?;
        Ok(Some(file))
    } else if is_server {
        configure_in_volume(container, &plan.translation).map(Some)
    } else {
        Ok(None)
    }
}

/// Removes a generated official-style `zoo.cfg`, which `zkEnv.sh` would prefer. The entry point writes that file if it cannot tell that the
/// command will start another image's script.
fn forget_official_file(container: &Container) {
    let file = Style::Official.file(container);
    if guarded::read_to_string(&file).is_ok_and(|text| text == official::translate(container).text()) {
        let _ = guarded::remove_file(file);
    }
}

/// Writes the JAAS file, `java.env` and the configuration. The configuration is last, because the next start assumes that all files exist
/// if it does.
pub(crate) fn write_with_logins(file: &Path, translation: &Translation) -> Result<(), Stop> {
    write_logins(file, translation)?;
    write(file, &translation.text(), 0o666)
}

/// The flags go into `java.env` beside the configuration, where `docker exec … zkCli.sh` finds them too.
fn write_logins(file: &Path, translation: &Translation) -> Result<(), Stop> {
    let mut flags = translation.flags.clone();
    if let Some(jaas) = &translation.jaas {
        let jaas_file = file.with_file_name("zoo_jaas.conf");
        write(&jaas_file, jaas, 0o400)?;
        flags.push(format!("-D{JAAS_KEY}={}", jaas_file.display()));
    }
    let env_file = file.with_file_name("java.env");
    let earlier = guarded::read_to_string(&env_file).unwrap_or_default();
    let line = format!("export JVMFLAGS=\"$JVMFLAGS \"'{}'\n", flags.join(" ").replace('\'', r"'\''"));
    if flags.is_empty() || earlier.contains(&line) { Ok(()) } else { write(&env_file, &format!("{earlier}\n{line}"), 0o666) }
}

/// Writes the configuration to the data volume, for a read-only root file system. `zkEnv.sh` also looks there. The file outlives the
/// container and reconfigurations rewrite it, so it is replaced only when the variables have changed.
fn configure_in_volume(container: &Container, translation: &Translation) -> Result<PathBuf, Stop> {
    let dir = volume_dir(container);
    guarded::create_dir_all(&dir).map_err(|error| Stop::data(format!("cannot create {}: {error}", dir.display())))?;
    let file = dir.join("zoo.cfg");
    let generated = dir.join("zoo.cfg.generated");
    let text = translation.text();
    write_logins(&file, translation)?;
    if !file.is_file() || !guarded::read_to_string(&generated).is_ok_and(|earlier| earlier == text) {
        write(&file, &text, 0o666)?;
        write(&generated, &text, 0o666)?;
    }
    Ok(file)
}

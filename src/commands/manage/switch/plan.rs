//! Plans the file changes that switch an installation to Paddock or back to ZooKeeper.
//!
//! If both a script and its saved copy exist, the script is considered newer, unless Paddock wrote it or dpkg is diverted to the copy.

use std::io;
use std::path::{Path, PathBuf};

use super::installation::Installation;
use super::scripts::{Paddock, is_ours, without_hook};
use super::step::{FileStep, kept, unfinished};
use super::{at, dpkg, exists, read};

pub(crate) fn to_paddock(installation: &Installation, paddock: &Paddock) -> io::Result<Vec<FileStep>> {
    installation.check_edited_flags()?;
    let mut steps = remove_leftovers(installation);
    for (path, name) in &installation.scripts {
        let stub = paddock.stub(name, installation.layout);
        steps.extend(replace(path, &stub, &format!("it runs Paddock's {name}"), installation.is_of_dpkg)?);
    }
    for (path, text) in &installation.services {
        steps.extend(replace(path, text, "it starts the server by zkServer.sh", false)?);
    }
    if read(&installation.named_confs())?.unwrap_or_default() != installation.named {
        let what = "the directories given with --config-dir".into();
        steps.push(FileStep::Write { path: installation.named_confs(), text: installation.named.clone(), what });
    }
    for path in installation.java_envs() {
        steps.extend(add_hook(path, &paddock.hook())?);
    }
    Ok(steps)
}

/// Undoes the steps of `to_paddock` in reverse order, so that Paddock's service files never call ZooKeeper's scripts.
pub(crate) fn to_java(installation: &Installation) -> io::Result<Vec<FileStep>> {
    let mut steps = remove_leftovers(installation);
    for path in installation.java_envs() {
        steps.extend(remove_hook(path)?);
    }
    steps.extend(Some(installation.named_confs()).filter(|path| exists(path)).map(FileStep::Remove));
    for (path, _) in installation.services.iter().rev() {
        steps.extend(put_back(path, false)?);
    }
    for (path, _) in installation.scripts.iter().rev() {
        let steps_of_script = put_back(path, installation.is_of_dpkg)?;
        // Under dpkg a missing copy means that the package was removed.
        if !installation.is_of_dpkg && matches!(&steps_of_script[..], [FileStep::Remove(removed)] if removed == path) {
            return Err(io::Error::other(format!("{} is gone: install ZooKeeper again, then repeat this command", kept(path).display())));
        }
        steps.extend(steps_of_script);
    }
    Ok(steps)
}

fn remove_leftovers(installation: &Installation) -> Vec<FileStep> {
    let files = installation.scripts.iter().chain(&installation.services).map(|(path, _)| path.clone()).chain(installation.java_envs());
    files
        .chain([installation.named_confs()])
        .map(|path| unfinished(&path))
        .chain(installation.orphaned_copy())
        .filter(|path| exists(path))
        .map(FileStep::Remove)
        .collect()
}

fn replace(path: &Path, text: &str, what: &str, is_of_dpkg: bool) -> io::Result<Vec<FileStep>> {
    let present = read(path)?;
    let is_kept_by_dpkg = is_of_dpkg && exists(&kept(path)) && dpkg::writes(path, &kept(path))?;
    let mut steps = Vec::new();
    if present.as_ref().is_some_and(|present| !is_ours(present)) && !is_kept_by_dpkg {
        steps.push(FileStep::Keep(path.into()));
    }
    if is_of_dpkg && dpkg::writes(path, path)? {
        steps.push(FileStep::Divert(path.into()));
    }
    if present.as_deref() != Some(text.as_bytes()) {
        steps.push(FileStep::Write { path: path.into(), text: text.into(), what: what.into() });
    }
    Ok(steps)
}

fn put_back(path: &Path, is_of_dpkg: bool) -> io::Result<Vec<FileStep>> {
    let is_replaced = read(path)?.is_some_and(|present| is_ours(&present));
    let is_diverted = is_of_dpkg && dpkg::writes(path, &kept(path))?;
    let step = match exists(&kept(path)) {
        true if is_replaced || is_diverted || !exists(path) => Some(FileStep::Restore(path.into())),
        true => Some(FileStep::Remove(kept(path))),
        false => is_replaced.then(|| FileStep::Remove(path.into())),
    };
    Ok(step.into_iter().chain(is_diverted.then(|| FileStep::Undivert(path.into()))).collect())
}

/// Puts the hook at the top of the file, so that no `return` can skip it.
fn add_hook(path: PathBuf, hook: &str) -> io::Result<Vec<FileStep>> {
    let present = read(&path)?;
    let rest = without_hook(present.as_deref().unwrap_or_default()).map_err(at(&path))?;
    let text = [hook.as_bytes(), rest.as_ref().or(present.as_ref()).map_or(&[], Vec::as_slice)].concat();
    let mut steps = Vec::new();
    if present.is_some() && rest.is_none() {
        steps.push(FileStep::Keep(path.clone()));
    }
    if present.as_ref() != Some(&text) {
        steps.push(FileStep::Write { path, text, what: "its first lines hand over from ZooKeeper's scripts to Paddock's".into() });
    }
    Ok(steps)
}

/// Removes the hook, but keeps any edits that the operator has made since the switch.
fn remove_hook(path: PathBuf) -> io::Result<Vec<FileStep>> {
    let old = read(&kept(&path))?;
    let remove_old = old.is_some().then(|| FileStep::Remove(kept(&path)));
    let step = match without_hook(&read(&path)?.unwrap_or_default()).map_err(at(&path))? {
        None => None,
        Some(rest) if old.as_ref() == Some(&rest) => return Ok(vec![FileStep::Restore(path)]),
        Some(rest) if rest.is_empty() => Some(FileStep::Remove(path)),
        Some(text) => Some(FileStep::Write { path, text, what: "without the lines of paddock switch".into() }),
    };
    Ok(step.into_iter().chain(remove_old).collect())
}

//! The wrappers that replace ZooKeeper's scripts. They only call Paddock's scripts, so upgrading Paddock updates all the logic.

use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{env, io};

use super::installation::{DEBIAN_CONF, Layout};

/// The ZooKeeper scripts that are replaced, starting with the server's. `zkEnv.sh` is not replaced, because other scripts source it.
pub(crate) const OF_ZOOKEEPER: [&str; 8] = [
    "zkServer.sh",
    "zkServer-initialize.sh",
    "zkCleanup.sh",
    "zkCli.sh",
    "zkSnapShotToolkit.sh",
    "zkSnapshotComparer.sh",
    "zkSnapshotRecursiveSummaryToolkit.sh",
    "zkTxnLogToolkit.sh",
];
pub(crate) const OF_KAFKA: &str = "zookeeper-server-start.sh";
/// The location of Paddock's scripts relative to the binary's directory: in the tarball, in a Debian package or RPM, and in a git clone.
const SCRIPT_DIRS: [&str; 3] = [".", "../share/paddock/bin", "../../bin"];

/// A line with this prefix marks a file that `paddock switch` wrote. Later releases must recognize it, so it must not change.
const MARK: &str = "# Written by paddock switch.";
const HOOK_BEGIN: &str = "# Begin of the lines of paddock switch.";
const HOOK_END: &str = "# End of the lines of paddock switch.\n";

pub(crate) const DROP_IN: &str = "\
# Written by paddock switch. \"paddock switch --to java\" removes it.
[Service]
ExecStart=
ExecStart=/usr/share/zookeeper/bin/zkServer.sh start-foreground ${ZOOCFG}
";

/// The shell-quoted paths of Paddock's binary and script directory.
pub(crate) struct Paddock {
    program: String,
    scripts: String,
}

impl Paddock {
    /// Locates this binary and its scripts. Every user who can run the scripts in `bin` must also be able to run these.
    pub(crate) fn find(bin: &Path) -> io::Result<Self> {
        let program = env::current_exe()?;
        let mut dirs = SCRIPT_DIRS.iter().filter_map(|dir| program.with_file_name(dir).canonicalize().ok());
        let Some(scripts) = dirs.find(|dir| ["zkEnv.sh", OF_KAFKA].iter().all(|name| dir.join(name).is_file())) else {
            let remedy = "install Paddock from its tarball, its Debian package or its RPM";
            return Err(io::Error::other(format!("{} is installed without its scripts: {remedy}", program.display())));
        };
        if let Some(closed) = closed_part(&program).or(closed_part(&scripts.join(OF_ZOOKEEPER[0]))).filter(|_| closed_part(bin).is_none()) {
            let remedy = "install Paddock where all users can run it, such as /opt";
            return Err(io::Error::other(format!(
                "{} is not accessible to other users, such as the server's user: {remedy}",
                closed.display()
            )));
        }
        // An upgrade may repoint a link such as /opt/paddock and delete its old target, so the wrappers keep the link.
        let leads_to = |path: &Path, target: &Path| {
            path.canonicalize().is_ok_and(|real| real == target) && (closed_part(path).is_none() || closed_part(bin).is_some())
        };
        let linked = invoked_paths().into_iter().filter(|path| leads_to(path, &program)).find_map(|path| {
            let mut dirs = SCRIPT_DIRS.iter().map(|dir| without_dots(&path.with_file_name(dir)));
            Some((dirs.find(|dir| leads_to(dir, &scripts))?, path))
        });
        let (scripts, program) = linked.unwrap_or((scripts, program));
        Self::new(&program, &scripts)
    }

    /// Tells the operator which paths must continue to exist.
    pub(crate) fn dependency(&self) -> String {
        format!("The new scripts need {} and the scripts in {}. If these paths change, run this command again.", self.program, self.scripts)
    }

    pub(crate) fn new(program: &Path, scripts: &Path) -> io::Result<Self> {
        Ok(Self { program: quoted(program)?, scripts: quoted(scripts)? })
    }

    /// Returns a wrapper script that runs Paddock's script `name`.
    pub(crate) fn stub(&self, name: &str, layout: Layout) -> String {
        let Self { program, scripts } = self;
        let conf = if layout == Layout::Debian { format!("export ZOOCFGDIR=\"${{ZOOCFGDIR:-{DEBIAN_CONF}}}\"\n") } else { String::new() };
        format!(
            "#!/bin/sh\n{MARK} \"paddock switch --to java\" puts the old script back.\n\
             PADDOCK_ZOOBINDIR=$(dirname \"$(readlink -f \"$0\")\")\n\
             export PADDOCK_ZOOBINDIR PADDOCK={program}\n{conf}exec {scripts}/{name} \"$@\"\n"
        )
    }

    /// Returns the lines for `java.env` that redirect ZooKeeper's scripts to Paddock's. They do nothing under Paddock's `zkEnv.sh`, which
    /// sets `paddock_file`. They export `ZOOCFGDIR`, because ZooKeeper's `zkEnv.sh` has already consumed `--config`.
    pub(crate) fn hook(&self) -> String {
        let Self { program, scripts } = self;
        let names = OF_ZOOKEEPER.map(|name| format!(":{name}")).join(" | ");
        format!(
            "{HOOK_BEGIN} If an update brings ZooKeeper's scripts back, they hand over to Paddock here.\n\
             case ${{paddock_file:-}}:${{0##*/}} in\n  {names})\n    \
             export PADDOCK_ZOOBINDIR=\"$ZOOBINDIR\" ZOOCFGDIR PADDOCK={program}\n    \
             exec {scripts}/\"${{0##*/}}\" \"$@\"\n    ;;\nesac\n{HOOK_END}"
        )
    }
}

pub(crate) fn is_ours(text: &[u8]) -> bool {
    text.split(|byte| *byte == b'\n').any(|line| line.starts_with(MARK.as_bytes()))
}

/// Returns the text of `java.env` without the hook, or `None` if it has no hook.
pub(crate) fn without_hook(text: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let find = |mark: &str| text.windows(mark.len()).position(|window| window == mark.as_bytes());
    match (find(HOOK_BEGIN), find(HOOK_END)) {
        (None, None) => Ok(None),
        (Some(begin), Some(end)) if begin < end => Ok(Some([&text[..begin], &text[end + HOOK_END.len()..]].concat())),
        _ => Err(io::Error::other("the block added by paddock switch lacks its begin or end marker: delete the rest of the block")),
    }
}

/// Whether the switch created this `java.env`, and nobody has added to it. `bin/zkEnv.sh` has the same test.
pub(crate) fn is_only_hook(text: &[u8]) -> bool {
    without_hook(text).is_ok_and(|rest| rest.is_some_and(|rest| rest.trim_ascii().is_empty()))
}

/// The paths by which this binary may have been invoked, each followed by its link targets. Links to directories are not resolved.
fn invoked_paths() -> Vec<PathBuf> {
    const LINKS_MAX: usize = 40;
    let name = PathBuf::from(env::args_os().next().unwrap_or_default());
    // Unlike the working directory that `which` uses, PWD still contains the links to directories.
    let found = match name.components().count() {
        0 | 1 => which::which_all(&name).into_iter().flatten().collect(),
        _ => vec![PathBuf::from(env::var_os("PWD").unwrap_or_default()).join(&name)],
    };
    let with_targets = |path| std::iter::successors(Some(path), |path: &PathBuf| Some(path.parent()?.join(path.read_link().ok()?)));
    let paths = found.into_iter().filter_map(|path| std::path::absolute(path).ok());
    paths.flat_map(|path| with_targets(path).take(LINKS_MAX)).map(|path| without_dots(&path)).collect()
}

/// Removes `.` and `..` without resolving links, so the result may name another file.
fn without_dots(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(part);
        }
    }
    plain
}

fn quoted(path: &Path) -> io::Result<String> {
    let word = path.to_str().and_then(|text| shlex::try_quote(text).ok());
    word.map(Into::into).ok_or_else(|| io::Error::other(format!("{} is not UTF-8: install Paddock elsewhere", path.display())))
}

/// Returns `path` or its nearest ancestor that other users lack execute permission for.
fn closed_part(path: &Path) -> Option<PathBuf> {
    path.ancestors().find(|part| part.metadata().is_ok_and(|metadata| metadata.mode() & 1 == 0)).map(Path::to_owned)
}

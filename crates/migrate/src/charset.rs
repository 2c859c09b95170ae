//! Reports a JVM whose default character set is not UTF-8. ZooKeeper uses that set for the digests of paths, and for digest passwords.

use super::finding::{Level, Report};
use super::member::Member;
use super::running_jvm::RunningJvm;

const ABOUT: &str = "character set";
pub(crate) const REMEDY: &str = "Add -Dfile.encoding=UTF-8 to ZooKeeper's JVM flags, and restart each server twice, one at a time";
const PASSWORDS: &str = "digest passwords with non-ASCII characters";
/// From this release on, Java's default character set is UTF-8 in every locale (JEP 400).
const JAVA_WITH_UTF8: u32 = 18;

/// What a member's files show about the character set of their newest digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DigestCharset {
    /// All names are ASCII, or the files have no digest.
    Irrelevant,
    /// The digest matches in UTF-8.
    Utf8,
    /// The digest matches in the character set with this name.
    Other(&'static str),
    /// Some names are not ASCII, and the character set is unknown for this reason.
    Undecided(&'static str),
    /// The files cannot be read for this reason.
    Unchecked(String),
}

pub(crate) fn judge_files(found: &DigestCharset, report: &mut Report) {
    let (level, text) = match found {
        DigestCharset::Irrelevant => return,
        DigestCharset::Utf8 => (Level::Good, "ZooKeeper computes the digests of non-ASCII znode names in UTF-8".to_owned()),
        DigestCharset::Other(name) => (
            Level::Stop,
            format!(
                "the data is intact, but ZooKeeper computes the digests of non-ASCII znode names in {name}, so they cannot be compared \
                 with Paddock's. {REMEDY}. That also changes the hashes of {PASSWORDS}: replace such passwords first"
            ),
        ),
        DigestCharset::Undecided(why) => {
            (Level::Caution, format!("some znode names are not ASCII, and {why}. Make sure that ZooKeeper runs with -Dfile.encoding=UTF-8"))
        }
        DigestCharset::Unchecked(why) => {
            (Level::Caution, format!("not checked: {why}. Run the check on the member's host, as the server's user"))
        }
    };
    report.add(level, ABOUT, text);
}

/// Warns about passwords, which are affected even if all names are ASCII. Only the JVM's flags and locale can indicate that.
pub(crate) fn judge_jvm(jvm: &RunningJvm, members: &[Member], report: &mut Report) {
    let version =
        members.iter().filter(|member| member.release().is_some()).find_map(|member| member.environment.as_ref()?.text("java.version"));
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(|name| jvm.variable(name));
    if !seems_utf8(jvm.property("file.encoding"), version, locale) {
        let text = format!(
            "ZooKeeper's JVM does not appear to use UTF-8, as Paddock does. If so, {PASSWORDS} will no longer match ACLs that were set \
             with the auth scheme: replace such passwords first"
        );
        report.add(Level::Caution, ABOUT, text);
    }
}

fn seems_utf8(flag: Option<&str>, java_version: Option<&str>, locale: Option<&str>) -> bool {
    let is_utf8 = |name: &str| name.to_ascii_lowercase().replace('-', "").contains("utf8");
    let major = java_version.and_then(|version| version.split(['.', '-']).next()?.parse::<u32>().ok());
    match flag {
        Some("COMPAT") => locale.is_some_and(is_utf8),
        Some(name) => is_utf8(name),
        None => major >= Some(JAVA_WITH_UTF8) || locale.is_some_and(is_utf8),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_overrides_the_java_release_and_the_locale() {
        assert!(seems_utf8(Some("UTF-8"), Some("1.8.0_412"), None));
        assert!(seems_utf8(None, Some("21.0.1"), None));
        assert!(seems_utf8(None, Some("11.0.2"), Some("en_US.utf8")));
        assert!(!seems_utf8(None, Some("17.0.15"), Some("POSIX")));
        assert!(!seems_utf8(Some("ANSI_X3.4-1968"), Some("21"), Some("C.UTF-8")));
    }

    #[test]
    fn only_a_proven_character_set_stops_the_migration() {
        for (found, is_go) in [(DigestCharset::Other("US-ASCII"), false), (DigestCharset::Undecided("why"), true)] {
            let mut report = Report::default();
            judge_files(&found, &mut report);
            assert!(report.is_go() == is_go && report.to_string().contains("-Dfile.encoding=UTF-8"), "{report}");
            assert!(!report.to_string().contains('\u{2026}'), "{report}");
        }
    }
}

//! Warns that Paddock's `snapshot` and `restore` commands allow more than ZooKeeper before 3.9, and less than later releases.

use paddock_config::HttpSettings;

use super::release::Release;

/// The warning for a migration from `release`, which is `None` if unknown. There is no warning if the settings in `http` already decide
/// about both commands. The warning does not depend on the data, because an application may create the first ACL at any time.
#[must_use]
pub fn admin_commands_warning(release: Option<Release>, http: Option<&HttpSettings>) -> Option<&'static str> {
    if adds_admin_server(release, http) {
        return Some(
            "ZooKeeper 3.10 has no AdminServer by default, but Paddock opens one on loopback. Local users can then download and replace \
             all data, including protected znodes, and only the ACL of / restricts that. Add admin.enableServer=false to zoo.cfg, or \
             admin.enableServer=true to use the web UI and commands such as `paddock transfer-leader`",
        );
    }
    let keys = ["admin.snapshot.enabled", "admin.restore.enabled"];
    let is_decided = http.is_some_and(|http| !http.enabled || keys.iter().all(|key| http.written.properties.contains_key(*key)));
    (!is_decided).then_some(if release.is_some_and(|release| release >= Release(3, 9, 0)) {
        "unlike ZooKeeper, Paddock's AdminServer refuses snapshot downloads and restores from other hosts while / is open and any other \
         znode has an ACL, so a backup job may fail with status 403. Set an ACL on / that names the job's user, or set \
         admin.snapshot.enabled and admin.restore.enabled in zoo.cfg: true allows the command for everyone, as in ZooKeeper, and false \
         disables it"
    } else {
        "unlike ZooKeeper before 3.9, Paddock's AdminServer can download and replace all data, including protected znodes, and only \
         the ACL of / restricts that. Set an ACL on /, or add the lines admin.snapshot.enabled=false and admin.restore.enabled=false \
         to zoo.cfg. With these lines, commands such as `paddock transfer-leader` need a super user. While / is open and any other \
         znode has an ACL, Paddock refuses snapshot downloads from other hosts unless zoo.cfg has admin.snapshot.enabled=true"
    })
}

/// Whether Paddock would open an AdminServer where `release` has none, because ZooKeeper 3.10 needs the value `true`.
fn adds_admin_server(release: Option<Release>, http: Option<&HttpSettings>) -> bool {
    let is_true = |value: &String| value.eq_ignore_ascii_case("true");
    let is_decided = http.is_some_and(|http| !http.enabled || http.written.properties.get("admin.enableServer").is_some_and(is_true));
    release.is_some_and(Release::is_310_or_newer) && !is_decided
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_release_is_warned_about_refused_downloads_until_both_keys_are_set() {
        for release in [None, Some(Release(3, 8, 7)), Some(Release(3, 9, 0))] {
            let mut http = HttpSettings::default();
            for key in ["admin.snapshot.enabled", "admin.restore.enabled"] {
                assert!(admin_commands_warning(release, Some(&http)).is_some_and(|text| text.contains("refuses snapshot downloads")));
                http.written.properties.insert(key.to_owned(), "true".to_owned());
            }
            assert_eq!(admin_commands_warning(release, Some(&http)), None);
        }
    }

    #[test]
    fn an_older_release_gets_the_warning_until_both_keys_are_set() {
        let old = Some(Release(3, 8, 7));
        let mut http = HttpSettings::default();
        for key in ["admin.snapshot.enabled", "admin.restore.enabled"] {
            assert!(admin_commands_warning(old, Some(&http)).is_some_and(|text| text.contains(&format!("{key}=false"))));
            http.written.properties.insert(key.to_owned(), "false".to_owned());
        }
        assert_eq!(admin_commands_warning(old, Some(&http)), None);
        assert_eq!(admin_commands_warning(old, Some(&HttpSettings { enabled: false, ..HttpSettings::default() })), None);
    }

    #[test]
    fn a_migration_from_3_10_names_the_key_of_the_admin_server_until_it_is_true_or_false() {
        for (line, warns) in
            [("", true), ("admin.enableServer=no", true), ("admin.enableServer=TRUE", false), ("admin.enableServer=false", false)]
        {
            let http = crate::fixtures::examined(line).config.http;
            let names_key = |release| admin_commands_warning(Some(release), Some(&http)).is_some_and(|text| text.contains("enableServer"));
            assert_eq!([Release(3, 10, 0), Release(3, 9, 7)].map(names_key), [warns, false], "{line}");
        }
    }
}

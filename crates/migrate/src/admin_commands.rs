//! Warns that Paddock's AdminServer allows more than ZooKeeper before 3.9, and less than later releases.

use paddock_config::HttpSettings;

use super::release::Release;

/// The warnings for a migration from `release`, which is `None` if unknown. Without `http`, the default settings apply. The warnings do not
/// depend on the data, because an application may create the first ACL at any time.
#[must_use]
pub fn admin_commands_warnings(release: Option<Release>, http: Option<&HttpSettings>) -> Vec<String> {
    let default = HttpSettings::default();
    let http = http.unwrap_or(&default);
    new_access(release, http).map(str::to_owned).into_iter().chain(http.administrator_note()).collect()
}

/// Describes the access that Paddock adds to that of `release`, unless the settings already decide about it.
fn new_access(release: Option<Release>, http: &HttpSettings) -> Option<&'static str> {
    if adds_admin_server(release, http) {
        return Some(
            "ZooKeeper 3.10 has no AdminServer by default, but Paddock opens one on loopback. While no ACL protects a znode, local users \
             can then download and replace all data. Add admin.enableServer=false to zoo.cfg, or admin.enableServer=true to use the web UI",
        );
    }
    let is_decided = !http.enabled || (http.follows_zookeeper("snapshot") && http.follows_zookeeper("restore"));
    (!is_decided && release.is_none_or(|release| release < Release(3, 9, 0))).then_some(
        "unlike in ZooKeeper before 3.9, anyone who reaches the AdminServer can download and replace all data while no ACL protects a \
         znode. To prevent that, add the lines admin.snapshot.enabled=false and admin.restore.enabled=false to zoo.cfg. Control commands \
         over HTTP then need an administrator",
    )
}

/// Whether Paddock would open an AdminServer where `release` has none, because ZooKeeper 3.10 needs the value `true`.
fn adds_admin_server(release: Option<Release>, http: &HttpSettings) -> bool {
    let is_true = |value: &String| value.eq_ignore_ascii_case("true");
    let is_decided = !http.enabled || http.written.properties.get("admin.enableServer").is_some_and(is_true);
    release.is_some_and(Release::is_310_or_newer) && !is_decided
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_release_is_warned_about_refused_downloads_until_there_is_an_administrator() {
        let http = crate::fixtures::examined("paddock.admin.identities=sasl:backup").config.http;
        for release in [None, Some(Release(3, 8, 7)), Some(Release(3, 9, 0)), Some(Release(3, 10, 0))] {
            let warns = |http| admin_commands_warnings(release, http).concat().contains("`snapshot`");
            assert_eq!([None, Some(&http)].map(warns), [true, false]);
        }
    }

    #[test]
    fn an_older_release_gets_the_warning_until_both_keys_are_set() {
        let old = Some(Release(3, 8, 7));
        let mut http = HttpSettings::default();
        for key in ["admin.snapshot.enabled", "admin.restore.enabled"] {
            assert!(new_access(old, &http).is_some_and(|text| text.contains(&format!("{key}=false"))));
            http.written.properties.insert(key.to_owned(), "false".to_owned());
        }
        assert_eq!(new_access(old, &http), None);
        assert_eq!(admin_commands_warnings(old, Some(&HttpSettings { enabled: false, ..HttpSettings::default() })), [""; 0]);
    }

    #[test]
    fn a_migration_from_3_10_names_the_key_of_the_admin_server_until_it_is_true_or_false() {
        for (line, warns) in
            [("", true), ("admin.enableServer=no", true), ("admin.enableServer=TRUE", false), ("admin.enableServer=false", false)]
        {
            let http = crate::fixtures::examined(line).config.http;
            let names_key = |release| new_access(Some(release), &http).is_some_and(|text| text.contains("enableServer"));
            assert_eq!([Release(3, 10, 0), Release(3, 9, 7)].map(names_key), [warns, false], "{line}");
        }
    }
}

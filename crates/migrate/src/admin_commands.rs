//! Warns that Paddock's AdminServer gives access to data in ways that ZooKeeper before 3.9 does not.

use paddock_config::HttpSettings;

use super::release::Release;

/// The warning for a migration from `release`, which is `None` if unknown. There is no warning if ZooKeeper has the commands too, or if
/// the settings in `http` already decide about both.
#[must_use]
pub fn admin_commands_warning(release: Option<Release>, http: Option<&HttpSettings>) -> Option<&'static str> {
    let keys = ["admin.snapshot.enabled", "admin.restore.enabled"];
    let is_decided = http.is_some_and(|http| !http.enabled || keys.iter().all(|key| http.written.properties.contains_key(*key)));
    (!is_decided && release.is_none_or(|release| release < Release(3, 9, 0))).then_some(
        "unlike ZooKeeper before 3.9, Paddock's AdminServer can download and replace all data, including protected znodes, and only \
         the ACL of / restricts that. Set an ACL on /, or add the lines admin.snapshot.enabled=false and admin.restore.enabled=false \
         to zoo.cfg. With these lines, commands such as `paddock transfer-leader` need a super user",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_release_gets_the_warning_until_both_keys_are_set() {
        let old = Some(Release(3, 8, 7));
        assert_eq!([None, old, Some(Release(3, 9, 0))].map(|release| admin_commands_warning(release, None).is_some()), [true, true, false]);
        let mut http = HttpSettings::default();
        for key in ["admin.snapshot.enabled", "admin.restore.enabled"] {
            assert!(admin_commands_warning(old, Some(&http)).is_some_and(|text| text.contains(&format!("{key}=false"))));
            http.written.properties.insert(key.to_owned(), "false".to_owned());
        }
        assert_eq!(admin_commands_warning(old, Some(&http)), None);
        assert_eq!(admin_commands_warning(old, Some(&HttpSettings { enabled: false, ..HttpSettings::default() })), None);
    }
}

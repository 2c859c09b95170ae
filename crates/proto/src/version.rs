//! The version line: clients parse it as 3.9.6, and people can see that this is Paddock.

/// The release of ZooKeeper whose behaviour this server has. kazoo takes the leading digits and dots of `envi`'s
/// `zookeeper.version` as the server's version and decides by them what it may send.
const COMPATIBLE_RELEASE: &str = "3.9.6";

/// When this version was released, in the form of ZooKeeper 3.9 (`yyyy-MM-dd HH:mm zone`).
const RELEASE_DATE: &str = "2027-01-08 00:00 UTC";

/// The full version, e.g. `3.9.6-paddock-0.9.0, built on 2027-01-08 00:00 UTC`. Paddock's name and version replace ZooKeeper's commit hash.
/// They may contain only letters, digits, dots and dashes, because go-zookeeper parses them with that pattern.
#[must_use]
pub fn full_version() -> String {
    format!("{COMPATIBLE_RELEASE}-paddock-{}, built on {RELEASE_DATE}", env!("CARGO_PKG_VERSION"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// kazoo matches the version with `([\d\.]*).*`, splits the group at dots, and parses each part as an integer.
    #[test]
    fn kazoo_reads_three_numbers() {
        let version = full_version();
        let digits: String = version.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect();
        let numbers: Vec<u32> = digits.split('.').map(|part| part.parse().expect("kazoo needs a number")).collect();
        assert_eq!(numbers, [3, 9, 6]);
    }

    /// go-zookeeper: `[A-Za-z0-9\.\-]+, built on …`.
    #[test]
    fn the_version_has_only_the_letters_go_zookeeper_knows() {
        let version = full_version();
        let (name, date) = version.split_once(", built on ").expect("the separator is part of the format");
        assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-'), "{name}");
        assert_eq!(date.len(), "2026-09-03 19:29 UTC".len());
        assert!(name.contains("paddock"));
    }
}

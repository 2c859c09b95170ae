//! Detects server lines of which only some have a client address, for the finding and for the warning of `paddock member`.

use crate::config::{Member, Members};

/// Describes the problem, if Curator would take an incomplete connection string from these lines.
///
/// A line with only a TLS address is complete, because its server may have no plaintext port.
pub(crate) fn partial_list(members: &Members) -> Option<String> {
    let ids = |is_wanted: fn(&Member) -> bool| {
        Vec::from_iter(members.servers.iter().filter(|(_, line)| is_wanted(line)).map(|(id, _)| id.to_string())).join(", ")
    };
    let listed = ids(|line| line.client_address.is_some());
    let missing = ids(|line| line.client_address.is_none() && line.secure_client_address.is_none());
    (!listed.is_empty() && !missing.is_empty()).then(|| {
        format!(
            "the server lines have a client address for server {listed}, but not for server {missing}. Curator clients then connect only \
             to server {listed}. Give all lines a client address, with `reconfig -members` or in each zoo.cfg"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mix_of_lines_with_and_without_a_client_address_is_reported() {
        let text = |first: &str, second: &str| partial_list(&Members::of_lines(&[("server.1", first), ("server.2", second)]));
        assert!(text("a:1:2", "b:1:2;3").is_some_and(|text| text.contains("for server 2, but not for server 1")));
        for (first, second) in [("a:1:2", "b:1:2"), ("a:1:2;3", "b:1:2;3"), ("a:1:2;;4", "b:1:2;3")] {
            assert_eq!(text(first, second), None, "{first} {second}");
        }
    }
}

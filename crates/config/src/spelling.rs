//! Suggests the intended configuration key for a misspelt one.

use strsim::levenshtein;

use super::keys::{self, inert, is_known};

/// Longer keys get no suggestion.
const KEY_BYTES_MAX: usize = 64;

/// Returns the known key with the closest spelling, if one is close enough. A client's setting would have no effect either.
pub(super) fn closest(key: &str) -> Option<String> {
    let name = key.strip_prefix("-D").unwrap_or(key);
    let name = name.strip_prefix("zookeeper.").unwrap_or(name);
    if name != key && is_known(name) && !inert::is_of_clients(name) {
        return Some(name.to_owned());
    }
    let name = letters_of(name);
    if name.len() > KEY_BYTES_MAX {
        return None;
    }
    let word = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let number = &name[word.len()..];
    if !number.is_empty() && levenshtein(word, "server") <= 1 {
        return Some(format!("server.{number}"));
    }
    let allowed = (name.len() / 5).min(2);
    let words = keys::names().filter(|known| !inert::is_of_clients(known)).map(|known| (letters_of(&known), known));
    let near = words.filter(|(letters, _)| letters.len().abs_diff(name.len()) <= allowed);
    let distances = near.map(|(letters, known)| (levenshtein(&name, &letters), known));
    distances.min_by_key(|(distance, _)| *distance).filter(|(distance, _)| *distance <= allowed).map(|(_, known)| known)
}

/// Letters and digits alone, in lower case.
fn letters_of(key: &str) -> String {
    key.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closest_key_is_suggested_for_a_misspelt_one() {
        for (key, expected) in [
            ("ClientPort", Some("clientPort")),
            ("datadir", Some("dataDir")),
            ("tick_time", Some("tickTime")),
            ("autopurge.snapRetainCnt", Some("autopurge.snapRetainCount")),
            ("zookeeper.snapCount", Some("snapCount")),
            ("-Dzookeeper.snapCount", Some("snapCount")),
            ("server1", Some("server.1")),
            ("Sever.12", Some("server.12")),
            ("fsync.warningthresholdMs", Some("fsync.warningthresholdms")),
            ("nio.numWorkerThread", Some("nio.numWorkerThreads")),
            ("zookeeper.connect", None),
            ("zookeeper.session.timeout.ms", None),
            ("traceFile", None),
            ("x", None),
            ("", None),
        ] {
            assert_eq!(closest(key).as_deref(), expected, "{key}");
        }
    }
}

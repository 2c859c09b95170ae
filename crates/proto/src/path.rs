//! Syntax of the paths of znodes (docs/protocol/client.md §6.1).

/// Whether a path may name a znode that is created, written or checked (`PathUtils.validatePath`).
#[must_use]
pub fn is_valid(path: &str) -> bool {
    if !path.starts_with('/') {
        return false;
    }
    path.len() == 1 || is_plain(path.as_bytes()) || path[1..].split('/').all(is_valid_name)
}

/// Whether a path that begins with a slash is of the usual form: printable ASCII, and no name that is empty or begins with a dot. Every
/// write checks this, so it takes eight bytes at a time, without branches, which the compiler turns into vector instructions.
fn is_plain(path: &[u8]) -> bool {
    const STEP: usize = 8;
    let is_odd = |before: u8, byte: u8| (byte.wrapping_sub(b' ') > b'~' - b' ') | ((before == b'/') & ((byte == b'/') | (byte == b'.')));
    let has_odd = |part: &[u8]| part.iter().zip(&part[1..]).fold(false, |found, (&before, &byte)| found | is_odd(before, byte));
    if path.ends_with(b"/") {
        return false;
    }
    let Some(last) = path.last_chunk::<{ STEP + 1 }>() else { return !has_odd(path) };
    let mut rest = path;
    while let Some(part) = rest.first_chunk::<{ STEP + 1 }>() {
        if has_odd(part) {
            return false;
        }
        rest = &rest[STEP..];
    }
    !has_odd(last)
}

fn is_valid_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && name.chars().all(is_valid_char)
}

/// No control characters, no private use area, nothing beyond the basic plane.
fn is_valid_char(c: char) -> bool {
    !matches!(u32::from(c), 0..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_paths() {
        for path in ["/", "/a", "/a/b c", "/~", "/a/b/c", "/\u{e4}/b", "/...", "/.x", "/x.", "/\u{d7ff}", "/\u{f900}", "/\u{ffef}"] {
            assert!(is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn the_fast_check_agrees_with_the_rules_at_every_position() {
        for part in ["/", "//", "/./", "/../", "/.", "/..", ".", "\u{1f}", " ", "~", "\u{7f}", "\u{e4}", "\u{9f}"] {
            for (before, behind) in (0..20).flat_map(|before| (0..20).map(move |behind| (before, behind))) {
                let path = format!("/{}{part}{}", "a".repeat(before), "b".repeat(behind));
                assert_eq!(is_valid(&path), path[1..].split('/').all(is_valid_name), "{path:?}");
            }
        }
    }

    #[test]
    fn invalid_paths() {
        for path in
            ["", "a", "//", "///", "/a/", "/a//b", "/a//", "/.", "/..", "/a/./b", "/a/..", "/\u{0}", "/\u{1f}", "/\u{7f}", "/\u{9f}"]
        {
            assert!(!is_valid(path), "{path:?}");
        }
        for path in ["/\u{e000}", "/\u{f8ff}", "/\u{fff0}", "/\u{ffff}", "/\u{1f600}"] {
            assert!(!is_valid(path), "{path:?}");
        }
    }
}

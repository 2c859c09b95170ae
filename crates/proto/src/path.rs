//! Syntax of the paths of znodes (docs/protocol/client.md §6.1).

/// Whether a path may name a znode that is created, written or checked (`PathUtils.validatePath`).
#[must_use]
pub fn is_valid(path: &str) -> bool {
    if !path.starts_with('/') {
        return false;
    }
    path.len() == 1 || is_plain(path.as_bytes()) || path[1..].split('/').all(is_valid_name)
}

/// Whether a path is of the usual form: printable ASCII without a dot, between single slashes. Every create and every write checks this, so
/// it reads each byte once.
fn is_plain(path: &[u8]) -> bool {
    let mut before = 0;
    for &byte in path {
        if !matches!(byte, b' '..=b'~') || byte == b'.' || (byte == b'/' && before == b'/') {
            return false;
        }
        before = byte;
    }
    before != b'/'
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

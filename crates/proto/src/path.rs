//! Syntax of the paths of znodes (docs/protocol/client.md §6.1).

/// The number of bytes that are checked at a time.
const WORD: usize = 8;

/// Whether a path may name a znode that is created, written or checked (`PathUtils.validatePath`).
#[must_use]
pub fn is_valid(path: &str) -> bool {
    if !path.starts_with('/') {
        return false;
    }
    path.len() == 1 || is_plain(path.as_bytes()) || path[1..].split('/').all(is_valid_name)
}

/// Whether a path that begins with a slash is of the usual form: printable ASCII, and no name that is empty or begins with a dot. Every
/// write checks this, so it takes eight bytes at a time.
fn is_plain(path: &[u8]) -> bool {
    let mut rest = path;
    while rest.len() > WORD {
        if rest.first_chunk().is_some_and(is_unusual) {
            return false;
        }
        // Overlap the words by one byte, so that every pair of adjacent bytes falls within one word.
        rest = &rest[WORD - 1..];
    }
    let last = path.last_chunk().copied().unwrap_or_else(|| std::array::from_fn(|at| path.get(at).copied().unwrap_or(b'a')));
    !is_unusual(&last) && !path.ends_with(b"/")
}

/// Whether a byte is not printable ASCII, or a slash is followed by a slash or a dot.
fn is_unusual(bytes: &[u8; WORD]) -> bool {
    let word = u64::from_le_bytes(*bytes);
    let unprintable = (word | word.wrapping_add(each(1)) | word.wrapping_sub(each(b' '))) & each(0x80);
    // A dot differs from a slash in its lowest bit alone.
    unprintable | (slashes(word) << 8 & slashes(word | each(1))) != 0
}

/// The position of the last slash.
#[inline]
#[must_use]
pub fn last_slash(path: &str) -> Option<usize> {
    let mut rest = path.as_bytes();
    while let Some((before, last)) = rest.split_last_chunk() {
        if let Some(bit) = slashes(u64::from_le_bytes(*last)).checked_ilog2() {
            return Some(before.len() + bit as usize / 8);
        }
        rest = before;
    }
    rest.iter().rposition(|&byte| byte == b'/')
}

/// Whether a path is `top` or lies below it. The root may be written as "/" or, as in snapshots, as "".
#[must_use]
pub fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns a mask with the high bit set in each byte that is a slash. The addition cannot carry between bytes.
#[inline]
fn slashes(word: u64) -> u64 {
    let differences = word ^ each(b'/');
    !(((differences & each(0x7f)) + each(0x7f)) | differences) & each(0x80)
}

#[inline]
fn each(byte: u8) -> u64 {
    u64::from_le_bytes([byte; WORD])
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
    fn valid_paths_are_accepted() {
        for path in ["/", "/a", "/a/b c", "/~", "/a/b/c", "/\u{e4}/b", "/...", "/.x", "/x.", "/\u{d7ff}", "/\u{f900}", "/\u{ffef}"] {
            assert!(is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn the_fast_check_agrees_with_the_rules_at_every_position() {
        for part in ["//", "/./", "/../", "/.", "/.."].map(String::from).into_iter().chain(('\0'..='\u{ff}').map(String::from)) {
            for (before, behind) in (0..20).flat_map(|before| (0..20).map(move |behind| (before, behind))) {
                let path = format!("/{}{part}{}", "a".repeat(before), "b".repeat(behind));
                assert_eq!(is_valid(&path), path[1..].split('/').all(is_valid_name), "{path:?}");
                assert_eq!(last_slash(&path[1..]), path[1..].rfind('/'), "{path:?}");
            }
        }
    }

    #[test]
    fn invalid_paths_are_rejected() {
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

//! Rewrites the static configuration file after a reconfiguration, removing the members, which now live in the dynamic file
//! (`QuorumPeerConfig.editStaticConfig`). Comments and line order are preserved. UTF-16 is converted to UTF-8, which every server can read.

use super::members::{Member, Members};
use super::properties;
use super::text::{decode, trim};

/// Rewrites a static file to take its members from `dynamic_file`. Also removes the keys of each client port that the server line `own`
/// specifies.
#[must_use]
pub fn with_dynamic_file(text: &[u8], dynamic_file: &str, own: Option<&Member>) -> Vec<u8> {
    let plain = own.and_then(|own| own.client_address.as_ref()).map(|_| "clientPort");
    let secure = own.and_then(|own| own.secure_client_address.as_ref()).map(|_| "secureClientPort");
    without_members(text, dynamic_file, &plain.into_iter().chain(secure).collect::<Vec<_>>())
}

/// `erased` lists the prefixes of additional keys to remove.
fn without_members(text: &[u8], dynamic_file: &str, erased: &[&str]) -> Vec<u8> {
    let text = &decode(text)[..];
    let mut kept = Vec::with_capacity(text.len());
    // A line that ends with a backslash continues in the next one: both are kept or dropped.
    let mut goes_on = false;
    let mut is_dropped = false;
    for line in lines(text) {
        let content = line.trim_ascii_end();
        let is_comment = !goes_on && matches!(content.trim_ascii_start().first(), Some(b'#' | b'!'));
        if !goes_on {
            is_dropped = !is_comment && key_of(content).is_some_and(|key| is_replaced(&key, erased));
        }
        if !is_dropped {
            kept.extend_from_slice(line);
        }
        let backslashes = content.iter().rev().take_while(|&&byte| byte == b'\\').count();
        goes_on = !is_comment && backslashes % 2 == 1;
    }
    if kept.starts_with(b"\xff\xfe") || kept.starts_with(b"\xfe\xff") {
        // At the start of the file, these bytes would be read as a UTF-16 byte order mark.
        kept.insert(0, b'\n');
    }
    if kept.last().is_some_and(|&last| last != b'\n') {
        kept.push(b'\n');
    }
    if goes_on && !is_dropped {
        // End the last line's continuation, which would otherwise swallow the appended line.
        kept.push(b'\n');
    }
    let path = properties::escape(&dynamic_file.replace('\\', "\\\\"));
    kept.extend_from_slice(format!("dynamicConfigFile={path}\n").as_bytes());
    kept
}

/// Splits `text` into lines, keeping their terminators: `\n`, `\r` or `\r\n`.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r')).map_or(rest.len(), |end| end + 1);
        let end = if rest[..end].ends_with(b"\r") && rest[end..].starts_with(b"\n") { end + 1 } else { end };
        let (line, following) = rest.split_at(end);
        rest = following;
        (!line.is_empty()).then_some(line)
    })
}

fn key_of(line: &[u8]) -> Option<String> {
    let entries = properties::parse(line).ok()?;
    entries.into_iter().next().map(|entry| trim(&entry.key).to_owned())
}

fn is_replaced(key: &str, erased: &[&str]) -> bool {
    Members::owns(key)
        || key.starts_with("dynamicConfigFile")
        || key.starts_with("peerType")
        || erased.iter().any(|start| key.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(text: &str, erases_client_port: bool) -> String {
        let own = erases_client_port.then(|| crate::parse_member("a:1:2;3").expect("a server line"));
        String::from_utf8(with_dynamic_file(text.as_bytes(), "/c/zoo.cfg.dynamic.100000000", own.as_ref())).expect("text")
    }

    #[test]
    fn only_the_membership_lines_are_removed() {
        let text = "# the ensemble\ndataDir=/d\nserver.1=a:1:2\n  server.2 = b:1:2\ngroup.1=1:2\nweight.1=1\npeerType=participant\n\
                    clientPort=2181\ndynamicConfigFile=/old\n#server.3 is gone\ntickTime=2000";
        let expected = "# the ensemble\ndataDir=/d\nclientPort=2181\n#server.3 is gone\ntickTime=2000\ndynamicConfigFile=/c/zoo.cfg.dynamic.100000000\n";
        assert_eq!(rewritten(text, false), expected);
        assert_eq!(rewritten(text, true), expected.replace("clientPort=2181\n", ""));
        assert_eq!(rewritten(expected, false), expected, "once more changes nothing");
    }

    #[test]
    fn port_keys_are_removed_only_if_the_server_line_has_that_port() {
        let plain = "clientPort=3\n";
        let secure = "secureClientPort=4\nsecureClientPortAddress=h\n";
        let both = format!("{plain}{secure}");
        for (line, kept) in [("a:1:2", both.as_str()), ("a:1:2;3", secure), ("a:1:2;;4", plain), ("a:1:2;3;4", "")] {
            let text = with_dynamic_file(both.as_bytes(), "/d", crate::parse_member(line).ok().as_ref());
            assert_eq!(String::from_utf8_lossy(&text), format!("{kept}dynamicConfigFile=/d\n"), "{line}");
        }
    }

    #[test]
    fn a_continued_line_is_kept_or_removed_as_a_whole() {
        let text = "server.1=a:1:\\\n  2\ndataDir=\\\nserver.9\n# no \\\nserver.2=b:1:2\n";
        assert_eq!(rewritten(text, false), "dataDir=\\\nserver.9\n# no \\\ndynamicConfigFile=/c/zoo.cfg.dynamic.100000000\n");
        assert_eq!(rewritten("a=b\\", false), "a=b\\\n\ndynamicConfigFile=/c/zoo.cfg.dynamic.100000000\n");
    }

    #[test]
    fn other_encodings_and_line_endings_are_rewritten() {
        let expected = "dataDir=/d\ndynamicConfigFile=/c/zoo.cfg.dynamic.100000000\n";
        let units: Vec<u8> = "\u{feff}server.1=a:1:2\ndataDir=/d\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(with_dynamic_file(&units, "/c/zoo.cfg.dynamic.100000000", None), expected.as_bytes());
        assert_eq!(rewritten("\u{feff}server.1=a:1:2\r\ndataDir=/d\r\n", false), expected.replacen('\n', "\r\n", 1));
        assert_eq!(rewritten("server.1=a:1:2\rdataDir=/d\rserver.2=b:1:2\r", false), expected.replacen('\n', "\r\n", 1));
    }

    #[test]
    fn the_name_of_the_dynamic_file_is_read_back() {
        let name = "/données \\ д/zoo.cfg.dynamic.1";
        let text = with_dynamic_file(b"", name, None);
        assert_eq!(properties::parse(&text).expect("well formed")[0].value, name);
    }
}

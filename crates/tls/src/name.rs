//! Distinguished names as Java's `X500Principal` writes and reads them. Stored `x509` ACLs are compared with this text.

use crate::asn1::{Element, Reader, SET, from_hex, hex};

const COMMON_NAME: &str = "2.5.4.3";
const EMAIL: &str = "1.2.840.113549.1.9.1";

/// The attribute keywords of RFC 2253, section 2.3. Other attributes, including the e-mail address, are written as an OID and a hex value.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Keywords that Java reads but does not write.
const INPUT_KEYWORDS: [&str; 12] =
    ["S", "T", "IP", "DNQ", "DNQUALIFIER", "SURNAME", "GIVENNAME", "INITIALS", "GENERATION", "EMAIL", "EMAILADDRESS", "SERIALNUMBER"];

#[derive(Clone, Debug)]
pub(crate) struct Name<'a> {
    pub encoded: &'a [u8],
    /// The name in RFC 2253 format.
    pub text: String,
    /// The most specific common name.
    pub common_name: Option<String>,
    pub emails: Vec<&'a [u8]>,
    /// The relative distinguished names, most general first. They are normalized for comparison (RFC 5280, section 7.1), so that string
    /// type, case, repeated spaces and the attribute order within a part are ignored.
    pub parts: Vec<String>,
}

impl<'a> Name<'a> {
    pub(crate) fn parse(element: Element<'a>) -> Option<Self> {
        let mut name = Self { encoded: element.encoded, text: String::new(), common_name: None, emails: Vec::new(), parts: Vec::new() };
        let mut sets = Reader(element.content);
        let mut texts = Vec::new();
        while !sets.is_empty() {
            let mut set = sets.enter(SET)?;
            let mut attributes = Vec::new();
            let mut comparable = Vec::new();
            while !set.is_empty() {
                let (oid, mut rest) = set.identified()?;
                let value = rest.any()?;
                let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
                attributes.push(match (keyword, string(value)) {
                    (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
                    _ => format!("{}=#{}", keyword.unwrap_or(&oid), hex(value.encoded)),
                });
                comparable.push(match string(value) {
                    Some(text) => format!("{oid}={}", escaped(&text.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" "))),
                    None => format!("{oid}=#{}", hex(value.encoded)),
                });
                match oid.as_str() {
                    COMMON_NAME => name.common_name = string(value),
                    EMAIL => name.emails.push(value.content),
                    _ => {}
                }
            }
            texts.push(attributes.join("+"));
            comparable.sort_unstable();
            name.parts.push(comparable.join("+"));
        }
        texts.reverse();
        Some(Self { text: texts.join(","), ..name })
    }
}

/// Decodes a string element. Invalid bytes are not replaced, because two different names could then map to the same identity.
fn string(value: Element<'_>) -> Option<String> {
    let utf8 = str::from_utf8(value.content).ok().map(str::to_owned);
    match (value.tag, value.content.as_chunks()) {
        // UTF8String, PrintableString, IA5String, GeneralString
        (0x0c | 0x13 | 0x16 | 0x1b, _) => utf8,
        // T61String, in practice Latin-1
        (0x14, _) => utf8.or_else(|| Some(value.content.iter().copied().map(char::from).collect())),
        // BMPString
        (0x1e, (pairs, [])) => char::decode_utf16(pairs.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect(),
        _ => None,
    }
}

fn escaped(value: &str) -> String {
    let inner = value.len() - value.trim_start_matches([' ', '\r']).len()..value.trim_end_matches([' ', '\r']).len();
    let mut text = String::new();
    for (at, c) in value.char_indices() {
        match c {
            '\0' => text.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => text.extend(['\\', c]),
            _ => text.push(c),
        }
    }
    text
}

/// Whether `text` is a distinguished name as defined by RFC 1779 or RFC 2253. ZooKeeper requires this format for the id in an `x509` ACL.
pub fn is_distinguished_name(text: &str) -> bool {
    let mut rest = text;
    while let Some(after) = rest.split_once('=').filter(|(keyword, _)| is_keyword(keyword)).and_then(|(_, value)| skip_value(value)) {
        match after.strip_prefix(SEPARATORS) {
            Some(next) => rest = next,
            None => return after.is_empty(),
        }
    }
    text.is_empty()
}

const SEPARATORS: [char; 3] = [',', ';', '+'];

fn is_keyword(text: &str) -> bool {
    let word = text.trim_matches(|c| c <= ' ').to_ascii_uppercase();
    let arcs: Option<Vec<u128>> = word.strip_prefix("OID.").unwrap_or(&word).split('.').map(|arc| arc.parse().ok()).collect();
    KEYWORDS.iter().any(|(_, known)| *known == word)
        || INPUT_KEYWORDS.contains(&word.as_str())
        || (!word.contains('+') && matches!(arcs.as_deref(), Some([0 | 1, 0..40, ..] | [2, _, ..])))
}

/// Skips the attribute value at the start of `text`, and returns the rest. Returns `None` if the value is malformed.
fn skip_value(text: &str) -> Option<&str> {
    let text = text.trim_start_matches([' ', '\n']);
    if let Some(digits) = text.strip_prefix('#') {
        let (digits, rest) = digits.split_at(digits.find(SEPARATORS).unwrap_or(digits.len()));
        let bytes = from_hex(digits)?;
        return (Reader(&bytes).any()?.encoded == bytes).then_some(rest);
    }
    let quoted = text.starts_with('"');
    let mut chars = text.char_indices().skip(quoted.into());
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => match chars.next()?.1 {
                first if first.is_ascii_hexdigit() && chars.next()?.1.is_ascii_hexdigit() => {}
                special if ",=\n+<>#;\\\"".contains(special) || (special == ' ' && !quoted) => {}
                _ => return None,
            },
            '"' if quoted => return Some(text[at + 1..].trim_start_matches([' ', '\n'])),
            _ if quoted => {}
            ',' | ';' | '+' => return Some(&text[at..]),
            '"' | '<' | '>' => return None,
            _ => {}
        }
    }
    (!quoted).then_some("")
}

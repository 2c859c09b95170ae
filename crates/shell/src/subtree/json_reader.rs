//! Reads and validates an export file one znode at a time, so that memory use does not grow with the data.

use std::fmt;
use std::io::Read;
use std::sync::{Arc, LazyLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paddock_proto::path;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::acl_text;
use super::counters::CounterMap;
use super::json_cursor::{JsonCursor, JsonError};
use super::json_writer::VERSION;
use super::record::{ZnodeKind, ZnodeRecord, entry_bytes, open_acl};
use super::walk::SharedAcl;
use crate::encoding;

/// Longest time to live of a znode, in ms.
const TTL_MS_MAX: i64 = 0xff_ffff_ffff;
/// The maximum size of a path or an ACL. With default settings, a server rejects a request that contains a larger one.
const PATH_OR_ACL_BYTES_MAX: usize = 1 << 20;
/// A long error message is shortened to this many bytes from each end, because it may quote a huge string.
const MESSAGE_END_BYTES: usize = 500;
/// Parser messages that do not explain their cause, each with a hint about the usual cause.
const HINTS: [(&str, &str); 4] = [
    ("invalid unicode code point", ": the file is not UTF-8; save it as UTF-8"),
    ("expected value", ": that is not JSON; the file must be as `export` writes it, without comments or other text"),
    ("expected an export", "; the file must be as `export` writes it, without comments or other text"),
    ("EOF while parsing", ": the input is empty or truncated"),
];
const FILE_KEYS: &[&str] = &["version", "source", "znodes", "counters"];
const ZNODE_KEYS: &[&str] = &["path", "data", "base64", "acl", "container", "ttl"];

static OPEN_ACL: LazyLock<SharedAcl> = LazyLock::new(open_acl);

/// Calls `each` for every znode, in file order. An error from `each` stops the read, and is returned with the znode's line number. The
/// parser holds each string in memory, so a znode with more than `text_bytes_max` bytes of text is also an error.
/// Returns the recorded sequence counters.
///
/// # Errors
/// When the file is invalid. The message includes the line and column.
pub(super) fn read(
    input: impl Read,
    text_bytes_max: usize,
    each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>,
) -> Result<CounterMap, String> {
    let text = encoding::utf_8(input).map_err(|error| error.to_string())?;
    let mut json = JsonCursor::new(text, text_bytes_max);
    let why = match read_export(&mut json, each) {
        Ok(counters) => return Ok(counters),
        Err(JsonError::Invalid(why)) => why,
        Err(JsonError::TooLarge { line }) => {
            // The incomplete znode cannot be parsed, but the attempt usually reaches its path.
            let mut path = None;
            drop(serde_json::Deserializer::from_slice(json.rest()).deserialize_map(ZnodeVisitor(&mut path)));
            let znode = path.map_or_else(|| "a znode".to_owned(), |path| format!("znode {path:?}"));
            format!(
                "{znode} is too large: it has more than {text_bytes_max} bytes of text at line {line}. If the servers accept such znodes, \
                 set their jute.maxbuffer in --client-configuration"
            )
        }
    };
    let hint = hint_for(&why);
    Err(shortened(why) + hint)
}

fn hint_for(message: &str) -> &'static str {
    HINTS.iter().find(|(start, _)| message.starts_with(start)).map_or("", |(_, hint)| hint)
}

fn shortened(message: String) -> String {
    if message.len() <= 2 * MESSAGE_END_BYTES {
        return message;
    }
    let head = &message[..message.floor_char_boundary(MESSAGE_END_BYTES)];
    let tail = &message[message.ceil_char_boundary(message.len() - MESSAGE_END_BYTES)..];
    format!("{head}…{tail}")
}

fn read_export<R: Read>(
    json: &mut JsonCursor<R>,
    each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>,
) -> Result<CounterMap, JsonError> {
    let mut keys = Vec::new();
    let mut counters = CounterMap::new();
    json.elements(*b"{}", "an export: an object with the key \"znodes\"", &mut |json| {
        let key = json.key()?;
        match key.as_str() {
            _ if keys.contains(&key) => return Err(json.error(&format!("duplicate field `{key}`"))),
            "version" => {
                let number: u64 = json.value()?;
                if number != VERSION {
                    return Err(json.error(&format!("version {number} of the format is not known; this Paddock reads {VERSION}")));
                }
            }
            "source" => drop(json.value::<String>()?),
            "znodes" => read_znodes(json, each)?,
            "counters" => counters = read_counters(json)?,
            _ => return Err(json.error(&serde_json::Error::unknown_field(&key, FILE_KEYS).to_string())),
        }
        keys.push(key);
        Ok(())
    })?;
    if !keys.iter().any(|key| key == "znodes") {
        return Err(json.error("missing field `znodes`"));
    }
    json.end().map(|()| counters)
}

fn read_znodes<R: Read>(json: &mut JsonCursor<R>, each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>) -> Result<(), JsonError> {
    // Most znodes share an ACL with the znode before them.
    let mut last_acl = open_acl();
    json.elements(*b"[]", "a list of znodes", &mut |json| {
        let ParsedZnode(mut record) = json.value()?;
        json.end_item();
        if record.acl != last_acl {
            last_acl = record.acl;
        }
        record.acl = Arc::clone(&last_acl);
        each(record).map_err(|why| json.error(&why))
    })
}

fn read_counters<R: Read>(json: &mut JsonCursor<R>) -> Result<CounterMap, JsonError> {
    let mut counters = CounterMap::new();
    json.elements(*b"{}", "sequence counters: an object such as {\"/queue\": 50}", &mut |json| {
        let path = checked_path(&json.key()?).map_err(|why| json.error(&why))?;
        if counters.contains_key(&path) {
            return Err(json.error(&format!("the counter of {path:?} is listed twice")));
        }
        counters.insert(path, json.value()?);
        json.end_item();
        Ok(())
    })?;
    Ok(counters)
}

/// Stores the value of `key` in `slot`. Fails if the key is duplicated.
fn set<T, E: Error>(slot: &mut Option<T>, key: &'static str, value: impl FnOnce() -> Result<T, E>) -> Result<(), E> {
    if slot.is_some() {
        return Err(E::duplicate_field(key));
    }
    *slot = Some(value()?);
    Ok(())
}

/// Reads the next value with a visitor that has state.
struct With<V>(V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for With<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<V::Value, D::Error> {
        json.deserialize_any(self.0)
    }
}

struct ParsedZnode(ZnodeRecord);

impl<'de> Deserialize<'de> for ParsedZnode {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(ZnodeVisitor(&mut None)).map(Self)
    }
}

/// Parses one znode. If that fails, it leaves the znode's path, if known, for the error message.
struct ZnodeVisitor<'a>(&'a mut Option<String>);

impl<'de> Visitor<'de> for ZnodeVisitor<'_> {
    type Value = ZnodeRecord;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a znode: an object with the key \"path\"")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ZnodeRecord, A::Error> {
        let mut data = None;
        let mut base64 = None;
        let mut acl = None;
        let mut container = None;
        let mut ttl = None;
        while let Some(key) = map.next_key::<String>()? {
            match key.as_str() {
                "path" => set(self.0, "path", || map.next_value_seed(With(Text(checked_path))))?,
                "data" => set(&mut data, "data", || map.next_value::<Option<String>>())?,
                "base64" => set(&mut base64, "base64", || map.next_value_seed(With(Text(decoded))))?,
                "acl" => set(&mut acl, "acl", || map.next_value_seed(With(AclVisitor)))?,
                "container" => set(&mut container, "container", || map.next_value::<bool>())?,
                "ttl" => set(&mut ttl, "ttl", || map.next_value::<i64>())?,
                other => return Err(A::Error::unknown_field(other, ZNODE_KEYS)),
            }
        }
        let path = self.0.take().ok_or_else(|| A::Error::missing_field("path"))?;
        let bad = |why: &str| Err(A::Error::custom(format!("znode {path:?}: {why}")));
        let data = match (data, base64) {
            (Some(_), Some(_)) => return bad("it has both \"data\" and \"base64\""),
            (data, None) => data.flatten().map(String::into_bytes),
            (None, base64) => base64,
        };
        let kind = match (container.unwrap_or(false), ttl) {
            (true, Some(_)) => return bad("a container cannot have a \"ttl\""),
            (true, None) => ZnodeKind::Container,
            (false, None) => ZnodeKind::Persistent,
            (false, Some(ms @ 1..=TTL_MS_MAX)) => ZnodeKind::Ttl(ms),
            (false, Some(ms)) => return bad(&format!("\"ttl\" is {ms} ms, where 1 to {TTL_MS_MAX} are allowed")),
        };
        Ok(ZnodeRecord { path, data, acl: acl.unwrap_or_else(|| Arc::clone(&OPEN_ACL)), kind })
    }
}

/// Parses a string during deserialization, so that a syntax error in the string gets a line number.
struct Text<T>(fn(&str) -> Result<T, String>);

impl<T> Visitor<'_> for Text<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.0)(text).map_err(E::custom)
    }
}

fn checked_path(text: &str) -> Result<String, String> {
    if text.len() > PATH_OR_ACL_BYTES_MAX {
        return Err(format!("a path has {} bytes, where {PATH_OR_ACL_BYTES_MAX} are allowed", text.len()));
    }
    if path::is_valid(text) {
        return Ok(text.to_owned());
    }
    Err(format!("{text:?} is not the path of a znode: it must begin with a slash and have names between single slashes, as in /a/b"))
}

fn decoded(text: &str) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|error| format!("invalid base64: {error}"))
}

/// Reader of an ACL.
struct AclVisitor;

impl<'de> Visitor<'de> for AclVisitor {
    type Value = SharedAcl;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of ACL entries such as \"world:anyone:cdrwa\"")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<SharedAcl, A::Error> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        while let Some(entry) = list.next_element_seed(With(Text(acl_text::parse)))? {
            bytes += entry_bytes(&entry);
            if bytes > PATH_OR_ACL_BYTES_MAX {
                return Err(A::Error::custom(format!("an ACL has more than {PATH_OR_ACL_BYTES_MAX} bytes")));
            }
            entries.push(entry);
        }
        if entries.is_empty() {
            return Err(A::Error::custom("an ACL must have at least one entry; leave \"acl\" out for world:anyone:cdrwa"));
        }
        Ok(entries.into())
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::super::json_writer::JsonWriter;
    use super::*;

    const TEXT_BYTES_MAX: usize = 2 << 20;

    fn read_all(text: &[u8]) -> Result<Vec<ZnodeRecord>, String> {
        let mut records = Vec::new();
        read(text, TEXT_BYTES_MAX, &mut |record| {
            records.push(record);
            Ok(())
        })?;
        Ok(records)
    }

    fn record(path: &str, data: Option<&[u8]>, acl: &[&str], kind: ZnodeKind) -> ZnodeRecord {
        let acl = if acl.is_empty() { open_acl() } else { acl.iter().map(|text| acl_text::parse(text).expect("an entry")).collect() };
        ZnodeRecord { path: path.to_owned(), data: data.map(<[u8]>::to_vec), acl, kind }
    }

    #[test]
    fn every_znode_survives_a_round_trip() {
        let records = [
            record("/", None, &[], ZnodeKind::Persistent),
            record("/empty", Some(b""), &["world:anyone:r", "digest:bob:hash=:cdrwa"], ZnodeKind::Persistent),
            record("/text", Some("two\r\nlines \"\\\t\u{202e}\u{fc}\u{1f600}".as_bytes()), &[], ZnodeKind::Container),
            record("/text/\u{200b} ", Some(b"\x1b[31m\0"), &["ip:::1/64:cd"], ZnodeKind::Ttl(60_000)),
            record("/bytes", Some(&[0xff, 0, 0x80]), &[], ZnodeKind::Persistent),
        ];
        let mut writer = JsonWriter::new(Vec::new(), "/a\"b").expect("memory takes it");
        for record in &records {
            writer.add(record).expect("memory takes it");
        }
        let counters = CounterMap::from([("/".to_owned(), 7), ("/text/\u{200b} ".to_owned(), 50)]);
        let text = writer.finish(&counters).expect("memory takes it");
        assert_eq!(read(&text[..], TEXT_BYTES_MAX, &mut |_| Ok(())), Ok(counters));
        assert_eq!(read_all(&text).expect("is read"), records);
        let text = String::from_utf8(text).expect("is text");
        assert!(text.chars().all(|c| c == '\n' || !c.is_control()) && !text.contains(['\u{202e}', '\u{200b}']), "{text}");
        assert!(text.contains("\"base64\": \"G1szMW0A\"") && text.lines().count() == records.len() + 5, "{text}");
        let crlf = text.replace('\n', "\r\n");
        assert_eq!(read_all(crlf.as_bytes()).expect("is read"), records);
        let utf_16: Vec<u8> = format!("\u{feff}{crlf}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read_all(&utf_16).expect("is read"), records);
        assert!(read_all(b"{\"znodes\": []}").expect("is read").is_empty());
    }

    #[test]
    fn errors_include_the_line_number() {
        let znode = |line: &str| format!("{{\"version\": 1, \"znodes\": [\n{{\"path\": \"/\"}},\n{line}\n]}}");
        for (text, line, part) in [
            (znode("{\"path\": \"/a\", \"dta\": \"x\"}"), 3, "unknown field `dta`"),
            (znode("{\"path\": \"/a\", \"path\": \"/b\"}"), 3, "duplicate field `path`"),
            (znode("{\"path\": \"/a\", \"data\": 5}"), 3, "invalid type: integer `5`"),
            (znode("{\"path\": \"/a\", \"data\": \"\", \"base64\": \"\"}"), 3, "both \"data\" and \"base64\""),
            (znode("{\"path\": \"/a\", \"base64\": \"?\"}"), 3, "invalid base64"),
            (znode("{\"path\": \"a\"}"), 3, "\"a\" is not the path of a znode"),
            (znode("{\"path\": \"/a/\"}"), 3, "is not the path of a znode"),
            (znode("{\"path\": \"/a\", \"acl\": [\"world:anyone:x\"]}"), 3, "letters of cdrwa"),
            (znode("{\"path\": \"/a\", \"acl\": []}"), 3, "at least one entry"),
            (znode("{\"path\": \"/a\", \"acl\": \"world:anyone:r\"}"), 3, "a list of ACL entries"),
            (znode("{\"path\": \"/a\", \"ttl\": 0}"), 3, "\"ttl\" is 0 ms"),
            (znode("{\"path\": \"/a\", \"ttl\": 5, \"container\": true}"), 3, "a container cannot have a \"ttl\""),
            (znode("{\"data\": \"x\"}"), 3, "missing field `path`"),
            (znode("[]"), 3, "a znode: an object"),
            ("[]".to_owned(), 1, "an export: an object"),
            ("{\"version\": 2, \"znodes\": []}".to_owned(), 1, "version 2 of the format is not known"),
            ("{\"version\": 1}".to_owned(), 1, "missing field `znodes`"),
            ("{\"znodes\": [],\n\"extra\": 1}".to_owned(), 2, "unknown field `extra`"),
            ("{\"znodes\": [], \"counters\": {\n\"/\": -1}}".to_owned(), 2, "invalid value: integer `-1`"),
            ("{\"znodes\": [], \"counters\": {\n\"q\": 1}}".to_owned(), 2, "is not the path of a znode"),
            ("{\"znodes\": [], \"counters\": {\"/\": 1,\n\"/\": 2}}".to_owned(), 2, "is listed twice"),
            ("{\"znodes\": []}\nx".to_owned(), 2, "trailing characters"),
            (znode("{\"path\": \"/a\""), 4, "expected `,` or `}`"),
            (String::new(), 1, "the input is empty"),
            ("// export\n{}".to_owned(), 1, "without comments"),
        ] {
            let why = read_all(text.as_bytes()).expect_err(&text);
            assert!(why.contains(part) && why.contains(&format!(" at line {line} column ")), "{text}: {why}");
        }
        let why = read_all(b"{\"znodes\": [{\"path\": \"/\", \"data\": \"\xfc\"}]}").expect_err("is no UTF-8");
        assert!(why.contains("save it as UTF-8"), "{why}");
    }

    #[test]
    fn the_result_does_not_depend_on_how_the_input_is_split() {
        let good = "{\"znodes\": [{\"path\": \"/\", \"data\": \"ü\\ud83d\\ude00\", \"ttl\": 1234},\n {\"path\": \"/a\", \"data\": null}],\n\
                    \"counters\": {\"/\": 5678}, \"version\": 1}";
        for (text, expected) in [
            (good.to_owned(), Ok(CounterMap::from([("/".to_owned(), 5678)]))),
            (good.replace("null", "nulL"), Err("expected ident at line 2 column 28")),
            (good.replace("}],", "},],"), Err("trailing comma at line 2 column 31")),
            (good.replace("\"counters\":", "\"znodes\":"), Err("duplicate field `znodes` at line 3 column 9")),
        ] {
            for split in 0..text.len() {
                let (head, tail) = text.as_bytes().split_at(split);
                assert_eq!(read(head.chain(tail), TEXT_BYTES_MAX, &mut |_| Ok(())), expected.clone().map_err(str::to_owned), "at {split}");
            }
        }
        for length in 0..good.len() {
            let why = read_all(&good.as_bytes()[..length]).expect_err("is truncated");
            assert!(why.ends_with("the input is empty or truncated"), "at {length}: {why}");
        }
    }

    #[test]
    fn an_endless_text_ends_at_the_limit() {
        for (head, endless, named) in [
            ("{\"znodes\": [\n{\"path\": \"/big\", \"data\": \"", b'x', "znode \"/big\""),
            ("{\"znodes\": [{\"path\": \"/\"},\n{\"base64\": \"", b'A', "a znode"),
            ("{\n\"", b'k', "a znode"),
            ("{\"znodes\": []}\n", b' ', "a znode"),
        ] {
            let why = read(head.as_bytes().chain(io::repeat(endless)), 1_000, &mut |_| Ok(())).expect_err(head);
            assert!(why.starts_with(&format!("{named} is too large: it has more than 1000 bytes")), "{why}");
        }
        let znodes = vec![format!("{{\"path\": \"/\", \"data\": \"{}\"}}", "x".repeat(900)); 1_000].join(",");
        assert_eq!(
            read(format!("{{\"znodes\": [{znodes}]}}").as_bytes(), 1_000, &mut |_| Ok(())).map(drop),
            Ok(()),
            "the limit is for each znode"
        );
    }

    #[test]
    fn huge_parts_are_refused_in_a_short_message() {
        for (znode, part) in [
            (format!("\"path\": \"/{}\"", "p".repeat(1 << 20)), "a path has 1048577 bytes"),
            (format!("\"acl\": [{}]", vec!["\"ip:::1:r\""; 70_000].join(",")), "an ACL has more than 1048576 bytes"),
            (format!("\"{}\": 1", "ü".repeat(10_000)), "unknown field"),
        ] {
            let why = read_all(format!("{{\"znodes\": [{{{znode}}}]}}").as_bytes()).expect_err(part);
            assert!(why.contains(part) && why.contains(" at line 1 ") && why.len() < 1_100, "{why}");
        }
    }

    #[test]
    fn an_error_of_the_caller_gets_the_line_of_the_znode() {
        let text = b"{\"znodes\": [\n{\"path\": \"/\"},\n{\"path\": \"/a\"}\n]}";
        let why = read(&text[..], TEXT_BYTES_MAX, &mut |record| if record.path == "/a" { Err("no".to_owned()) } else { Ok(()) })
            .expect_err("was refused");
        assert!(why.starts_with("no at line 3 "), "{why}");
    }
}

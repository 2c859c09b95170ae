//! JSON forms of data, stats and ACLs. Zxids and session ids are hexadecimal strings, since many readers of JSON round 64-bit numbers.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_console::notation::{acl_entry, parse_perms};
use paddock_http::Response;
use paddock_proto::ids::Zxid;
use paddock_proto::records::data::{Acl, Id, Stat};
use serde::Serialize;
use serde_json::{Value, json};

use crate::Error;
use crate::error::quoted;
use crate::parameters::Parameters;

/// The maximum number of JSON values in a body, because a parsed value can use a hundred times as much memory as its text.
const VALUES_MAX: usize = 50_000;

pub(crate) fn hex(number: i64) -> String {
    format!("{number:#x}")
}

/// Builds a JSON response, and adds `zxid` to both the body and the headers.
pub(crate) fn response(status: u16, mut body: Value, zxid: Zxid) -> Response {
    body["zxid"] = hex(zxid.0).into();
    Response::json(status, &body).with_header("X-Zxid", hex(zxid.0))
}

/// A path, with the znode's stat if it is known. The fields are in alphabetical order, like the keys of a [`Value`].
#[derive(Serialize)]
pub(crate) struct ZnodeJson {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stat: Option<StatJson>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StatJson {
    aversion: i32,
    ctime: i64,
    cversion: i32,
    czxid: String,
    data_length: i32,
    ephemeral_owner: String,
    mtime: i64,
    mzxid: String,
    num_children: i32,
    pzxid: String,
    version: i32,
}

impl ZnodeJson {
    pub(crate) fn new(path: &str, stat: Option<&Stat>) -> Self {
        let stat = stat.map(|stat| StatJson {
            aversion: stat.aversion,
            ctime: stat.ctime,
            cversion: stat.cversion,
            czxid: hex(stat.czxid),
            data_length: stat.data_length,
            ephemeral_owner: hex(stat.ephemeral_owner),
            mtime: stat.mtime,
            mzxid: hex(stat.mzxid),
            num_children: stat.num_children,
            pzxid: hex(stat.pzxid),
            version: stat.version,
        });
        Self { path: path.to_owned(), stat }
    }
}

pub(crate) fn znode(path: &str, stat: &Stat) -> Value {
    json!(ZnodeJson::new(path, Some(stat)))
}

/// Builds the response to a multi. Building a [`Value`] for each result would cost more than the writes.
pub(crate) fn multi_response(results: &[ZnodeJson], zxid: Zxid) -> Response {
    #[derive(Serialize)]
    struct MultiJson<'a> {
        results: &'a [ZnodeJson],
        zxid: &'a str,
    }
    let zxid = hex(zxid.0);
    let mut body = serde_json::to_vec(&MultiJson { results, zxid: &zxid }).expect("all keys are strings");
    body.push(b'\n');
    Response::new(200, "application/json", body).with_header("X-Zxid", zxid)
}

pub(crate) fn acl(entries: &[Acl<'_>]) -> Value {
    entries.iter().map(|entry| acl_entry(entry.perms, entry.id.scheme.as_deref(), entry.id.id.as_deref())).collect()
}

pub(crate) fn parse(body: &[u8]) -> Result<Value, Error> {
    if body.starts_with(b"\xff\xfe") || body.starts_with(b"\xfe\xff") {
        return Err(Error::bad_request("the body is UTF-16; send it as UTF-8"));
    }
    if value_count(body) > VALUES_MAX {
        return Err(Error::new(413, "TOO_LARGE", &format!("the body has more than {VALUES_MAX} JSON values; split the request")));
    }
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body).map_err(|error| Error::bad_request(&format!("the body is not JSON in UTF-8: {error}")))
}

/// Counts the opening brackets and commas outside of strings.
fn value_count(text: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' | b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// The value in `data` or `base64`; `None` is null.
pub(crate) fn parse_data(object: &Parameters) -> Result<Option<Vec<u8>>, Error> {
    match (object.0.get("data"), object.text("base64")?) {
        (Some(Value::Null), None) => Ok(None),
        (Some(_), None) => Ok(object.text("data")?.map(Vec::from)),
        // Ignore newlines, because the `base64` command wraps its output.
        (None, Some(text)) => match STANDARD.decode(text.replace(['\r', '\n'], "")) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) => Err(Error::bad_request(&format!("base64 cannot be decoded: {error}"))),
        },
        _ => Err(Error::bad_request("give the value as either data or base64")),
    }
}

/// Schemes and ids are left to the server to check.
pub(crate) fn parse_acl(list: &Value) -> Result<Vec<Acl<'static>>, Error> {
    let entry = |text: &str| {
        let (scheme, rest) = text.split_once(':')?;
        let (id, letters) = rest.rsplit_once(':')?;
        let perms = letters.parse().ok().or_else(|| parse_perms(letters).ok())?;
        // Query decoding turns `+` into a space. A base64 hash cannot contain spaces, so restore the `+`.
        let id = match id.split_once(':') {
            Some((user, hash)) if scheme == "digest" => format!("{user}:{}", hash.replace(' ', "+")),
            _ => id.to_owned(),
        };
        Some(Acl { perms, id: Id { scheme: Some(scheme.to_owned().into()), id: Some(id.into()) } })
    };
    let no_list = || Error::bad_request(r#"acl must be a list of strings, such as ["world:anyone:r"]"#);
    let checked = |value: &Value| {
        let text = value.as_str().ok_or_else(no_list)?;
        entry(text).ok_or_else(|| Error::bad_request(&format!("ACL entry {} must look like world:anyone:cdrwa", quoted(text))))
    };
    list.as_array().ok_or_else(no_list)?.iter().map(checked).collect()
}

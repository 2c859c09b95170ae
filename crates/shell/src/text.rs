//! Forms of data that several commands print: the stat block of zkCli, and the JSON of stats and ACLs.

use paddock_console::notation::{parse_perms, perms};
use paddock_console::times::Times;
use paddock_proto::records::data::{Acl, Stat};
use serde_json::{Value, json};

use super::failure::Failure;
use super::output::Output;

/// Text mode: prints a stat block (`StatPrinter`).
///
/// # Errors
/// As for `Output::line`.
pub(crate) fn print_stat(stat: &Stat, output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(());
    }
    let times = Times::local();
    output.line(format!(
        "cZxid = 0x{:x}\nctime = {}\nmZxid = 0x{:x}\nmtime = {}\npZxid = 0x{:x}\ncversion = {}\ndataVersion = {}\naclVersion = {}\n\
         ephemeralOwner = 0x{:x}\ndataLength = {}\nnumChildren = {}",
        stat.czxid,
        times.long(stat.ctime),
        stat.mzxid,
        times.long(stat.mtime),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    ))
}

/// A stat as JSON: the names of the stat block, zxids and times as numbers.
#[must_use]
pub(crate) fn stat_json(stat: &Stat) -> Value {
    json!({
        "cZxid": stat.czxid,
        "ctime": stat.ctime,
        "mZxid": stat.mzxid,
        "mtime": stat.mtime,
        "pZxid": stat.pzxid,
        "cversion": stat.cversion,
        "dataVersion": stat.version,
        "aclVersion": stat.aversion,
        "ephemeralOwner": stat.ephemeral_owner,
        "dataLength": stat.data_length,
        "numChildren": stat.num_children,
    })
}

/// Parses an ACL: `scheme:id:perms,…`. The id may contain colons, and an X.509 distinguished name may also contain commas.
///
/// # Errors
/// When an entry is malformed. The message matches zkCli's.
pub fn parse_acl(text: &str) -> Result<Vec<Acl<'static>>, Failure> {
    let mut entries: Vec<String> = Vec::new();
    for piece in text.split(',') {
        let continues_name = piece.split(':').next().is_some_and(|attribute| attribute.contains('='));
        match entries.last_mut().filter(|entry| continues_name && entry.starts_with("x509:")) {
            Some(entry) => entry.extend([",", piece]),
            None => entries.push(piece.to_owned()),
        }
    }
    entries.iter().map(|entry| parse_acl_entry(entry)).collect()
}

fn parse_acl_entry(text: &str) -> Result<Acl<'static>, Failure> {
    let parts = text.split_once(':').and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let Some((scheme, (id, letters))) = parts else {
        return Err(Failure::Message(format!("{text} does not have the form scheme:id:perm")));
    };
    let perms =
        parse_perms(letters).map_err(|letter| Failure::Message(format!("Unknown perm type: {letter}; known are c, d, r, w and a")))?;
    let id = paddock_proto::records::data::Id { scheme: Some(scheme.to_owned().into()), id: Some(id.to_owned().into()) };
    Ok(Acl { perms, id })
}

/// An ACL as JSON: a list of `{"scheme", "id", "perms"}`.
#[must_use]
pub(crate) fn acl_json(acl: &[Acl<'_>]) -> Value {
    acl.iter().map(|entry| json!({ "scheme": entry.id.scheme, "id": entry.id.id, "perms": perms(entry.perms) })).collect()
}

/// Bytes as the table that zkCli prints for `get -x` (Netty's `prettyHexDump`).
#[must_use]
pub(crate) fn hex_dump(bytes: &[u8]) -> String {
    const LINE: &str = "+--------+-------------------------------------------------+----------------+";
    if bytes.is_empty() {
        return String::new();
    }
    let mut text = format!(
        "         +-------------------------------------------------+\n         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |\n{LINE}"
    );
    for (number, row) in bytes.chunks(16).enumerate() {
        let hex: String = row.iter().map(|byte| format!(" {byte:02x}")).collect();
        let letters: String = row.iter().map(|byte| if matches!(byte, 0x20..=0x7e) { char::from(*byte) } else { '.' }).collect();
        text.push_str(&format!("\n|{:08x}|{hex:<48} |{letters:<16}|", number * 16));
    }
    text.push('\n');
    text.push_str(LINE);
    text
}

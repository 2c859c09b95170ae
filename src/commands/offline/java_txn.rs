//! Text of a txn as ZooKeeper's `TxnLogToolkit` prints it, with `toString` of its records.

use std::fmt::Write;

use jute::text::decode_lenient;
use jute::{Decode, Reader};

use crate::proto::op_code::OpCode;
use crate::proto::records::data::Acl;
use crate::proto::records::txn::{MultiTxn, TxnHeader};
use crate::proto::txn::{Body, Txn, TxnError};
use crate::times::Times;

/// Appends the text of a txn, ending in a newline. The text may span several lines.
///
/// # Errors
/// Fails if the payload is not a valid txn.
pub(super) fn append(out: &mut String, payload: &[u8], times: &Times) -> Result<(), TxnError> {
    let mut reader = Reader::new(payload).written_by_server();
    let header = TxnHeader::decode(&mut reader)?;
    let TxnHeader { client_id, cxid, zxid, time, type_ } = header;
    let time = times.short(time);
    let cxid = i64::from(cxid);
    let _ = write!(out, "{time} session 0x{client_id:x} cxid 0x{cxid:x} zxid 0x{zxid:x} {} ", name(type_));
    if type_ == OpCode::MULTI.0 {
        push_multi(out, &MultiTxn::decode(&mut reader)?);
    } else {
        push_body(out, &Txn::decode(payload)?.body);
    }
    if !out.ends_with('\n') {
        out.push('\n');
    }
    Ok(())
}

/// `Request.op2String`.
fn name(kind: i32) -> String {
    match OpCode(kind).name() {
        "unknown" => format!("unknown {kind}"),
        name => name.to_owned(),
    }
}

fn push_multi(out: &mut String, multi: &MultiTxn<'_>) {
    for (index, txn) in multi.txns.iter().flatten().enumerate() {
        let separator = if index == 0 { "" } else { ";" };
        let _ = write!(out, "{separator}{}:{}", name(txn.type_), decode_lenient(txn.data.as_deref().unwrap_or_default()));
    }
}

fn push_body(out: &mut String, body: &Body<'_>) {
    let text = |data: &Option<std::borrow::Cow<'_, [u8]>>| decode_lenient(data.as_deref().unwrap_or_default()).into_owned();
    let path = |path: &Option<std::borrow::Cow<'_, str>>| path.as_deref().unwrap_or("null").to_owned();
    let _ = match body {
        Body::Create(txn) => {
            let acl = list(txn.acl.as_deref());
            let parent = txn.parent_c_version;
            write!(out, "{},{},{acl},{},{parent}", path(&txn.path), text(&txn.data), txn.ephemeral)
        }
        Body::CreateContainer(txn) => {
            write!(out, "{},{},{},{}", path(&txn.path), text(&txn.data), list(txn.acl.as_deref()), txn.parent_c_version)
        }
        Body::CreateTtl(txn) => {
            let acl = list(txn.acl.as_deref());
            let parent = txn.parent_c_version;
            write!(out, "{},{},{acl},{parent},{}", path(&txn.path), text(&txn.data), txn.ttl)
        }
        Body::SetData(txn) => write!(out, "{},{},{}", path(&txn.path), text(&txn.data), txn.version),
        Body::Delete(txn) => writeln!(out, "{}", string(txn.path.as_deref())),
        Body::SetAcl(txn) => {
            let entries: Vec<_> = txn.acl.iter().flatten().map(|acl| format!("s{{{}}}", fields(acl))).collect();
            writeln!(out, "{},v{{{}}},{}", string(txn.path.as_deref()), entries.join(","), txn.version)
        }
        Body::CreateSession(txn) => writeln!(out, "{}", txn.time_out),
        Body::CloseSession(None) => Ok(()),
        Body::CloseSession(Some(txn)) => {
            let paths: Vec<_> = txn.paths2_delete.iter().flatten().map(|path| string(path.as_deref())).collect();
            writeln!(out, "v{{{}}}", paths.join(","))
        }
        Body::Check(txn) => writeln!(out, "{},{}", string(txn.path.as_deref()), txn.version),
        Body::Error(txn) => writeln!(out, "{}", txn.err),
        // `push_multi` prints multis, because it needs the raw bytes of their operations.
        Body::Multi(_) => Ok(()),
    };
}

/// A list of ACLs as `ArrayList.toString` prints it; each entry ends in a line feed.
fn list(acl: Option<&[Acl<'_>]>) -> String {
    let Some(acl) = acl else { return "null".to_owned() };
    let entries: Vec<_> = acl.iter().map(|acl| format!("{}\n", fields(acl))).collect();
    format!("[{}]", entries.join(", "))
}

fn fields(acl: &Acl<'_>) -> String {
    format!("{},s{{{},{}}}", acl.perms, string(acl.id.scheme.as_deref()), string(acl.id.id.as_deref()))
}

/// A string in the text of a record (`ToStringOutputArchive.escapeString`).
fn string(text: Option<&str>) -> String {
    let Some(text) = text else { return String::new() };
    let mut escaped = String::with_capacity(text.len() + 1);
    escaped.push('\'');
    for c in text.chars() {
        match c {
            '\0' | '\n' | '\r' | ',' | '}' | '%' => {
                let _ = write!(escaped, "%{:02X}", u32::from(c));
            }
            c => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_in_names_are_escaped() {
        assert_eq!(string(Some("/a,b}c%d\n'")), "'/a%2Cb%7Dc%25d%0A'");
        assert_eq!(string(None), "");
    }
}

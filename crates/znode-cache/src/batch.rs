//! Reads and watches many znodes in one pipeline, for a snapshot.

use std::iter::once;
use std::sync::Arc;

use foldhash::HashSet;
use jute::{Decode, Encode, Reader};
use paddock_client::frames::{Reply, encode_request};
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::perms::READ;
use paddock_proto::records::client::{GetAclRequest, GetAclResponse, GetChildren2Response, GetDataRequest, GetDataResponse};

use crate::cache::Cache;
use crate::snapshot::{Content, Entry, Key, Part};

/// Reads each key once, and offers the result to every cache.
///
/// # Errors
/// When the connection fails.
pub fn read_for_all(session: &mut Session, caches: &mut [&mut Cache], mut keys: Vec<Key>) -> Result<(), SessionError> {
    keys.sort();
    keys.dedup();
    let with_acl = keys.iter().filter(|key| caches.iter().any(|cache| cache.needs_acl(key))).collect();
    read(session, &keys, &with_acl, &mut |key, entry| {
        caches.iter_mut().for_each(|cache| cache.insert(key, entry, with_acl.contains(key)));
    })
}

/// Reads and watches `keys`, and passes each result to `found`. A znode that is created during the read has no result.
/// The ACL of each key in `with_acl` is read after its content, so that a secret that is protected before it is written never seems public.
fn read(session: &mut Session, keys: &[Key], with_acl: &HashSet<&Key>, found: &mut dyn FnMut(&Key, &Entry)) -> Result<(), SessionError> {
    let operation = |part| if part == Part::Data { OpCode::GET_DATA } else { OpCode::GET_CHILDREN2 };
    let operations = |key: &Key| once(operation(key.1)).chain(with_acl.contains(key).then_some(OpCode::GET_ACL));
    let requests: Vec<_> = keys.iter().flat_map(|key| operations(key).map(move |operation| (key, operation))).collect();
    let mut missing = Vec::new();
    let mut entry = Ok(None);
    request(session, &requests, |key, operation, reply| {
        if operation != OpCode::GET_ACL {
            entry = decode(key.1, reply);
        } else if let Ok(Some(content)) = &mut entry {
            Arc::get_mut(content).expect("not shared yet").is_public = is_public(reply);
        }
        if operation == OpCode::GET_ACL || !with_acl.contains(key) {
            match &entry {
                Ok(None) => missing.push((key, OpCode::EXISTS)),
                entry => found(key, entry),
            }
        }
    })?;
    // Reading a missing znode sets no watch, so set one with `exists`.
    request(session, &missing, |key, _, reply| {
        if reply.err != ErrorCode::OK {
            found(key, &decode(key.1, reply));
        }
    })
}

fn request<'a>(
    session: &mut Session,
    requests: &[(&'a Key, OpCode)],
    mut answered: impl FnMut(&'a Key, OpCode, &Reply<'_>),
) -> Result<(), SessionError> {
    let full: Vec<String> = requests.iter().map(|((path, _), _)| session.full_path(path)).collect();
    let encode = |number: u64, out: &mut Vec<u8>, xid| {
        let path = Some(full[number as usize].as_str().into());
        match requests[number as usize].1 {
            OpCode::GET_ACL => encode_request(out, xid, OpCode::GET_ACL, |out| GetAclRequest { path }.encode(out)),
            // `getChildren2` and `exists` have the same request fields as `getData`.
            operation => encode_request(out, xid, operation, |out| GetDataRequest { path, watch: true }.encode(out)),
        }
    };
    session
        .pipeline(requests.len() as u64, encode, |number, reply| answered(requests[number as usize].0, requests[number as usize].1, reply))
}

fn is_public(reply: &Reply<'_>) -> bool {
    let acl = GetAclResponse::decode(&mut Reader::new(reply.body)).ok().and_then(|response| response.acl).unwrap_or_default();
    reply.err == ErrorCode::OK && acl.iter().any(|entry| entry.id.scheme.as_deref() == Some("world") && entry.perms & READ != 0)
}

fn decode(part: Part, reply: &Reply<'_>) -> Entry {
    let reader = &mut Reader::new(reply.body);
    let content = match (reply.err, part) {
        (ErrorCode::OK, Part::Data) => {
            let response = GetDataResponse::decode(reader).map_err(|error| error.to_string())?;
            Content { data: response.data.unwrap_or_default().into_owned(), names: Vec::new(), zxid: response.stat.mzxid, is_public: false }
        }
        (ErrorCode::OK, Part::Names) => {
            let response = GetChildren2Response::decode(reader).map_err(|error| error.to_string())?;
            let mut names: Vec<String> = response.children.into_iter().flatten().flatten().map(String::from).collect();
            if names.iter().any(|name| matches!(name.as_str(), "" | "." | "..") || name.contains(|c: char| c == '/' || c.is_control())) {
                return Err("the server returned a child with an invalid znode name".to_owned());
            }
            names.sort();
            Content { data: Vec::new(), names, zxid: response.stat.pzxid, is_public: false }
        }
        (ErrorCode::NO_NODE, _) => return Ok(None),
        (ErrorCode::NO_AUTH, _) => return Err("no permission to read it; give credentials, or change its ACL".to_owned()),
        (code, _) => return Err(code.to_string()),
    };
    Ok(Some(Arc::new(content)))
}

//! Reads and watches many znodes in one pipeline, for a snapshot.

use std::sync::Arc;

use jute::{Decode, Encode, Reader};
use paddock_client::frames::{Reply, encode_request};
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{GetChildren2Response, GetDataRequest, GetDataResponse};

use crate::records::snapshot::{Content, Entry, Key, Part};

/// Reads and watches `keys`, and passes each result to `found`. A znode that is created during the read has no result.
pub(super) fn read(session: &mut Session, keys: &[Key], found: &mut dyn FnMut(&Key, &Entry)) -> Result<(), SessionError> {
    let mut missing = Vec::new();
    let operation = |part| if part == Part::Data { OpCode::GET_DATA } else { OpCode::GET_CHILDREN2 };
    request(session, keys, operation, |key, reply| match decode(key.1, reply) {
        Ok(None) => missing.push(key.clone()),
        entry => found(key, &entry),
    })?;
    // Reading a missing znode sets no watch, so set one with `exists`.
    let answered = |key: &Key, reply: &Reply<'_>| {
        if reply.err != ErrorCode::OK {
            found(key, &decode(key.1, reply));
        }
    };
    request(session, &missing, |_| OpCode::EXISTS, answered)
}

fn request(
    session: &mut Session,
    keys: &[Key],
    operation: fn(Part) -> OpCode,
    mut answered: impl FnMut(&Key, &Reply<'_>),
) -> Result<(), SessionError> {
    let full: Vec<String> = keys.iter().map(|(path, _)| session.full_path(path)).collect();
    let encode = |number: u64, out: &mut Vec<u8>, xid| {
        // `getChildren2` and `exists` have the same request fields as `getData`.
        let request = GetDataRequest { path: Some(full[number as usize].as_str().into()), watch: true };
        encode_request(out, xid, operation(keys[number as usize].1), |out| request.encode(out));
    };
    session.pipeline(keys.len() as u64, encode, |number, reply| answered(&keys[number as usize], reply))
}

fn decode(part: Part, reply: &Reply<'_>) -> Entry {
    let reader = &mut Reader::new(reply.body);
    let content = match (reply.err, part) {
        (ErrorCode::OK, Part::Data) => {
            let response = GetDataResponse::decode(reader).map_err(|error| error.to_string())?;
            Content { data: response.data.unwrap_or_default().into_owned(), names: Vec::new(), zxid: response.stat.mzxid }
        }
        (ErrorCode::OK, Part::Names) => {
            let response = GetChildren2Response::decode(reader).map_err(|error| error.to_string())?;
            let mut names: Vec<String> = response.children.into_iter().flatten().flatten().map(String::from).collect();
            if names.iter().any(|name| matches!(name.as_str(), "" | "." | "..") || name.contains(|c: char| c == '/' || c.is_control())) {
                return Err("the server returned a child with an invalid znode name".to_owned());
            }
            names.sort();
            Content { data: Vec::new(), names, zxid: response.stat.pzxid }
        }
        (ErrorCode::NO_NODE, _) => return Ok(None),
        (ErrorCode::NO_AUTH, _) => return Err("no permission to read it; give credentials, or change its ACL".to_owned()),
        (code, _) => return Err(code.to_string()),
    };
    Ok(Some(Arc::new(content)))
}

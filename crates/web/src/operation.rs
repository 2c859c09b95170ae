//! Writes as requests of the client protocol, alone or in a multi, and their results as JSON.

use jute::{Decode, Encode, Reader};
use paddock_client::multi::Multi;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{Create2Response, CreateRequest, DeleteRequest, MultiHeader, SetDataRequest};
use paddock_proto::records::data::Stat;
use paddock_proto::{create_mode, open_acl};
use serde_json::{Value, json};

use crate::error::quoted;
use crate::json::ZnodeJson;
use crate::parameters::Parameters;
use crate::session::Session;
use crate::{Error, json};

/// The maximum TTL, which is stored in 40 bits of a znode's `ephemeralOwner`.
const TTL_MS_MAX: i64 = (1 << 40) - 1;

pub(crate) struct Operation {
    op: OpCode,
    path: String,
    body: Vec<u8>,
    czxid: Option<i64>,
}

pub(crate) fn check_path(path: &str) -> Result<(), Error> {
    if paddock_proto::path::is_valid(path) {
        return Ok(());
    }
    let rule = "a path must begin with a slash, and must not have a trailing slash, empty name, . or .., control character or emoji";
    Err(Error::bad_request(&format!("{} is not the path of a znode: {rule}", quoted(path))))
}

/// Fails unless each path still has the znode that was created at its `czxid`. A version cannot tell, because it restarts at 0 when a znode
/// is recreated. ZooKeeper's txns have no such condition, so the write must follow at once. An error has the index of its item.
pub(crate) async fn check_czxids(session: &mut Session, expected: &[(&str, Option<i64>)]) -> Result<(), (usize, Error)> {
    let Some(first) = expected.iter().position(|(_, czxid)| czxid.is_some()) else { return Ok(()) };
    // The leader applies the write, and this server may still have the deleted znode.
    session.sync(expected[first].0).await.map_err(|error| (first, error))?;
    for (index, &(path, czxid)) in expected.iter().enumerate() {
        let Some(czxid) = czxid else { continue };
        let (_, stat) = session.acl(path).await.map_err(|error| (index, error))?;
        if stat.czxid != czxid {
            let message = format!("{}: the znode's czxid does not match, so it was deleted and created again; read it again", quoted(path));
            return Err((index, Error::new(409, ErrorCode::BAD_VERSION.name(), &message)));
        }
    }
    Ok(())
}

impl Operation {
    /// Takes `sequential`, `container`, `ttl` and `acl` from the parameters.
    pub(crate) fn create(path: &str, data: Option<&[u8]>, parameters: &Parameters) -> Result<Self, Error> {
        let is_sequential = parameters.flag("sequential")?;
        let ttl_ms = parameters.number("ttl", 1..=TTL_MS_MAX)?;
        check_path(&[path, if is_sequential { "0" } else { "" }].concat())?;
        let (op, flags) = match (parameters.flag("container")?, is_sequential, ttl_ms) {
            (false, false, None) => (OpCode::CREATE2, create_mode::PERSISTENT),
            (false, true, None) => (OpCode::CREATE2, create_mode::PERSISTENT_SEQUENTIAL),
            (true, false, None) => (OpCode::CREATE_CONTAINER, create_mode::CONTAINER),
            (false, false, Some(_)) => (OpCode::CREATE_TTL, create_mode::PERSISTENT_WITH_TTL),
            (false, true, Some(_)) => (OpCode::CREATE_TTL, create_mode::PERSISTENT_SEQUENTIAL_WITH_TTL),
            (true, ..) => return Err(Error::bad_request("a container cannot be sequential or have a ttl")),
        };
        let acl = parameters.0.get("acl").map_or_else(|| Ok(vec![open_acl::entry()]), json::parse_acl)?;
        let mut body = CreateRequest { path: Some(path.into()), data: data.map(Into::into), acl: Some(acl), flags }.to_vec();
        if let Some(ttl_ms) = ttl_ms {
            ttl_ms.encode(&mut body);
        }
        Ok(Self { op, path: path.to_owned(), body, czxid: None })
    }

    pub(crate) fn set(path: &str, data: Option<&[u8]>, version: i32) -> Result<Self, Error> {
        check_path(path)?;
        let body = SetDataRequest { path: Some(path.into()), data: data.map(Into::into), version }.to_vec();
        Ok(Self { op: OpCode::SET_DATA, path: path.to_owned(), body, czxid: None })
    }

    pub(crate) fn delete(path: &str, version: i32) -> Result<Self, Error> {
        check_path(path)?;
        Ok(Self {
            op: OpCode::DELETE,
            path: path.to_owned(),
            body: DeleteRequest { path: Some(path.into()), version }.to_vec(),
            czxid: None,
        })
    }

    fn of_json(value: Value) -> Result<Self, Error> {
        let object = Parameters::of_json(value)?;
        let path = object.text("path")?.ok_or_else(|| Error::bad_request("path is missing"))?;
        match object.text("op")? {
            Some("create") => {
                object.only(&["op", "path", "data", "base64", "acl", "sequential", "container", "ttl"])?;
                let has_value = object.0.contains_key("data") || object.0.contains_key("base64");
                let data = if has_value { json::parse_data(&object)? } else { Some(Vec::new()) };
                Self::create(path, data.as_deref(), &object)
            }
            Some("set") => {
                object.only(&["op", "path", "data", "base64", "version", "czxid"])?;
                Ok(Self { czxid: object.czxid()?, ..Self::set(path, json::parse_data(&object)?.as_deref(), object.version()?)? })
            }
            Some(name @ ("delete" | "check")) => {
                object.only(&["op", "path", "version", "czxid"])?;
                // Check and delete requests have the same encoding.
                let op = if name == "check" { OpCode::CHECK } else { OpCode::DELETE };
                Ok(Self { op, czxid: object.czxid()?, ..Self::delete(path, object.version()?)? })
            }
            _ => Err(Error::bad_request("op must be create, set, delete or check")),
        }
    }

    /// The operations in the body of a multi.
    pub(crate) fn parse_list(body: &[u8]) -> Result<Vec<Self>, Error> {
        let Value::Array(list) = json::parse(body)? else {
            return Err(Error::bad_request(r#"the body must be a list of operations, such as [{"op": "delete", "path": "/a"}]"#));
        };
        list.into_iter().enumerate().map(|(index, value)| Self::of_json(value).map_err(|error| at(index, error))).collect()
    }

    pub(crate) async fn execute(&self, session: &mut Session) -> Result<Value, Error> {
        let reply = session.call(self.op, &self.path, &self.body).await?;
        Ok(json!(self.result(self.op, &mut Reader::new(&reply))?))
    }

    fn result(&self, op: OpCode, reader: &mut Reader<'_>) -> Result<ZnodeJson, Error> {
        Ok(match op {
            OpCode::CREATE => ZnodeJson::new(&reader.read_ustring()?.unwrap_or_default(), None),
            _ if op.is_create() => {
                let created = Create2Response::decode(reader)?;
                ZnodeJson::new(&created.path.unwrap_or_default(), Some(&created.stat))
            }
            OpCode::SET_DATA => ZnodeJson::new(&self.path, Some(&Stat::decode(reader)?)),
            OpCode::DELETE | OpCode::CHECK => ZnodeJson::new(&self.path, None),
            _ => {
                let message = format!("the server's reply has a result of the unexpected type {op}");
                return Err(Error::new(500, ErrorCode::MARSHALLING_ERROR.name(), &message));
            }
        })
    }
}

fn at(index: usize, mut error: Error) -> Error {
    error.index = Some(index);
    error
}

/// Executes all operations or none.
pub(crate) async fn multi(session: &mut Session, operations: &[Operation]) -> Result<Vec<ZnodeJson>, Error> {
    let expected = Vec::from_iter(operations.iter().map(|operation| (operation.path.as_str(), operation.czxid)));
    check_czxids(session, &expected).await.map_err(|(index, error)| at(index, error))?;
    let mut body = Vec::new();
    Multi::encode(&mut body, |multi| {
        for operation in operations {
            multi.part(operation.op, |out| out.extend_from_slice(&operation.body));
        }
    });
    let reply = session.call(OpCode::MULTI, operations.first().map_or("/", |first| &first.path), &body).await?;
    let mut reader = Reader::new(&reply);
    let mut results = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        match OpCode(MultiHeader::decode(&mut reader)?.type_) {
            // The operations before the one that failed have the code 0.
            OpCode::ERROR => match ErrorCode(reader.read_int()?) {
                ErrorCode::OK => {}
                code => return Err(at(index, Error::refused(code, &operation.path))),
            },
            op => results.push(operation.result(op, &mut reader)?),
        }
    }
    Ok(results)
}

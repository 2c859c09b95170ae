//! Requests that change znodes: PUT, POST and DELETE.

use jute::{Decode, Encode, Reader};
use paddock_http::Response;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::SetAclRequest;
use paddock_proto::records::data::Stat;
use serde_json::{Value, json};

use crate::api::Call;
use crate::error::quoted;
use crate::operation::{self, Operation, check_path};
use crate::parameters::Parameters;
use crate::{Error, Selection, json};

/// The maximum number of descendants that one recursive delete removes.
const SUBTREE_ZNODES_MAX: usize = 10_000;
/// The maximum number of parents that one request creates, because each needs its own txn.
const PARENTS_MAX: usize = 100;

/// Status and body of the response.
type Written = Result<(u16, Value), Error>;

impl Call<'_> {
    /// Returns the raw body or, with the `json` parameter, the value from an object in the format that GET returns.
    fn value(&self, body: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        if !self.parameters.flag("json")? {
            return Ok(Some(body.to_vec()));
        }
        let object = Parameters::of_json(json::parse(body)?)?;
        object.only(&["data", "base64", "path", "stat", "zxid"])?;
        json::parse_data(&object)
    }

    async fn is_missing(&mut self, path: &str) -> Result<bool, Error> {
        match self.session.stat(path).await {
            Err(error) if error.is(ErrorCode::NO_NODE) => Ok(true),
            // An ACL may allow writing but not reading.
            Err(error) if !error.is(ErrorCode::NO_AUTH) => Err(error),
            _ => Ok(false),
        }
    }

    async fn check_czxid(&mut self) -> Result<(), Error> {
        operation::check_czxids(self.session, &[(self.path, self.parameters.czxid()?)]).await.map_err(|(_, error)| error)
    }

    /// Sets the value. Without a version and a czxid, a missing znode is created.
    pub(crate) async fn put(&mut self, body: &[u8]) -> Written {
        self.parameters.only(&["version", "czxid", "parents", "json"])?;
        let data = self.value(body)?;
        let set = Operation::set(self.path, data.as_deref(), self.parameters.version()?)?;
        let may_create = !self.parameters.0.contains_key("version") && !self.parameters.0.contains_key("czxid");
        self.check_czxid().await?;
        // Check for existence first, because a failed set would cost a txn and appear as a failure in the audit log.
        if !(may_create && self.is_missing(self.path).await?) {
            match set.execute(self.session).await {
                Err(error) if error.is(ErrorCode::NO_NODE) && may_create => {}
                result => return Ok((200, result?)),
            }
        }
        match self.create(data.as_deref()).await {
            // Another client has created the znode concurrently.
            Err(error) if error.is(ErrorCode::NODE_EXISTS) => Ok((200, set.execute(self.session).await?)),
            result => result,
        }
    }

    pub(crate) async fn post(&mut self, body: &[u8]) -> Written {
        self.parameters.only(&["sequential", "container", "ttl", "acl", "parents", "json"])?;
        let data = self.value(body)?;
        self.create(data.as_deref()).await
    }

    async fn create(&mut self, data: Option<&[u8]>) -> Written {
        let create = Operation::create(self.path, data, self.parameters)?;
        let with_parents = self.parameters.flag("parents")?;
        if with_parents {
            self.create_parents().await?;
        }
        Ok((201, create.execute(self.session).await?))
    }

    /// Creates the missing parents with the new znode's ACL, because an open parent would let anyone replace the znode.
    async fn create_parents(&mut self) -> Result<(), Error> {
        let ends: Vec<usize> = self.path.match_indices('/').skip(1).map(|(end, _)| end).collect();
        if ends.len() > PARENTS_MAX {
            return Err(Error::bad_request(&format!("the path has {} parents; at most {PARENTS_MAX} are created", ends.len())));
        }
        let acl = Parameters(self.parameters.0.clone().into_iter().filter(|(name, _)| name == "acl").collect());
        for end in ends {
            let parent = &self.path[..end];
            if self.is_missing(parent).await? {
                match Operation::create(parent, Some(&[]), &acl)?.execute(self.session).await {
                    Err(error) if !error.is(ErrorCode::NODE_EXISTS) => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn delete(&mut self) -> Written {
        self.parameters.only(&["version", "czxid", "recursive", "maxChildren"])?;
        let children_max = self.parameters.number("maxChildren", 0..=i32::MAX.into())?;
        let delete = Operation::delete(self.path, self.parameters.version()?)?;
        // The server refuses to delete the root.
        if !self.parameters.flag("recursive")? || self.path == "/" {
            self.check_czxid().await?;
            return Ok((200, delete.execute(self.session).await?));
        }
        let below = self.descendants().await?;
        self.check_czxid().await?;
        // A child that is created after the listing makes the multi fail.
        let children = below.iter().filter(|path| path.rfind('/') == Some(self.path.len())).count();
        if let Some(expected) = children_max.filter(|&expected| children as i64 > expected) {
            let message =
                format!("{}: the znode has {children} children, but maxChildren is {expected}; list them again", quoted(self.path));
            return Err(Error::new(409, ErrorCode::NOT_EMPTY.name(), &message));
        }
        let all = below.iter().rev().map(|path| Operation::delete(path, -1)).chain([Ok(delete)]).collect::<Result<Vec<_>, _>>()?;
        operation::multi(self.session, &all).await?;
        Ok((200, json!({"path": self.path, "deleted": all.len()})))
    }

    /// Lists the paths of all descendants, with parents before their children.
    async fn descendants(&mut self) -> Result<Vec<String>, Error> {
        self.session.stat(self.path).await?;
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut parents = vec![self.path.to_owned()];
        while let Some(parent) = parents.pop() {
            let children = self.caller.children(&parent, Selection::new("", "", SUBTREE_ZNODES_MAX - found.len())).await?;
            bytes += children.rows().map(|(name, _)| parent.len() + 1 + name.len()).sum::<usize>();
            if children.has_more() || bytes > self.caller.frame_bytes_max() {
                let limit = format!("{SUBTREE_ZNODES_MAX} znodes, with paths that fit into jute.maxbuffer");
                let message = format!("{}: one request deletes at most {limit}; use `paddock cli deleteall`", quoted(self.path));
                return Err(Error::new(413, "TOO_LARGE", &message));
            }
            for (name, child_count) in children.rows() {
                let path = format!("{parent}/{name}");
                parents.extend((child_count > Some(0)).then(|| path.clone()));
                found.push(path);
            }
        }
        Ok(found)
    }

    pub(crate) async fn put_acl(&mut self, body: &[u8]) -> Written {
        self.parameters.only(&["version", "czxid"])?;
        check_path(self.path)?;
        let acl = json::parse_acl(&json::parse(body)?)?;
        let request = SetAclRequest { path: Some(self.path.into()), acl: Some(acl), version: self.parameters.version()? };
        self.check_czxid().await?;
        let reply = self.session.call(OpCode::SET_ACL, self.path, &request.to_vec()).await?;
        Ok((200, json::znode(self.path, &Stat::decode(&mut Reader::new(&reply))?)))
    }

    pub(crate) async fn multi(&mut self, body: &[u8]) -> Result<Response, Error> {
        self.parameters.only(&[])?;
        let results = operation::multi(self.session, &Operation::parse_list(body)?).await?;
        Ok(json::multi_response(&results, self.session.zxid))
    }
}

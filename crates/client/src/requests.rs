//! The less common session requests, which `session.rs` does not cover: children and ACLs with stats, TTL znodes, watch management, batch
//! deletes, reconfiguration, and queries about the session.
//!
//! Servers before ZooKeeper 3.6 reject `add_watch`, `ephemerals` and `count_descendants` with `UNIMPLEMENTED`. Servers before 3.7 also
//! reject `who_am_i`.

use std::borrow::Cow;

use paddock_proto::create_mode::{PERSISTENT_SEQUENTIAL_WITH_TTL, PERSISTENT_WITH_TTL};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{
    AddWatchRequest, Create2Response, CreateTtlRequest, GetAclRequest, GetAclResponse, GetAllChildrenNumberRequest,
    GetAllChildrenNumberResponse, GetChildren2Request, GetChildren2Response, GetDataResponse, GetEphemeralsRequest, GetEphemeralsResponse,
    ReconfigRequest, RemoveWatchesRequest, SetAclRequest, SetAclResponse, WhoAmIResponse,
};
use paddock_proto::records::data::{Acl, Stat};

use super::event::below;
use super::session::{ANY_VERSION, Session, SessionError};
use super::watches::Kind;
use crate::multi::Encoded;

/// A change to the ensemble's membership. The fields use the syntax of zkCli's `reconfig`, and `None` means no change of that kind.
#[derive(Clone, Copy, Default, Debug)]
pub struct Membership<'a> {
    /// Servers to add or change, separated by commas.
    pub joining: Option<&'a str>,
    /// Ids of servers to remove, separated by commas.
    pub leaving: Option<&'a str>,
    /// The complete new membership, as an alternative to `joining` and `leaving`.
    pub members: Option<&'a str>,
}

impl Session {
    /// The names of the children of a znode, in no order, and its stat.
    ///
    /// # Errors
    /// As for `call`.
    pub fn children_and_stat(&mut self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), SessionError> {
        let full = self.full_path(path);
        let request = GetChildren2Request { path: Some(full.as_str().into()), watch };
        let body = self.call(&format!("list {full}"), OpCode::GET_CHILDREN2, &request)?;
        let response: GetChildren2Response<'_> = self.decode(&body)?;
        let children = response.children.unwrap_or_default().into_iter().flatten().map(String::from).collect();
        let stat = response.stat;
        if watch {
            self.watched(Kind::Children, full);
        }
        Ok((children, stat))
    }

    /// Records a child watch that a request of [`Session::pipeline`] has set, so that a reconnect restores the watch.
    pub fn record_child_watch(&mut self, full_path: String) {
        self.watched(Kind::Children, full_path);
    }

    /// The ACL and the stat of a znode.
    ///
    /// # Errors
    /// As for `call`.
    pub fn acl_and_stat(&mut self, path: &str) -> Result<(Vec<Acl<'static>>, Stat), SessionError> {
        let full = self.full_path(path);
        let body = self.call(&format!("read the ACL of {full}"), OpCode::GET_ACL, &GetAclRequest { path: Some(full.into()) })?;
        let response: GetAclResponse<'_> = self.decode(&body)?;
        Ok((response.acl.unwrap_or_default().into_iter().map(Acl::into_owned).collect(), response.stat))
    }

    /// Replaces the ACL of a znode if it has this version; −1 stands for any.
    ///
    /// # Errors
    /// As for `call`.
    pub fn set_acl(&mut self, path: &str, acl: &[Acl<'_>], version: i32) -> Result<Stat, SessionError> {
        let full = self.full_path(path);
        let request = SetAclRequest { path: Some(full.as_str().into()), acl: Some(acl.to_vec()), version };
        let body = self.call(&format!("set the ACL of {full}"), OpCode::SET_ACL, &request)?;
        Ok(self.decode::<SetAclResponse>(&body)?.stat)
    }

    /// Creates a znode that the servers delete when it has had no child and no change for `ttl_ms`.
    ///
    /// # Errors
    /// As for `call`.
    pub fn create_with_ttl(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl<'_>],
        is_sequential: bool,
        ttl_ms: i64,
    ) -> Result<String, SessionError> {
        let full = self.full_path(path);
        let flags = if is_sequential { PERSISTENT_SEQUENTIAL_WITH_TTL } else { PERSISTENT_WITH_TTL };
        let path = Some(full.as_str().into());
        let acl = Some(acl.to_vec());
        let request = CreateTtlRequest { path, data: data.map(Cow::Borrowed), acl, flags, ttl: ttl_ms };
        let body = self.call(&format!("create {full}"), OpCode::CREATE_TTL, &request)?;
        let response: Create2Response<'_> = self.decode(&body)?;
        Ok(below(self.chroot(), &response.path.unwrap_or_default()).to_owned())
    }

    /// Atomically deletes the znodes, regardless of their versions. Returns the error code of the delete that failed, or `OK`.
    ///
    /// # Errors
    /// When the connection breaks, or the request itself is refused.
    pub fn delete_all(&mut self, paths: &[String]) -> Result<ErrorCode, SessionError> {
        self.try_multi("delete several znodes", |multi| paths.iter().for_each(|path| multi.delete(path, ANY_VERSION)))
    }

    /// Changes the ensemble's membership if its configuration has this version; −1 stands for any. Gives the new configuration.
    ///
    /// # Errors
    /// As for `call`.
    pub fn reconfigure(&mut self, membership: Membership<'_>, version: i64) -> Result<(Vec<u8>, Stat), SessionError> {
        let request = ReconfigRequest {
            joining_servers: membership.joining.map(Cow::Borrowed),
            leaving_servers: membership.leaving.map(Cow::Borrowed),
            new_members: membership.members.map(Cow::Borrowed),
            cur_config_id: version,
        };
        let body = self.call("reconfigure the ensemble", OpCode::RECONFIG, &request)?;
        let response: GetDataResponse<'_> = self.decode(&body)?;
        Ok((response.data.map(Cow::into_owned).unwrap_or_default(), response.stat))
    }

    /// Sets a persistent watch on a znode, or on its whole subtree if `is_recursive` is set.
    ///
    /// # Errors
    /// As for `call`.
    pub fn add_watch(&mut self, path: &str, is_recursive: bool) -> Result<(), SessionError> {
        let full = self.full_path(path);
        let request = AddWatchRequest { path: Some(full.as_str().into()), mode: i32::from(is_recursive) };
        self.call(&format!("watch {full}"), OpCode::ADD_WATCH, &request)?;
        self.watched(if is_recursive { Kind::PersistentRecursive } else { Kind::Persistent }, full);
        Ok(())
    }

    /// Removes watches of one kind, or of all kinds for `None`.
    ///
    /// # Errors
    /// As for `call`; `NO_WATCHER` when there is none.
    pub fn remove_watches(&mut self, path: &str, kind: Option<Kind>) -> Result<(), SessionError> {
        let full = self.full_path(path);
        let type_ = kind.map_or(3, Kind::number);
        self.call(
            &format!("remove watches of {full}"),
            OpCode::REMOVE_WATCHES,
            &RemoveWatchesRequest { path: Some(full.as_str().into()), type_ },
        )?;
        self.unwatched(kind, &full);
        Ok(())
    }

    /// Removes watches locally without contacting the server, so that they are not restored after a reconnect.
    pub fn forget_watches(&mut self, path: &str, kind: Option<Kind>) {
        let full = self.full_path(path);
        self.unwatched(kind, &full);
    }

    /// Returns the scheme and user of each identity that the server has recorded for this session.
    ///
    /// # Errors
    /// As for `call`.
    pub fn who_am_i(&mut self) -> Result<Vec<(String, String)>, SessionError> {
        let body = self.call("list the session's identities", OpCode::WHO_AM_I, &Encoded(Vec::new()))?;
        let response: WhoAmIResponse<'_> = self.decode(&body)?;
        let text = |text: Option<Cow<'_, str>>| text.unwrap_or_default().into_owned();
        Ok(response.client_info.unwrap_or_default().into_iter().map(|info| (text(info.auth_scheme), text(info.user))).collect())
    }

    /// The paths of this session's ephemeral znodes that begin with `prefix`, in no order.
    ///
    /// # Errors
    /// As for `call`.
    pub fn ephemerals(&mut self, prefix: &str) -> Result<Vec<String>, SessionError> {
        let full = self.full_path(prefix);
        let body = self.call("list ephemeral znodes", OpCode::GET_EPHEMERALS, &GetEphemeralsRequest { prefix_path: Some(full.into()) })?;
        let response: GetEphemeralsResponse<'_> = self.decode(&body)?;
        let paths = response.ephemerals.unwrap_or_default().into_iter().flatten();
        Ok(paths.map(|path| below(self.chroot(), &path).to_owned()).collect())
    }

    /// The number of znodes below this one.
    ///
    /// # Errors
    /// As for `call`.
    pub fn count_descendants(&mut self, path: &str) -> Result<i32, SessionError> {
        let full = self.full_path(path);
        let request = GetAllChildrenNumberRequest { path: Some(full.as_str().into()) };
        let body = self.call(&format!("count the znodes below {full}"), OpCode::GET_ALL_CHILDREN_NUMBER, &request)?;
        Ok(self.decode::<GetAllChildrenNumberResponse>(&body)?.total_number)
    }
}

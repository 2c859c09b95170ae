//! Writes znodes below a target path with pipelined requests. The user chooses whether existing znodes are kept or replaced.
//!
//! An interrupted batch can be repeated, because znodes that already match are skipped.

use std::borrow::Cow;
use std::collections::BTreeMap;

use jute::{Decode, Encode, Reader};
use paddock_client::frames::{self, Reply};
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode::{CONTAINER, PERSISTENT, PERSISTENT_WITH_TTL};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::perms;
use paddock_proto::records::client::{
    CreateRequest, CreateTtlRequest, GetAclRequest, GetAclResponse, GetDataRequest, GetDataResponse, RequestHeader, SetAclRequest,
    SetDataRequest,
};
use paddock_proto::records::data::{Acl, Id};

use super::acl_text;
use super::overwrite::{WriteOrder, is_authenticated};
use super::record::{ZnodeKind, ZnodeRecord, open_acl};
use super::restore::write::{Part, send_each};
use super::survey::{SubtreeCheck, Use};
use super::walk::full_path;

/// The name of the znode in requests that must fail.
pub(super) const TRIAL_PATH: &str = "/paddock-import-trial";
/// A version that a znode has only after four billion writes.
pub(super) const NO_VERSION: i32 = -2;

/// What happens to a znode that exists with other data or another ACL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Existing {
    /// The transfer fails before anything is written.
    Refuse,
    /// The znode is left unchanged.
    Keep,
    /// The znode gets the new data and ACL.
    Overwrite,
}

/// How many znodes were written.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct WriteCounts {
    pub(super) created: u64,
    /// Existing znodes that got new data or a new ACL.
    pub(super) changed: u64,
    /// Existing znodes that already matched.
    pub(super) unchanged: u64,
    /// Existing znodes that differ and were left unchanged.
    pub(super) kept: u64,
}

/// Why a batch could not be written.
#[derive(Debug, thiserror::Error)]
pub(super) enum BatchError {
    /// The connection failed.
    #[error(transparent)]
    Session(#[from] SessionError),
    /// The server refuses a znode.
    #[error("cannot write {path}: {code}")]
    Refused {
        /// The znode's full path.
        path: String,
        code: ErrorCode,
    },
    /// A znode exists and differs.
    #[error("{path} exists and has {what}")]
    Mismatch {
        /// The znode's full path.
        path: String,
        /// A description of the difference.
        what: &'static str,
    },
    /// Overwriting a znode would expose a value.
    #[error("{0}")]
    Exposure(String),
}

/// How a znode on the server compares with a record.
#[derive(Clone, PartialEq, Debug)]
enum Comparison {
    /// The znode does not exist.
    Missing,
    /// The znode exists. `data` is true if the data differs, and `acl` is the stored ACL if that differs.
    There { data: bool, acl: Option<Vec<Acl<'static>>> },
    /// The znode cannot be read.
    Refused(ErrorCode),
}

impl Comparison {
    fn difference(&self) -> Option<&'static str> {
        match self {
            Self::There { data: true, acl: Some(_) } => Some("different data and a different ACL"),
            Self::There { data: true, acl: None } => Some("different data"),
            Self::There { data: false, acl: Some(_) } => Some("a different ACL"),
            Self::Missing | Self::There { .. } | Self::Refused(_) => None,
        }
    }
}

/// A write of one znode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ZnodeWrite {
    Create,
    SetData,
    SetAcl,
    /// Sets the temporary ACL under which the data is replaced.
    Restrict,
}

/// The writes of a batch, with the indexes of their znodes.
#[derive(Default)]
struct BatchWrites {
    /// A round begins after all replies to the previous one, because a write may be unsafe if an earlier write of its znode has failed.
    /// Each znode's last write is in the last round, so that a parent has its final ACL before its children are created.
    rounds: [Vec<(usize, ZnodeWrite)>; 3],
    temporary_acls: BTreeMap<usize, Vec<Acl<'static>>>,
}

impl BatchWrites {
    fn add(&mut self, index: usize, writes: &[ZnodeWrite]) {
        self.rounds.iter_mut().rev().zip(writes.iter().rev()).for_each(|(round, write)| round.push((index, *write)));
    }

    fn add_overwrite(&mut self, index: usize, order: WriteOrder) {
        match order {
            WriteOrder::Through(acl) => {
                self.temporary_acls.insert(index, acl);
                self.add(index, &[ZnodeWrite::Restrict, ZnodeWrite::SetData, ZnodeWrite::SetAcl]);
            }
            WriteOrder::DataFirst => self.add(index, &[ZnodeWrite::SetData, ZnodeWrite::SetAcl]),
            WriteOrder::AclFirst => self.add(index, &[ZnodeWrite::SetAcl, ZnodeWrite::SetData]),
        }
    }
}

/// The target subtree of a transfer, and the progress of the writes.
#[derive(Debug)]
pub(super) struct Destination {
    /// Full path of the root.
    base: String,
    existing: Existing,
    /// Whether znodes are overwritten by a session without authentication.
    overwrites_anonymously: bool,
    /// Whether some of the znodes may exist.
    may_exist: bool,
    /// The counts for all completed batches.
    pub(super) tally: WriteCounts,
    /// For each znode of the current batch, the first write that an attempt has sent, unless the server refused it.
    sent: Vec<Option<ZnodeWrite>>,
    /// The znodes of the current batch that are known to be done.
    done_in_batch: usize,
    /// Whether writes were sent whose replies are lost.
    pub(super) has_lost_replies: bool,
}

impl Destination {
    /// Creates a destination at the full path `path`, and checks whether that znode exists.
    pub(super) fn new(session: &mut Session, path: &str, existing: Existing) -> Result<Self, SessionError> {
        let mut target = Self {
            base: path.to_owned(),
            existing,
            overwrites_anonymously: existing == Existing::Overwrite && !is_authenticated(session)?,
            may_exist: true,
            tally: WriteCounts::default(),
            sent: Vec::new(),
            done_in_batch: 0,
            has_lost_replies: false,
        };
        let root = ZnodeRecord { path: "/".to_owned(), data: None, acl: open_acl(), kind: ZnodeKind::Persistent };
        target.may_exist = target.look(session, &[root])?[0] != Comparison::Missing;
        Ok(target)
    }

    /// Whether the root of the destination may already exist.
    pub(super) fn exists(&self) -> bool {
        self.may_exist
    }

    /// The number of znodes known to be done, including those in a failed batch.
    pub(super) fn done(&self) -> u64 {
        self.tally.created + self.tally.changed + self.tally.unchanged + self.tally.kept + self.done_in_batch as u64
    }

    /// The full path of a znode.
    pub(super) fn full(&self, path: &str) -> String {
        full_path(&self.base, path)
    }

    /// Has the server validate sizes, ACLs, TTLs and permissions. Each request is constructed to fail, so nothing is written.
    ///
    /// # Errors
    /// When a write would fail.
    pub(super) fn try_out(&self, session: &mut Session, survey: &SubtreeCheck) -> Result<(), String> {
        let open = Use { acl: open_acl(), path: "/".to_owned(), is_parent: false };
        let place = if self.may_exist { full_path(&self.base, TRIAL_PATH) } else { self.base.clone() };
        match attempts(session, &place, &[(&open, ZnodeKind::Persistent)])?[0] {
            ErrorCode::OK => {}
            ErrorCode::NO_NODE => {
                return Err(format!("the parent of {} does not exist; create it first", self.base));
            }
            ErrorCode::NO_AUTH => {
                return Err(format!("this session may not create {place}; give credentials with addauth"));
            }
            code => return Err(format!("cannot create {place}: {code}")),
        }
        if let Some((_, largest)) = &survey.largest {
            self.try_size(session, largest)?;
        }
        let mut trials: Vec<_> = survey.acls.iter().map(|used| (used, ZnodeKind::Persistent)).collect();
        trials.extend(survey.ttl.is_some().then_some((&open, ZnodeKind::Ttl(1))));
        let codes = attempts(session, &place, &trials)?;
        for (used, code) in survey.acls.iter().zip(&codes) {
            match *code {
                ErrorCode::OK => {}
                ErrorCode::NO_AUTH => {
                    return Err(format!(
                        "the ACL of {:?} does not let this session create its children; give credentials that the ACL names, or those of \
                         the super user, with addauth",
                        self.full(&used.path)
                    ));
                }
                code => return Err(format!("the server refuses the ACL {} of {:?}: {code}", acl_text::list(&used.acl), used.path)),
            }
        }
        if let Some(path) = &survey.ttl {
            match codes[survey.acls.len()] {
                ErrorCode::OK => {}
                code => {
                    return Err(format!("cannot create the TTL znode {path:?}: {code}; the server needs extendedTypesEnabled=true"));
                }
            }
        }
        Ok(())
    }

    fn try_size(&self, session: &mut Session, record: &ZnodeRecord) -> Result<(), String> {
        let path = self.full(&record.path);
        let mut create = Vec::new();
        encode_create(&path, record.data.as_deref(), &record.acl, record.kind, &mut create);
        if takes_request(session, create.len())? {
            return Ok(());
        }
        let bytes = RequestHeader { xid: 0, type_: 0 }.to_vec().len() + create.len();
        Err(format!(
            "nothing was written: {path} is too large. The server rejects its request of {bytes} bytes; the limit is \
             jute.maxbuffer, 1048575 bytes by default. Make the znode smaller, or raise the limit on all servers and clients"
        ))
    }

    /// The znodes among these that exist and differ, with the difference.
    pub(super) fn differences(&self, session: &mut Session, batch: &[ZnodeRecord]) -> Result<Vec<(String, &'static str)>, SessionError> {
        if !self.may_exist {
            return Ok(Vec::new());
        }
        let found = self.look(session, batch)?;
        let differing = batch.iter().zip(found).filter_map(|(record, found)| Some((self.full(&record.path), found.difference()?)));
        Ok(differing.collect())
    }

    /// Whether [`Self::check_overwrites`] can fail.
    pub(super) fn may_refuse_overwrites(&self) -> bool {
        self.may_exist && self.overwrites_anonymously
    }

    /// Fails if one of these znodes cannot be overwritten without exposing a value.
    pub(super) fn check_overwrites(&self, session: &mut Session, batch: &[ZnodeRecord]) -> Result<(), BatchError> {
        for (record, found) in batch.iter().zip(self.look(session, batch)?) {
            if let Comparison::There { data: true, acl: Some(old) } = found {
                self.order(record, &old)?;
            }
        }
        Ok(())
    }

    fn order(&self, record: &ZnodeRecord, old: &[Acl<'static>]) -> Result<WriteOrder, BatchError> {
        WriteOrder::choose(&self.full(&record.path), old, &record.acl, !self.overwrites_anonymously).map_err(BatchError::Exposure)
    }

    /// Writes znodes, parents first. After a lost connection the same batch may be written again.
    ///
    /// # Errors
    /// Reports the first znode that could not be written. Later znodes in the batch may still have been written.
    pub(super) fn write(&mut self, session: &mut Session, batch: &[ZnodeRecord]) -> Result<(), BatchError> {
        let mut writes = BatchWrites::default();
        let mut tally = self.tally;
        self.sent.resize(batch.len(), None);
        if self.may_exist {
            for (index, found) in self.look(session, batch)?.into_iter().enumerate() {
                self.plan(&batch[index], index, found, &mut writes, &mut tally)?;
            }
        } else {
            tally.created += batch.len() as u64;
            (0..batch.len()).for_each(|index| writes.add(index, &[ZnodeWrite::Create]));
        }
        // If the replies are lost, any of these znodes may exist when the batch is retried.
        let may_exist = std::mem::replace(&mut self.may_exist, true);
        match self.send_rounds(session, batch, &writes)? {
            None => {}
            // Another client or an earlier attempt created the znode. Retry, this time comparing with the existing znodes.
            Some((_, ErrorCode::NODE_EXISTS)) if !may_exist => return self.write(session, batch),
            Some((path, code)) => return Err(BatchError::Refused { path, code }),
        }
        self.may_exist = may_exist;
        self.tally = tally;
        self.sent.clear();
        self.done_in_batch = 0;
        Ok(())
    }

    /// Decides what is written for one record.
    fn plan(
        &self,
        record: &ZnodeRecord,
        index: usize,
        found: Comparison,
        writes: &mut BatchWrites,
        tally: &mut WriteCounts,
    ) -> Result<(), BatchError> {
        let difference = found.difference();
        match found {
            Comparison::Missing => {
                writes.add(index, &[ZnodeWrite::Create]);
                tally.created += 1;
            }
            Comparison::Refused(code) => return Err(BatchError::Refused { path: self.full(&record.path), code }),
            // The znode already matches, possibly because an earlier attempt wrote it.
            Comparison::There { data: false, acl: None } => match self.sent[index] {
                Some(ZnodeWrite::Create) => tally.created += 1,
                Some(ZnodeWrite::SetData | ZnodeWrite::SetAcl | ZnodeWrite::Restrict) => tally.changed += 1,
                None => tally.unchanged += 1,
            },
            Comparison::There { data, acl } => match self.existing {
                Existing::Refuse => {
                    let what = difference.unwrap_or_default();
                    return Err(BatchError::Mismatch { path: self.full(&record.path), what });
                }
                Existing::Keep => tally.kept += 1,
                Existing::Overwrite => {
                    match acl {
                        Some(old) if data => writes.add_overwrite(index, self.order(record, &old)?),
                        Some(_) => writes.add(index, &[ZnodeWrite::SetAcl]),
                        None => writes.add(index, &[ZnodeWrite::SetData]),
                    }
                    tally.changed += 1;
                }
            },
        }
        Ok(())
    }

    /// Sends the writes. A rejected write ends its znode's writes, and the other znodes continue, so that they keep no temporary ACL.
    /// Returns the path and error code of the first znode that was rejected.
    fn send_rounds(
        &mut self,
        session: &mut Session,
        batch: &[ZnodeRecord],
        writes: &BatchWrites,
    ) -> Result<Option<(String, ErrorCode)>, SessionError> {
        let mut refused = BTreeMap::new();
        let mut actions = Vec::new();
        let mut codes = Vec::new();
        let mut outcome = Ok(());
        for round in &writes.rounds {
            let first = actions.len();
            actions.extend(round.iter().filter(|(index, _)| !refused.contains_key(index)));
            outcome = outcome.and_then(|()| self.send_round(session, batch, writes, &actions[first..], &mut codes));
            let results = actions.iter().zip(&codes).skip(first);
            refused.extend(results.filter(|(_, code)| **code != ErrorCode::OK).map(|((index, _), code)| (*index, *code)));
        }
        self.note_replies(&actions, &codes);
        outcome.map(|()| refused.pop_first().map(|(index, code)| (self.full(&batch[index].path), code)))
    }

    /// Sends `actions`, and appends the codes of their replies to `codes`.
    fn send_round(
        &self,
        session: &mut Session,
        batch: &[ZnodeRecord],
        writes: &BatchWrites,
        actions: &[(usize, ZnodeWrite)],
        codes: &mut Vec<ErrorCode>,
    ) -> Result<(), SessionError> {
        let encode = |number: u64, out: &mut Vec<u8>, xid: i32| {
            let (index, action) = actions[number as usize];
            let record = &batch[index];
            let path = self.full(&record.path);
            let text = Some(Cow::Borrowed(path.as_str()));
            let data = record.data.as_deref();
            match action {
                ZnodeWrite::Create => {
                    frames::encode_request(out, xid, op_of(record.kind), |out| encode_create(&path, data, &record.acl, record.kind, out));
                }
                ZnodeWrite::SetData => frames::encode_request(out, xid, OpCode::SET_DATA, |out| {
                    SetDataRequest { path: text, data: data.map(Cow::Borrowed), version: ANY_VERSION }.encode(out);
                }),
                ZnodeWrite::SetAcl | ZnodeWrite::Restrict => frames::encode_request(out, xid, OpCode::SET_ACL, |out| {
                    let acl = if action == ZnodeWrite::Restrict { writes.temporary_acls[&index].clone() } else { record.acl.to_vec() };
                    SetAclRequest { path: text, acl: Some(acl), version: ANY_VERSION }.encode(out);
                }),
            }
        };
        session.pipeline(actions.len() as u64, encode, |_, reply| codes.push(reply.err))
    }

    /// Records the results of `actions`. If `codes` is shorter than `actions`, the remaining replies were lost.
    fn note_replies(&mut self, actions: &[(usize, ZnodeWrite)], codes: &[ErrorCode]) {
        let mut open = Vec::new();
        for (number, &(index, action)) in actions.iter().enumerate() {
            let code = codes.get(number);
            if code.is_none_or(|code| *code == ErrorCode::OK) {
                self.sent[index].get_or_insert(action);
            }
            if code != Some(&ErrorCode::OK) {
                open.push(index);
            }
        }
        open.sort_unstable();
        open.dedup();
        self.done_in_batch = self.sent.len() - open.len();
        self.has_lost_replies = codes.len() < actions.len();
    }

    /// Compares records with the znodes of the server.
    fn look(&self, session: &mut Session, batch: &[ZnodeRecord]) -> Result<Vec<Comparison>, SessionError> {
        let mut found = vec![Comparison::There { data: false, acl: None }; batch.len()];
        let encode = |number: u64, out: &mut Vec<u8>, xid: i32| {
            let path = self.full(&batch[number as usize / 2].path);
            if number.is_multiple_of(2) {
                let request = GetDataRequest { path: Some(path.into()), watch: false };
                frames::encode_request(out, xid, OpCode::GET_DATA, |out| request.encode(out));
            } else {
                frames::encode_request(out, xid, OpCode::GET_ACL, |out| GetAclRequest { path: Some(path.into()) }.encode(out));
            }
        };
        session.pipeline(2 * batch.len() as u64, encode, |number, reply| {
            let record = &batch[number as usize / 2];
            let found = &mut found[number as usize / 2];
            compare(record, found, number.is_multiple_of(2), reply);
        })?;
        Ok(found)
    }
}

/// Tests each ACL with a multi that creates a znode, then a child if needed, and then the same znode again so that the multi fails.
fn attempts(session: &mut Session, place: &str, trials: &[(&Use, ZnodeKind)]) -> Result<Vec<ErrorCode>, String> {
    let requests = trials.iter().map(|(used, kind)| {
        let create = || Part::create(place, None, &used.acl, *kind);
        let child = used.is_parent.then(|| Part::create(&full_path(place, "/child"), None, &open_acl(), ZnodeKind::Persistent));
        [create()].into_iter().chain(child).chain([create()]).collect()
    });
    let codes = send_each(session, trials.len(), requests.enumerate()).map_err(|error| error.to_string())?;
    Ok(codes.into_iter().map(|code| code.filter(|code| *code != ErrorCode::NODE_EXISTS).unwrap_or(ErrorCode::OK)).collect())
}

/// Tests whether the server accepts a request body of this size, by sending a write that cannot succeed. The client protocol has no way to
/// query `jute.maxbuffer`.
pub(super) fn takes_request(session: &mut Session, body_bytes: usize) -> Result<bool, String> {
    let trial = |data| SetDataRequest { path: Some(TRIAL_PATH.into()), data: Some(Cow::Owned(data)), version: NO_VERSION };
    let request = trial(vec![0; body_bytes.saturating_sub(trial(Vec::new()).to_vec().len())]);
    // A server closes the connection if a request exceeds its limit. Try twice, because one disconnect could have another cause.
    for _ in 0..2 {
        match session.call("check the server's request size limit", OpCode::SET_DATA, &request) {
            Err(SessionError::ConnectionLost { .. }) => session.exists("/", false).map(drop).or_else(accept_refusal)?,
            Err(SessionError::Refused { code: ErrorCode::MARSHALLING_ERROR, .. }) => break,
            outcome => return outcome.map(drop).or_else(accept_refusal).map(|()| true),
        }
    }
    Ok(false)
}

/// Any error code shows that the server has read the request.
fn accept_refusal(error: SessionError) -> Result<(), String> {
    if matches!(error, SessionError::Refused { .. }) { Ok(()) } else { Err(error.to_string()) }
}

/// Adds one reply to what is known of a znode.
fn compare(record: &ZnodeRecord, found: &mut Comparison, is_data: bool, reply: &Reply<'_>) {
    let mut reader = Reader::new(reply.body);
    *found = match (reply.err, found.clone()) {
        (ErrorCode::NO_NODE, _) | (_, Comparison::Missing) => Comparison::Missing,
        (_, Comparison::Refused(code)) => Comparison::Refused(code),
        (ErrorCode::OK, Comparison::There { acl, .. }) if is_data => {
            let data = GetDataResponse::decode(&mut reader).map(|response| response.data.as_deref() != record.data.as_deref());
            data.map_or(Comparison::Refused(ErrorCode::MARSHALLING_ERROR), |data| Comparison::There { data, acl })
        }
        (ErrorCode::OK, Comparison::There { data, .. }) => {
            // A stored entry that fits `auth` may name another user, who must not get the new data. Unless the entry withholds the admin
            // permission, this session can set the ACL again.
            let is_unproven = data && record.acl.iter().any(|entry| acl_text::is_auth(entry) && entry.perms & perms::ADMIN != 0);
            let acl = GetAclResponse::decode(&mut reader).map(|response| {
                let stored = response.acl.unwrap_or_default();
                (is_unproven || !acl_text::is_same(&stored, &record.acl)).then(|| stored.into_iter().map(Acl::into_owned).collect())
            });
            acl.map_or(Comparison::Refused(ErrorCode::MARSHALLING_ERROR), |acl| Comparison::There { data, acl })
        }
        (code, _) => Comparison::Refused(code),
    };
}

/// The op code that creates a znode of this kind.
pub(super) fn op_of(kind: ZnodeKind) -> OpCode {
    match kind {
        ZnodeKind::Persistent => OpCode::CREATE,
        ZnodeKind::Container => OpCode::CREATE_CONTAINER,
        ZnodeKind::Ttl(_) => OpCode::CREATE_TTL,
    }
}

/// Borrows an ACL entry, to avoid copying its strings for every znode.
fn borrowed<'a>(entry: &'a Acl<'static>) -> Acl<'a> {
    let text = |text: &'a Option<Cow<'static, str>>| text.as_deref().map(Cow::Borrowed);
    Acl { perms: entry.perms, id: Id { scheme: text(&entry.id.scheme), id: text(&entry.id.id) } }
}

pub(super) fn encode_create(path: &str, data: Option<&[u8]>, acl: &[Acl<'static>], kind: ZnodeKind, out: &mut Vec<u8>) {
    let path = Some(Cow::Borrowed(path));
    let data = data.map(Cow::Borrowed);
    let acl = Some(acl.iter().map(borrowed).collect());
    match kind {
        ZnodeKind::Persistent => CreateRequest { path, data, acl, flags: PERSISTENT }.encode(out),
        ZnodeKind::Container => CreateRequest { path, data, acl, flags: CONTAINER }.encode(out),
        ZnodeKind::Ttl(ttl) => CreateTtlRequest { path, data, acl, flags: PERSISTENT_WITH_TTL, ttl }.encode(out),
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::open_acl;
    use super::*;

    #[test]
    fn a_batch_whose_replies_were_lost_counts_as_written_by_this_import() {
        let mut target = super::super::fake::with_server(
            |_, _| Err(ErrorCode::NO_NODE),
            |session| Destination::new(session, "/to", Existing::Overwrite).expect("the server answers"),
        );
        // The first znode needs no write, and another client has created the second concurrently.
        target.sent.resize(5, None);
        let actions =
            [(1, ZnodeWrite::Create), (2, ZnodeWrite::Create), (3, ZnodeWrite::SetData), (3, ZnodeWrite::SetAcl), (4, ZnodeWrite::Create)];
        target.note_replies(&actions, &[ErrorCode::NODE_EXISTS, ErrorCode::OK, ErrorCode::OK]);
        assert_eq!((target.done(), target.has_lost_replies), (2, true));
        let record = ZnodeRecord { path: "/a".to_owned(), data: None, acl: open_acl(), kind: ZnodeKind::Persistent };
        let mut tally = WriteCounts::default();
        for index in 0..5 {
            target
                .plan(&record, index, Comparison::There { data: false, acl: None }, &mut BatchWrites::default(), &mut tally)
                .expect("is equal");
        }
        assert_eq!(tally, WriteCounts { created: 2, changed: 1, unchanged: 2, kept: 0 });
    }
}

//! `watch`: the changes of a subtree as they happen.
//!
//! A persistent recursive watch reports which znode changed, and the command prints the difference from that znode's last known state.
//! After a connection loss the command rereads all znodes. Several changes to one znode in between are reported as one.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jute::{Decode, Reader};
use paddock_client::event::{Change, Event};
use paddock_client::frames::Reply;
use paddock_client::session::SessionError;
use paddock_console::notation::add_data;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::path::is_within;
use paddock_proto::records::client::{AddWatchRequest, ExistsResponse, GetDataResponse};
use paddock_proto::records::data::Stat;
use serde_json::{Map, json};

use super::place::RemoteSubtree;
use super::read_op::ReadOp;
use super::walk::{Extent, Walk, WalkStep};
use crate::command::{Command, CommandClass, Kind, flag, flag_with, required};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::options::Call;
use crate::output::{Output, json_text, printable};

/// How often the command checks for Ctrl-C.
const POLL: Duration = Duration::from_millis(200);
/// The events whose znodes are read in one round trip. This bounds the memory for their values.
const EVENTS_PER_STEP: usize = 100;
/// Mode of a persistent recursive watch.
const RECURSIVE: i32 = 1;
/// The change that has no value to print.
const DELETED: &str = "deleted";

pub(super) const WATCH: Command = Command {
    name: "watch",
    class: CommandClass::Ordinary,
    help: "Print every change to a subtree until Ctrl-C, including changes made while disconnected",
    flags: &[flag_with("n", "count", Kind::Number, "Stop after this many changes"), flag("values", "Print the new data too")],
    arguments: &[required("path", Kind::RemotePath)],
    run,
};

/// What is known of a znode.
#[derive(Clone, Copy, Debug)]
struct Known {
    /// The znode's czxid and mzxid.
    version: (i64, i64),
    /// The number of the last full scan that found this znode.
    look: u32,
}

/// A znode's stat and data, or `None` if it does not exist or was not read.
type Found = Result<Option<(Stat, Option<Vec<u8>>)>, ErrorCode>;

/// Adds a reply to what was read of a znode. If only the data is unreadable, the change is still reported.
fn add_reply(found: &mut Found, op: ReadOp, reply: &Reply<'_>) {
    let mut reader = Reader::new(reply.body);
    let decoded = match (op, reply.err) {
        (ReadOp::Data, ErrorCode::OK) => GetDataResponse::decode(&mut reader).map(|read| (read.stat, read.data.map(|data| data.to_vec()))),
        (_, ErrorCode::OK) => ExistsResponse::decode(&mut reader).map(|read| (read.stat, None)),
        (ReadOp::Data, _) | (_, ErrorCode::NO_NODE) => return,
        (_, code) => {
            *found = Err(code);
            return;
        }
    };
    *found = decoded.map(Some).map_err(|_| ErrorCode::MARSHALLING_ERROR);
}

struct Follower<'a> {
    output: &'a mut Output,
    place: RemoteSubtree,
    known: BTreeMap<String, Known>,
    /// The number of full scans so far.
    looks: u32,
    /// Whether the watch must be set and the subtree scanned again.
    is_stale: bool,
    /// Whether the connection loss has been reported to the user.
    is_lost: bool,
    with_values: bool,
    /// The number of changes to print before the command ends.
    left: u64,
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let left = call.number("n")?.unwrap_or(u64::MAX);
    let place = RemoteSubtree::open(context, call, 0)?;
    let with_values = call.has("values");
    // The next line of a script relies on the requested number of changes.
    if context.is_one_shot() || !call.has("n") {
        output.end_with_reader();
    }
    let mut follower = Follower { output, place, known: BTreeMap::new(), looks: 0, is_stale: true, is_lost: false, with_values, left };
    while follower.left > 0 {
        if context.interrupted.load(Ordering::Relaxed) {
            return Err(Failure::Stopped);
        }
        match follower.step() {
            Ok(()) => {}
            Err(Failure::Session(SessionError::Expired(_))) => match RemoteSubtree::open(context, call, 0) {
                Ok(place) => {
                    follower.place = place;
                    follower.is_stale = true;
                }
                Err(failure) => follower.lose(failure)?,
            },
            Err(failure) => follower.lose(failure)?,
        }
        follower.output.flush()?;
    }
    Ok(())
}

impl Follower<'_> {
    /// Waits for an event, and prints the changes of all events that have arrived.
    fn step(&mut self) -> Result<(), Failure> {
        if self.is_stale {
            self.set_watch()?;
            if std::mem::take(&mut self.is_lost) {
                self.output.note("connected again");
            }
            self.look()?;
            self.is_stale = false;
        }
        let first = self.place.session.wait(POLL)?;
        let mut events = Vec::new();
        for event in first.into_iter().chain(std::iter::from_fn(|| self.place.session.next_event())).take(EVENTS_PER_STEP) {
            match event {
                Event::Missed => self.is_stale = true,
                Event::Changed { change: change @ (Change::Created | Change::Data | Change::Deleted), path } => events.push((change, path)),
                Event::Changed { .. } => {}
            }
        }
        events.retain(|(_, path)| is_within(path, &self.place.path));
        // The next scan reports these changes.
        if self.is_stale { Ok(()) } else { self.look_at(events) }
    }

    /// Handles a connection loss by reporting it once and scheduling a new scan.
    ///
    /// # Errors
    /// Returns `failure` if it is not a connection error, or if it occurs before the first scan.
    fn lose(&mut self, failure: Failure) -> Result<(), Failure> {
        match failure {
            Failure::Session(SessionError::ConnectionLost { .. } | SessionError::CannotConnect { .. } | SessionError::NoSession { .. })
                if self.looks > 0 =>
            {
                self.is_stale = true;
                if !std::mem::replace(&mut self.is_lost, true) {
                    self.output.note(format!("{failure}; looking for a server"));
                }
                Ok(())
            }
            failure => Err(failure),
        }
    }

    fn set_watch(&mut self) -> Result<(), Failure> {
        let request = AddWatchRequest { path: Some(self.place.full_path().into()), mode: RECURSIVE };
        let answer = self.place.session.call("watch", OpCode::ADD_WATCH, &request);
        match answer {
            Err(SessionError::Refused { code: ErrorCode::UNIMPLEMENTED, .. }) => {
                Err(Failure::Prevented("this server does not support recursive watches, which require ZooKeeper 3.6 or later".to_owned()))
            }
            answer => answer.map(drop).at(&self.place.name),
        }
    }

    /// Scans the whole subtree and prints the changes. The first scan only records the initial state.
    fn look(&mut self) -> Result<(), Failure> {
        self.looks += 1;
        let extent = Extent { data: self.with_values, ..Extent::default() };
        let mut walk = Walk::new(&self.place.full_path(), extent);
        while let Some(step) = walk.next(&mut self.place.session)? {
            match step {
                WalkStep::Znode(znode) => self.see(self.place.named(&znode.path), &znode.stat, znode.data.as_deref())?,
                WalkStep::Refused { path, code } => self.output.note(Failure::Refused { code, path: self.place.named(&path) }.to_string()),
            }
        }
        if self.looks == 1 {
            self.output.note(format!("watching {}: {} znodes", self.place.name, self.known.len()));
            return Ok(());
        }
        let gone: Vec<String> = self.known.iter().filter(|(_, known)| known.look != self.looks).map(|(path, _)| path.clone()).collect();
        for path in gone.into_iter().rev() {
            self.known.remove(&path);
            self.print(DELETED, &path, None)?;
        }
        Ok(())
    }

    /// Reads the znodes that the events refer to with pipelined requests, and prints the changes in the order of the events.
    fn look_at(&mut self, events: Vec<(Change, String)>) -> Result<(), Failure> {
        let ops: &[ReadOp] = if self.with_values { &[ReadOp::Exists, ReadOp::Data] } else { &[ReadOp::Exists] };
        let existing = events.iter().enumerate().filter(|(_, (change, _))| *change != Change::Deleted);
        let reads: Vec<_> = existing.flat_map(|(index, _)| ops.iter().map(move |op| (index, *op))).collect();
        let paths: Vec<_> = events.iter().map(|(_, path)| self.place.session.full_path(path)).collect();
        let mut found: Vec<Found> = vec![Ok(None); events.len()];
        let encode = |number: u64, out: &mut Vec<u8>, xid| {
            let (index, op) = reads[number as usize];
            op.encode(out, xid, &paths[index]);
        };
        self.place.session.pipeline(reads.len() as u64, encode, |number, reply| {
            let (index, op) = reads[number as usize];
            add_reply(&mut found[index], op, reply);
        })?;
        for ((change, path), found) in events.into_iter().zip(found) {
            match found {
                Err(code) => return Err(Failure::Refused { code, path }),
                Ok(Some((stat, data))) => self.see(path, &stat, data.as_deref())?,
                Ok(None) if change == Change::Deleted => self.known.remove(&path).map_or(Ok(()), |_| self.print(DELETED, &path, None))?,
                // The znode has already been deleted, which a later event reports.
                Ok(None) if self.known.contains_key(&path) => {}
                Ok(None) => self.see(path, &Stat::default(), None)?,
            }
        }
        Ok(())
    }

    /// Compares a znode with what is known of it.
    fn see(&mut self, path: String, stat: &Stat, data: Option<&[u8]>) -> Result<(), Failure> {
        let version = (stat.czxid, stat.mzxid);
        let before = self.known.insert(path.clone(), Known { version, look: self.looks }).map(|known| known.version);
        match before {
            _ if self.looks == 1 && self.is_stale => Ok(()),
            None => self.print("created", &path, data),
            Some(before) if before == version => Ok(()),
            Some(before) if before.0 == version.0 => self.print("changed", &path, data),
            Some(_) => {
                self.print(DELETED, &path, None)?;
                self.print("created", &path, data)
            }
        }
    }

    fn print(&mut self, what: &str, path: &str, data: Option<&[u8]>) -> Result<(), Failure> {
        if self.left == 0 {
            return Ok(());
        }
        self.left -= 1;
        let is_value = self.with_values && what != DELETED;
        if self.output.is_json() {
            let mut object = Map::from_iter([("change".to_owned(), json!(what)), ("path".to_owned(), json!(path))]);
            if is_value {
                add_data(&mut object, data);
            }
            return self.output.document(format!("{}\n", json_text(&object.into())).as_bytes());
        }
        let value = if is_value { format!(" {}", printable(data.unwrap_or(b"null")).replace('\n', "\\n")) } else { String::new() };
        self.output.line(format!("{what} {path}{value}"))
    }
}

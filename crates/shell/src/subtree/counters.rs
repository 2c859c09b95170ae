//! Makes each copied parent continue its sequence where the source was when it was read.
//!
//! A server counts the children that were ever created under a znode, including deleted and ephemeral ones, which a copy lacks. Without
//! the counter, the copy would issue numbers again, and a queue's next entry would fail on an existing name or sort before the others.

use std::collections::{BTreeMap, VecDeque};

use jute::{Decode, Reader};
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::client::ExistsResponse;

use super::read_op::ReadOp;
use super::record::parent;
use super::restore::plan::{counter_of, sequence_number};
use super::restore::write::{fillers, send_each};
use super::walk::full_path;

/// The maximum number of extra creates per command. It is low because a name that only looks sequential can have any number.
const FILLERS_MAX: u32 = 100_000;

/// A number of children for each parent, by the parent's path relative to the subtree.
pub(super) type CounterMap = BTreeMap<String, u32>;

/// How far a counter is too low, or why it cannot be read.
type Shortfall = Result<u32, ErrorCode>;

/// Finds the counters that an export must record, because neither the number nor the names of the exported children imply them.
#[derive(Default, Debug)]
pub struct UnimpliedCounters(BTreeMap<String, OpenCounter>);

/// A counter that the children seen so far do not imply.
#[derive(Debug)]
struct OpenCounter {
    counter: u32,
    children: u32,
}

impl UnimpliedCounters {
    /// Notes an exported znode and its counter. Parents must come before their children.
    pub fn add(&mut self, path: &str, counter: u32) {
        if let Some(parent) = parent(path)
            && let Some(open) = self.0.get_mut(parent)
        {
            open.children += 1;
            if open.counter <= open.children.max(sequence_number(path).map_or(0, |number| number + 1)) {
                self.0.remove(parent);
            }
        }
        if counter > 0 {
            self.0.insert(path.to_owned(), OpenCounter { counter, children: 0 });
        }
    }

    /// The counters, by path.
    #[must_use]
    pub fn finish(self) -> BTreeMap<String, u32> {
        self.0.into_iter().map(|(path, open)| (path, open.counter)).collect()
    }
}

/// Why a counter stays too low if the server answers with `code`.
fn refusal(code: ErrorCode) -> Option<String> {
    match code {
        // The parent was deleted meanwhile, as happens to an empty container.
        ErrorCode::NO_NODE => None,
        ErrorCode::NO_AUTH => Some("this session needs the permissions to read, create and delete there".to_owned()),
        code => Some(code.to_string()),
    }
}

/// Raises the counters below the target of a copy.
pub(super) struct CounterRaiser<'a> {
    /// The full path of the target.
    base: &'a str,
    /// The lowest correct counter of each parent that has sequential children.
    implied: CounterMap,
    /// Only in a dry run: the creates that each parent would have received so far.
    simulated: Option<CounterMap>,
    fillers_left: u32,
    /// Why each counter is still too low.
    failures: BTreeMap<String, String>,
}

impl<'a> CounterRaiser<'a> {
    /// A dry run writes nothing, and finds only the counters that certainly exceed the limit.
    pub(super) fn new(base: &'a str, is_dry_run: bool) -> Self {
        let simulated = is_dry_run.then(CounterMap::new);
        Self { base, implied: CounterMap::new(), simulated, fillers_left: FILLERS_MAX, failures: BTreeMap::new() }
    }

    /// Notes a copied znode.
    pub(super) fn add(&mut self, path: &str) {
        let Some(parent) = parent(path) else { return };
        if let Some(number) = sequence_number(path) {
            let needed = self.implied.entry(parent.to_owned()).or_default();
            *needed = (number + 1).max(*needed);
        }
        if let Some(simulated) = &mut self.simulated {
            *simulated.entry(parent.to_owned()).or_default() += 1;
        }
    }

    /// Raises the counters to what the children imply and to the `recorded` values. Returns a warning for each that may still be too low.
    pub(super) fn raise(mut self, session: &mut Session, recorded: CounterMap) -> Vec<String> {
        // The implied counters have priority within the limit, because a lower value breaks the order of existing children.
        for mut needed in [std::mem::take(&mut self.implied), recorded] {
            if let Err(error) = self.raise_each(session, &mut needed) {
                self.failures.extend(needed.into_keys().map(|parent| (parent, format!("{error}; run the same command again"))));
            }
        }
        let warning = |(parent, why): (String, String)| {
            format!("the sequence counter of {} cannot be restored: {why}", full_path(self.base, &parent))
        };
        self.failures.into_iter().map(warning).collect()
    }

    /// Removes each parent from `needed` once its counter is right, or the cause is in `failures`.
    fn raise_each(&mut self, session: &mut Session, needed: &mut CounterMap) -> Result<(), SessionError> {
        let mut waiting = VecDeque::new();
        for (missing, parent) in self.shortfalls(session, needed)? {
            match missing {
                Ok(missing @ 1..) => waiting.push_back((missing, parent)),
                missing => self.finish(needed, parent, missing.err().and_then(refusal)),
            }
        }
        // A parent that refuses its fillers returns its share of the limit, which may admit further parents.
        loop {
            let mut admitted = Vec::new();
            while let Some((missing, parent)) = waiting.pop_front_if(|(missing, _)| *missing <= self.fillers_left) {
                self.fillers_left -= missing;
                admitted.push((missing, parent));
            }
            if admitted.is_empty() {
                break;
            }
            for (refused, (missing, parent)) in self.fill(session, &admitted)?.into_iter().zip(admitted) {
                self.fillers_left += refused.map_or(0, |_| missing);
                self.finish(needed, parent, refused.and_then(refusal));
            }
        }
        for (missing, parent) in waiting {
            self.finish(needed, parent, Some(format!("it needs {missing} extra creates, and the limit is {FILLERS_MAX} per command")));
        }
        Ok(())
    }

    fn finish(&mut self, needed: &mut CounterMap, parent: String, failure: Option<String>) {
        needed.remove(&parent);
        self.failures.extend(failure.map(|why| (parent, why)));
    }

    /// Raises each parent's counter by its count. Returns an error code for each parent that the server refuses.
    fn fill(&mut self, session: &mut Session, parents: &[(u32, String)]) -> Result<Vec<Option<ErrorCode>>, SessionError> {
        if let Some(simulated) = &mut self.simulated {
            parents.iter().for_each(|(count, parent)| *simulated.entry(parent.clone()).or_default() += count);
            return Ok(vec![None; parents.len()]);
        }
        let requests = parents
            .iter()
            .enumerate()
            .flat_map(|(index, (count, parent))| fillers(full_path(self.base, parent), *count).map(move |parts| (index, parts)));
        send_each(session, parents.len(), requests)
    }

    /// Reads how far each counter is too low. The smallest shortfall comes first, so that the limit affects the fewest parents.
    fn shortfalls(&self, session: &mut Session, needed: &CounterMap) -> Result<Vec<(Shortfall, String)>, SessionError> {
        let parents: Vec<_> = needed.iter().collect();
        let mut found = Vec::new();
        let encode = |index: u64, out: &mut Vec<u8>, xid| ReadOp::Exists.encode(out, xid, &full_path(self.base, parents[index as usize].0));
        session.pipeline(parents.len() as u64, encode, |index, reply| {
            let (parent, needed) = parents[index as usize];
            let present = match reply.err {
                ErrorCode::OK => {
                    let response = ExistsResponse::decode(&mut Reader::new(reply.body));
                    response.map(|response| counter_of(&response.stat)).map_err(|_| ErrorCode::MARSHALLING_ERROR)
                }
                ErrorCode::NO_NODE if self.simulated.is_some() => Ok(0),
                code => Err(code),
            };
            let simulated = self.simulated.as_ref().and_then(|simulated| simulated.get(parent)).copied().unwrap_or(0);
            found.push((present.map(|present| needed.saturating_sub(present).saturating_sub(simulated)), parent.clone()));
        })?;
        found.sort_by_key(|(missing, _)| missing.unwrap_or(0));
        Ok(found)
    }
}

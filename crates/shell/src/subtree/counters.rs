//! Raises the sequence counters of copied parents above their highest sequential children.
//!
//! A server counts the children that were created under a znode. In a copy of a queue whose first entries were consumed, the next
//! sequential create would otherwise fail on an existing name, or sort before the copied entries.

use std::collections::BTreeMap;

use jute::{Decode, Reader};
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::client::ExistsResponse;

use super::read_op::ReadOp;
use super::record::parent;
use super::restore::plan::{counter_of, sequence_number};
use super::restore::write::fill;
use super::walk::full_path;

/// The maximum number of extra creates per command. It is low because a name that only looks sequential can have any number.
const FILLERS_MAX: u32 = 100_000;

/// How far a counter is too low, or why it cannot be read.
type Shortfall = Result<u32, ErrorCode>;

/// The lowest correct counter of each parent that has sequential children, by the parent's full path.
#[derive(Default)]
pub(super) struct NeededCounters(BTreeMap<String, u32>);

impl NeededCounters {
    /// Notes a znode that was copied to `path` below `base`.
    pub(super) fn add(&mut self, base: &str, path: &str) {
        if let Some((parent, number)) = parent(path).zip(sequence_number(path)) {
            let needed = self.0.entry(full_path(base, parent)).or_default();
            *needed = (number + 1).max(*needed);
        }
    }

    /// Raises the counters, and returns a warning for each one that may still be too low.
    pub(super) fn raise(mut self, session: &mut Session) -> Vec<String> {
        let mut failures = BTreeMap::new();
        if let Err(error) = self.raise_each(session, &mut failures) {
            failures.extend(self.0.into_keys().map(|parent| (parent, format!("{error}; run the same command again"))));
        }
        let warning = |(parent, why)| {
            format!(
                "the sequence counter of {parent} was not raised: {why}. New sequential znodes there may fail, or sort before the copied \
                 ones"
            )
        };
        failures.into_iter().map(warning).collect()
    }

    /// Removes each parent once its counter is right, or the cause is in `failures`.
    fn raise_each(&mut self, session: &mut Session, failures: &mut BTreeMap<String, String>) -> Result<(), SessionError> {
        let refusal = |code| match code {
            ErrorCode::NO_AUTH => "this session needs the permissions to read, create and delete there".to_owned(),
            code => code.to_string(),
        };
        let mut fillers_left = FILLERS_MAX;
        for (missing, parent) in self.shortfalls(session)? {
            let failure = match missing {
                Ok(missing) if missing > fillers_left => {
                    Some(format!("it needs {missing} extra creates, and the limit is {FILLERS_MAX} per command"))
                }
                Ok(missing) => {
                    let refused = fill(session, &parent, missing)?;
                    fillers_left -= refused.map_or(missing, |_| 0);
                    refused.map(refusal)
                }
                Err(code) => Some(refusal(code)),
            };
            self.0.remove(&parent);
            failures.extend(failure.map(|why| (parent, why)));
        }
        Ok(())
    }

    /// Reads how far each counter is too low. The smallest shortfall comes first, so that the limit affects the fewest parents.
    fn shortfalls(&self, session: &mut Session) -> Result<Vec<(Shortfall, String)>, SessionError> {
        let parents: Vec<_> = self.0.iter().collect();
        let mut found = Vec::new();
        let encode = |index: u64, out: &mut Vec<u8>, xid| ReadOp::Exists.encode(out, xid, parents[index as usize].0);
        session.pipeline(parents.len() as u64, encode, |index, reply| {
            let (parent, needed) = parents[index as usize];
            let response = match reply.err {
                ErrorCode::OK => ExistsResponse::decode(&mut Reader::new(reply.body)).map_err(|_| ErrorCode::MARSHALLING_ERROR),
                code => Err(code),
            };
            found.push((response.map(|response| needed.saturating_sub(counter_of(&response.stat))), parent.clone()));
        })?;
        found.sort_by_key(|(missing, _)| missing.unwrap_or(0));
        Ok(found)
    }
}

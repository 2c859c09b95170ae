//! Shows the output of `paddock agent status` on the web page. The agents' znodes are read locally, with the visitor's permissions.

use std::time::Duration;

use paddock_agent::{Renewals, SessionError, Znodes};
use paddock_web::Error;
use serde_json::{Value, json};

use super::caller::HttpCaller;
use super::steps;
use super::tree_reader::TreeReader;
use crate::proto::error_code::ErrorCode;
use crate::proto::path;
use crate::proto::records::data::Stat;

/// Limit on the bytes that one request reads from the znodes of `paddock agent`, because any client may have filled those znodes.
const BYTES_MAX: usize = 8 << 20;
/// The pause before the roles are read again while a holder's lease renewal is overdue.
const RENEWAL_POLL: Duration = Duration::from_millis(500);
/// Fixed overhead charged against [`BYTES_MAX`] for each read and each child name.
const ENTRY_BYTES: usize = 256;

struct AgentZnodes {
    reader: TreeReader,
    bytes: usize,
    /// The znodes that the visitor may not read.
    refused: Vec<String>,
}

impl AgentZnodes {
    fn read<T>(&mut self, path: &str, read: impl FnOnce(&TreeReader, &mut usize) -> Result<T, ErrorCode>) -> Result<T, SessionError> {
        self.bytes += ENTRY_BYTES;
        // Above the byte limit, fake `SESSION_EXPIRED`: that error aborts the agent status report instead of skipping the znode.
        let result = if self.bytes > BYTES_MAX { Err(ErrorCode::SESSION_EXPIRED) } else { read(&self.reader, &mut self.bytes) };
        if matches!(result, Err(ErrorCode::NO_AUTH)) {
            self.refused.push(path.to_owned());
        }
        result.map_err(|code| SessionError::Refused { what: format!("read {path}"), code })
    }
}

impl Znodes for AgentZnodes {
    fn get(&mut self, path: &str, _: bool) -> Result<(Option<Vec<u8>>, Stat), SessionError> {
        self.read(path, |reader, bytes| reader.get(path).inspect(|(data, _)| *bytes += data.as_ref().map_or(0, Vec::len)))
    }

    fn exists(&mut self, path: &str, _: bool) -> Result<Option<Stat>, SessionError> {
        self.read(path, |reader, _| {
            reader.stat(path).map(Some).or_else(|code| if code == ErrorCode::NO_NODE { Ok(None) } else { Err(code) })
        })
    }

    fn children(&mut self, path: &str, _: bool) -> Result<Vec<String>, SessionError> {
        self.read(path, |reader, bytes| {
            let mut names = Vec::new();
            let mut takes = |name: &str| {
                names.push(name.to_owned());
                *bytes += ENTRY_BYTES + name.len();
                *bytes <= BYTES_MAX
            };
            reader.children(path, &mut takes).map(|()| names)
        })
    }
}

fn read(caller: &HttpCaller, root: &str, renewals: &mut Renewals) -> Result<Value, Error> {
    let mut znodes = AgentZnodes { reader: TreeReader::new(caller), bytes: 0, refused: Vec::new() };
    let mut all = renewals.overview(&mut znodes, root).ok().filter(|_| znodes.bytes <= BYTES_MAX).ok_or_else(|| {
        Error::new(413, "TOO_LARGE", "the znodes below this root are too many or too large for the page; use paddock agent status")
    })?;
    // The agent status report lists a host as failed if its znode is unreadable. Show entries hidden by an ACL as unknown instead.
    for path in znodes.refused.iter().filter(|path| !path[root.len()..].starts_with("/services")) {
        let mut names = path[root.len()..].split('/').skip(1);
        let Some((kind @ ("roles" | "hosts"), name)) = names.next().zip(names.next()) else {
            return Err(Error::refused(ErrorCode::NO_AUTH, path));
        };
        all[kind][name] = json!({"unknown": format!("the ACL of {path} does not let you read it; log in with an identity that it names")});
    }
    Ok(all)
}

/// Returns the output of `paddock agent status --json` for the agents under the znode `root`.
pub(super) async fn view(caller: HttpCaller, root: String) -> Result<Value, Error> {
    if root == "/" || !path::is_valid(&root) {
        return Err(Error::new(400, "BAD_REQUEST", "the root must be a znode path, such as /paddock"));
    }
    let step = move |mut renewals| read(&caller, &root, &mut renewals).map(|all| (all, renewals));
    let mut renewals = Renewals::for_command();
    loop {
        let step = step.clone();
        let (all, seen) = steps::once(move || step(renewals)).await?;
        if !seen.is_undecided() {
            return Ok(all);
        }
        renewals = seen;
        tokio::time::sleep(RENEWAL_POLL).await;
    }
}

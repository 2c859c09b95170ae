//! Creates the znodes that a benchmark needs, and removes them afterwards.

use std::thread;
use std::time::{Duration, Instant};

use paddock_client::frames::Request;
use paddock_client::servers::Servers;
use paddock_client::session::{Options, Session, SessionError};
use paddock_console as console;
use paddock_proto::error_code::ErrorCode;

use super::args::RunPlan;
use super::error::BenchError;
use super::interrupt;
use super::kept_tree;
use super::layout::Layout;
use super::workload::Workload;

/// Znodes created between two checks for an interrupt.
const SLICE: u64 = 10_000;
/// Time during which removal is retried while no server can be reached.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(30);
const REMOVE_PAUSE: Duration = Duration::from_millis(500);

/// Opens a session with the plan's options. It has no chroot, because the layout's paths already include it.
///
/// # Errors
/// When no session can be established.
pub(crate) fn open(servers: &Servers, plan: &RunPlan) -> Result<Session, SessionError> {
    let options = Options {
        session_timeout_ms: plan.session_timeout_ms,
        auth: plan.auth.clone(),
        transport: plan.transport.clone(),
        ..Options::default()
    };
    Session::open(&servers.hosts, options)
}

/// Opens the persistent `--tree` at `path`. The `fill` workload also creates its top-level znodes.
///
/// # Errors
/// When a server refuses, the connection breaks, or keys are missing that the run does not create.
pub(crate) fn open_tree(servers: &Servers, plan: &RunPlan, path: &str) -> Result<Layout, BenchError> {
    let root = format!("{}{path}", servers.chroot);
    let mut session = open(servers, plan)?;
    if plan.workload == Workload::Fill {
        kept_tree::create_parents(&mut session, &root)?;
    }
    let present = kept_tree::count_keys(&mut session, &root, plan.keys)?;
    // Ignore a failure to close the session, because the session then expires.
    let _ = session.close();
    if present < plan.keys && plan.workload != Workload::Fill {
        let why = format!("{root} has {present} of {} keys: run the workload fill with the same --tree and --keys first", plan.keys);
        return Err(BenchError::Argument { what: "--tree".to_owned(), why });
    }
    Ok(Layout::kept(root, plan, present))
}

/// Creates the benchmark's root znode, and returns the session for creating the other znodes.
///
/// # Errors
/// When a server refuses or the connection breaks.
pub(crate) fn create_root(servers: &Servers, plan: &RunPlan, layout: &Layout) -> Result<Session, SessionError> {
    let mut session = open(servers, plan)?;
    let mut code = ErrorCode::OK;
    let request = Request::Create(&layout.root, b"made by paddock bench");
    session.pipeline(1, |_, out, xid| request.encode(xid, out), |_, reply| code = reply.err)?;
    check(code, || format!("create {}", layout.root))?;
    Ok(session)
}

/// Creates the parent znodes and the keys.
///
/// # Errors
/// When a server refuses, the connection breaks or the user interrupts.
pub(crate) fn create_all(mut session: Session, plan: &RunPlan, layout: &Layout) -> Result<(), BenchError> {
    if plan.progress && layout.keys >= SLICE {
        console::message(format_args!("creating {} znodes below {}", layout.keys, layout.root));
    }
    let data = vec![b'x'; plan.size];
    create(&mut session, layout.parents(), b"", |parent, path| layout.parent(parent, path))?;
    create(&mut session, layout.keys, &data, |key, path| layout.key(key, path))?;
    if plan.workload == Workload::Delete {
        create(&mut session, plan.connections as u64, b"", |connection, path| layout.created_parent(connection as usize, 0, path))?;
    }
    // Ignore a failure to close the session, because the session then expires.
    let _ = session.close();
    Ok(())
}

fn create(session: &mut Session, count: u64, data: &[u8], name: impl Fn(u64, &mut String)) -> Result<(), BenchError> {
    let mut path = String::new();
    let mut refused = ErrorCode::OK;
    for start in (0..count).step_by(SLICE as usize) {
        if interrupt::requested() {
            return Err(BenchError::Interrupted);
        }
        let encode = |number: u64, out: &mut Vec<u8>, xid: i32| {
            name(start + number, &mut path);
            Request::Create(&path, data).encode(xid, out);
        };
        session.pipeline(SLICE.min(count - start), encode, |_, reply| {
            if refused == ErrorCode::OK {
                refused = reply.err;
            }
        })?;
        check(refused, || {
            name(start, &mut path);
            format!("create znodes starting at {path}")
        })?;
    }
    Ok(())
}

fn check(code: ErrorCode, what: impl FnOnce() -> String) -> Result<(), SessionError> {
    if code == ErrorCode::OK { Ok(()) } else { Err(SessionError::Refused { what: what(), code }) }
}

/// Removes the root and everything below it. While no server can be reached, it is tried again for a while.
///
/// # Errors
/// When that fails.
pub(crate) fn remove(servers: &Servers, plan: &RunPlan, root: &str) -> Result<(), SessionError> {
    let deadline = Instant::now() + REMOVE_TIMEOUT;
    loop {
        let removed = open(servers, plan).and_then(|mut session| {
            remove_all(&mut session, root)?;
            // Ignore a failure to close the session, because the session then expires.
            let _ = session.close();
            Ok(())
        });
        match removed {
            // Retry, because requests that were still in flight have created more znodes.
            Err(SessionError::Refused { code: ErrorCode::NOT_EMPTY, .. }) if Instant::now() <= deadline => {}
            Err(error @ (SessionError::Refused { .. } | SessionError::AuthFailed { .. })) => return Err(error),
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => {}
            Ok(()) => return Ok(()),
        }
        thread::sleep(REMOVE_PAUSE);
    }
}

fn remove_all(session: &mut Session, root: &str) -> Result<(), SessionError> {
    let parents = children(session, root)?;
    for parent_path in &parents {
        let parent_path = format!("{root}/{parent_path}");
        let names = children(session, &parent_path)?;
        delete(session, &parent_path, &names)?;
    }
    delete(session, root, &parents)?;
    let (parent, name) = root.rsplit_once('/').expect("the root's path begins with a slash");
    delete(session, parent, &[name.to_owned()])
}

fn children(session: &mut Session, path: &str) -> Result<Vec<String>, SessionError> {
    match session.children(path, false) {
        Err(SessionError::Refused { code: ErrorCode::NO_NODE, .. }) => Ok(Vec::new()),
        names => names,
    }
}

fn delete(session: &mut Session, parent: &str, names: &[String]) -> Result<(), SessionError> {
    let mut refused = ErrorCode::OK;
    let mut path = String::new();
    let encode = |number: u64, out: &mut Vec<u8>, xid: i32| {
        path.clear();
        path.extend([parent, "/", &names[number as usize]]);
        Request::Delete(&path).encode(xid, out);
    };
    session.pipeline(names.len() as u64, encode, |_, reply| {
        if refused == ErrorCode::OK && reply.err != ErrorCode::NO_NODE {
            refused = reply.err;
        }
    })?;
    check(refused, || format!("delete the znodes below {parent:?}"))
}

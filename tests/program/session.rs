//! Tests the client library against a server process: requests, chroot, watches, a server restart, and session expiry.

use std::net::TcpListener;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use paddock::client::event::{Change, Event};
use paddock::client::servers::{Host, Servers};
use paddock::client::session::{Options, Session, SessionError};
use paddock::proto::error_code::ErrorCode;
use paddock::proto::records::data::{Acl, Id};

use crate::launcher::{Server, TIMEOUT};

const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;
const CONTAINER: i32 = 4;
const ANY_VERSION: i32 = -1;

/// Starts a server that allows session timeouts as short as 400 ms.
fn start() -> Server {
    Server::standalone("tickTime=200\n")
}

/// Opens a session, retrying until the server grants one.
fn open(server: &Server, options: &Options) -> Session {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match Session::open(&[server.host()], options.clone()) {
            Ok(session) => return session,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        thread::sleep(Duration::from_millis(10));
    }
}

pub(crate) fn entry(perms: i32, scheme: &str, id: &str) -> Acl<'static> {
    Acl { perms, id: Id { scheme: Some(scheme.to_owned().into()), id: Some(id.to_owned().into()) } }
}

pub(crate) fn open_to_all() -> Vec<Acl<'static>> {
    vec![entry(31, "world", "anyone")]
}

fn changed(change: Change, path: &str) -> Option<Event> {
    Some(Event::Changed { change, path: path.to_owned() })
}

#[test]
fn requests_and_watches_stay_below_the_chroot() {
    let server = start();
    let mut root = open(&server, &Options::default());
    assert_eq!(root.create("/app", None, &open_to_all(), 0).expect("created"), "/app");
    let chroot = Servers::resolve(&format!("127.0.0.1:{}/app", server.host().port)).expect("a connection string").chroot;
    let mut app = open(&server, &Options { chroot, ..Options::default() });
    assert_eq!(app.exists("/a", true).expect("answered"), None);
    assert_eq!(app.create("/a", Some(b"1"), &open_to_all(), 0).expect("created"), "/a");
    assert_eq!(app.create("/a/n-", Some(b""), &open_to_all(), SEQUENTIAL).expect("created"), "/a/n-0000000000");
    assert_eq!(app.create("/c", None, &open_to_all(), CONTAINER).expect("created"), "/c");
    assert_eq!(app.wait(Duration::from_secs(10)).expect("connected"), changed(Change::Created, "/a"));
    let (data, stat) = app.get("/a", true).expect("read");
    assert_eq!((data.as_deref(), stat.version, stat.num_children), (Some(&b"1"[..]), 0, 1));
    assert_eq!(app.get("/", false).expect("read").0, None);
    assert_eq!(root.set("/app/a", Some(b"2"), 0).expect("written").version, 1);
    assert_eq!(app.wait(Duration::from_secs(10)).expect("connected"), changed(Change::Data, "/a"));
    assert_eq!(app.wait(Duration::ZERO).expect("connected"), None);
    let mut names = app.children("/", false).expect("listed");
    names.sort();
    assert_eq!((names, app.acl("/a").expect("read")), (vec!["a".to_owned(), "c".to_owned()], open_to_all()));
    let error = app.delete("/a", ANY_VERSION).expect_err("it has a child").to_string();
    assert!(error.starts_with("cannot delete /app/a: "), "{error}");
    app.delete("/a/n-0000000000", ANY_VERSION).expect("deleted");
    app.delete("/a", ANY_VERSION).expect("deleted");
    app.sync("/").expect("synced");
    app.close().expect("closed");
    assert_eq!(root.children("/app", false).expect("listed"), ["c"]);
}

#[test]
fn credentials_are_given_again_after_a_reconnect() {
    let mut server = start();
    let mut session = open(&server, &Options { session_timeout_ms: 4_000, ..Options::default() });
    session.authenticate("digest", "user:password").expect("the scheme is known");
    session.create("/private", Some(b"x"), &[entry(31, "auth", "")], 0).expect("created");
    session.create("/owned", None, &open_to_all(), EPHEMERAL).expect("created");
    let id = session.id();
    server.kill();
    server.relaunch();
    // The first call finds the broken connection, the next one waits for the server.
    assert!(matches!(session.get("/private", false), Err(SessionError::ConnectionLost { .. })));
    assert_eq!(session.get("/private", false).expect("the same session").0.as_deref(), Some(&b"x"[..]));
    let owner = session.exists("/owned", false).expect("answered").expect("the session lives").ephemeral_owner;
    assert_eq!((session.id(), owner), (id, id.0));
    assert_eq!(session.wait(Duration::ZERO).expect("connected"), Some(Event::Missed));
    server.await_port();
    let refused = open(&server, &Options::default()).get("/private", false);
    assert!(matches!(refused, Err(SessionError::Refused { code: ErrorCode::NO_AUTH, .. })));
    let unknown = Options { auth: vec![("nosuch".to_owned(), "x".to_owned())], ..Options::default() };
    assert!(matches!(Session::open(&[server.host()], unknown), Err(SessionError::AuthFailed { .. })));
}

/// An otherwise idle program keeps its session alive by calling `wait` regularly, typically from another thread through a mutex.
#[test]
fn pings_keep_a_session_alive_and_it_expires_without_them() {
    let server = start();
    let short = Options { session_timeout_ms: 4_000, ..Options::default() };
    let session = Mutex::new(open(&server, &short));
    session.lock().expect("no panic").create("/kept", None, &open_to_all(), EPHEMERAL).expect("created");
    let mut forgotten = open(&server, &short);
    forgotten.create("/forgotten", None, &open_to_all(), EPHEMERAL).expect("created");
    let timeout = session.lock().expect("no panic").timeout();
    assert_eq!(timeout, Duration::from_secs(4));
    let begun = Instant::now();
    while begun.elapsed() < timeout * 2 {
        assert_eq!(session.lock().expect("no panic").wait(Duration::ZERO).expect("the session lives"), None);
        thread::sleep(timeout / 40);
    }
    let mut session = session.into_inner().expect("no panic");
    while session.exists("/forgotten", false).expect("answered").is_some() {
        assert!(begun.elapsed() < Duration::from_secs(60), "the session without pings ends");
        thread::sleep(timeout / 40);
    }
    assert!(session.exists("/kept", false).expect("answered").is_some());
    // The first call finds the connection closed. The second reconnects, and learns that the session has expired.
    assert!(matches!(forgotten.get("/", false), Err(SessionError::ConnectionLost { .. } | SessionError::Refused { .. })));
    assert!(matches!(forgotten.get("/", false), Err(SessionError::Expired(_))));
}

#[test]
fn a_session_skips_dead_and_unresponsive_servers() {
    let server = start();
    drop(open(&server, &Options::default()));
    // This listener accepts connections but never responds.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = Host { name: "127.0.0.1".to_owned(), port: listener.local_addr().expect("an address").port() };
    let gone = Host { name: "127.0.0.1".to_owned(), port: 1 };
    let options = Options { connect_timeout: Duration::from_secs(3), ..Options::default() };
    let mut session = Session::open(&[gone, silent, server.host()], options).expect("the third server gives a session");
    assert_eq!(session.server().map(|address| address.port()), Some(server.host().port));
    session.sync("/").expect("synced");
}

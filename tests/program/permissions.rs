//! Tries every operation with each single permission, over the client protocol and through the web page. An operation must succeed with
//! the permissions in its row of [`TABLE`], and with no other.

use std::io::{Read, Write};
use std::net::TcpStream;

use paddock::client::event::Event;
use paddock::client::frames::encode_request;
use paddock::client::session::{Options, Session};
use paddock::proto::error_code::ErrorCode;
use paddock::proto::op_code::OpCode;
use paddock::tree::acl::perms::{ADMIN, ALL, CREATE, DELETE, READ, WRITE};
use paddock_test_ports::free_port;

use crate::launcher::Server;
use crate::operator::SUPER_USER;
use crate::session::{entry, open_to_all};

const USER: &str = "user:password";
const ANY_VERSION: i32 = -1;

/// The name of an operation, the permissions of which it needs one, and a function that returns whether the server allowed it.
type Row = (&'static str, i32, fn(&mut Trial) -> bool);

const TABLE: &[Row] = &[
    ("getData", READ, |trial| trial.on_znode(OpCode::GET_DATA, &[0])),
    ("exists", READ, |trial| trial.on_znode(OpCode::EXISTS, &[0])),
    ("getChildren", READ, |trial| trial.on_znode(OpCode::GET_CHILDREN, &[0])),
    ("getChildren2", READ, |trial| trial.on_znode(OpCode::GET_CHILDREN2, &[0])),
    ("getAllChildrenNumber", READ, |trial| trial.on_znode(OpCode::GET_ALL_CHILDREN_NUMBER, &[])),
    ("getACL", READ | ADMIN, |trial| trial.on_znode(OpCode::GET_ACL, &[])),
    ("getACL with the password's hash", ADMIN, |trial| {
        trial.user.acl(&trial.path).is_ok_and(|acl| acl[0].id.id.as_deref() != Some("user:x"))
    }),
    ("create", CREATE, |trial| trial.request(OpCode::CREATE, &trial.create(0))),
    ("create2", CREATE, |trial| trial.request(OpCode::CREATE2, &trial.create(0))),
    ("createContainer", CREATE, |trial| trial.request(OpCode::CREATE_CONTAINER, &trial.create(4))),
    ("createTTL", CREATE, |trial| trial.request(OpCode::CREATE_TTL, &[trial.create(5), 600_000_i64.to_be_bytes().into()].concat())),
    ("delete", DELETE, |trial| trial.request(OpCode::DELETE, &versioned(&trial.child()))),
    ("setData", WRITE, |trial| trial.request(OpCode::SET_DATA, &trial.set_data())),
    ("setACL", ADMIN, |trial| trial.on_znode(OpCode::SET_ACL, &[open_acl(), int(ANY_VERSION)].concat())),
    ("check in a multi", READ, |trial| trial.in_multi(OpCode::MULTI, OpCode::CHECK, &versioned(&trial.path))),
    ("create in a multi", CREATE, |trial| trial.in_multi(OpCode::MULTI, OpCode::CREATE, &trial.create(0))),
    ("delete in a multi", DELETE, |trial| trial.in_multi(OpCode::MULTI, OpCode::DELETE, &versioned(&trial.child()))),
    ("setData in a multi", WRITE, |trial| trial.in_multi(OpCode::MULTI, OpCode::SET_DATA, &trial.set_data())),
    ("getData in a multiRead", READ, |trial| trial.in_multi(OpCode::MULTI_READ, OpCode::GET_DATA, &unwatched(&trial.path))),
    ("getChildren in a multiRead", READ, |trial| trial.in_multi(OpCode::MULTI_READ, OpCode::GET_CHILDREN, &unwatched(&trial.path))),
    ("event of a persistent watch", READ, |trial| trial.watches_a_change(0)),
    ("event of a recursive watch", READ, |trial| trial.watches_a_change(1)),
    ("missed event of a data watch", READ, |trial| trial.restores_watch(0)),
    ("missed event of an exists watch", READ, |trial| trial.restores_watch(1)),
    ("missed event of a child watch", READ, |trial| trial.restores_watch(2)),
    ("replay to a persistent watch", READ, |trial| trial.restores_watch(3)),
    ("replay to a recursive watch", READ, |trial| trial.restores_watch(4)),
    ("page: data", READ, |trial| trial.page(&format!("data{}", trial.path)).contains("confidential")),
    ("page: details", READ | ADMIN, |trial| trial.page(&format!("znode{}", trial.path)).contains("digest:user:")),
    ("page: ACL", READ | ADMIN, |trial| trial.page(&format!("acl{}", trial.path)).contains("digest:user:")),
    ("page: children", READ, |trial| trial.page(&format!("children?path={}", trial.path)).contains(&trial.child_name())),
    ("page: search", READ, |trial| trial.page(&format!("find?text={}", trial.child_name())).contains(&trial.child())),
    ("page: watches", READ, |trial| {
        trial.owner.exists(&trial.child(), true).expect("the super user may watch");
        trial.page(&format!("watches?text={}", trial.child_name())).contains(&trial.child())
    }),
    ("page: the list of the agents' hosts", READ, |trial| trial.roles().contains(&trial.child_name())),
    ("page: an agent's report", READ, |trial| {
        let acl = trial.owner.acl(&trial.path).expect("the super user may read");
        trial.owner.create(&format!("{}/agents/hosts/a", trial.root), Some(b"{}"), &acl, 0).expect("the super user may create");
        let page = trial.page(&format!("roles?path={}/agents", trial.root));
        assert!(page.starts_with("HTTP/1.1 200"), "{page}");
        !page.contains("does not let you read it")
    }),
];

/// A user, and a znode whose ACL gives that user one permission. The znode has one child with the open ACL.
struct Trial {
    user: Session,
    /// A session of the super user.
    owner: Session,
    admin_port: u16,
    root: String,
    path: String,
}

fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().into()
}

fn text(value: &str) -> Vec<u8> {
    [int(value.len() as i32), value.into()].concat()
}

fn versioned(path: &str) -> Vec<u8> {
    [text(path), int(ANY_VERSION)].concat()
}

fn unwatched(path: &str) -> Vec<u8> {
    [text(path), vec![0]].concat()
}

fn open_acl() -> Vec<u8> {
    [int(1), int(ALL), text("world"), text("anyone")].concat()
}

impl Trial {
    /// Moves on to a new znode. Its name is `hosts`, so that the web page reads it as the agents' list of hosts.
    fn prepare(&mut self, root: String, permission: i32) {
        self.path = format!("{root}/hosts");
        for suffix in ["", "/agents", "/agents/hosts"] {
            self.owner.create(&format!("{root}{suffix}"), None, &open_to_all(), 0).expect("the root is open");
        }
        self.root = root;
        self.user.create(&self.path, Some(b"confidential"), &[entry(permission, "auth", "")], 0).expect("the parent is open");
        self.owner.create(&self.child(), Some(b"{}"), &open_to_all(), 0).expect("the super user may create");
    }

    fn child_name(&self) -> String {
        format!("child-of-{}-", &self.root[1..])
    }

    fn child(&self) -> String {
        format!("{}/{}", self.path, self.child_name())
    }

    fn create(&self, flags: i32) -> Vec<u8> {
        [text(&format!("{}/new", self.path)), text(""), open_acl(), int(flags)].concat()
    }

    fn set_data(&self) -> Vec<u8> {
        [text(&self.path), text("new"), int(ANY_VERSION)].concat()
    }

    fn exchange(&mut self, op: OpCode, body: &[u8]) -> (ErrorCode, Vec<u8>) {
        let mut answer = None;
        let sent = self.user.pipeline(
            1,
            |_, out, xid| encode_request(out, xid, op, |out| out.extend(body)),
            |_, reply| answer = Some((reply.err, reply.body.to_vec())),
        );
        sent.expect("the connection stays open");
        answer.expect("the request is answered")
    }

    fn request(&mut self, op: OpCode, body: &[u8]) -> bool {
        is_allowed(self.exchange(op, body).0)
    }

    fn on_znode(&mut self, op: OpCode, rest: &[u8]) -> bool {
        self.request(op, &[&text(&self.path), rest].concat())
    }

    fn in_multi(&mut self, multi: OpCode, op: OpCode, body: &[u8]) -> bool {
        let (code, reply) = self.exchange(multi, &[int(op.0), vec![0], int(-1), body.into(), int(-1), vec![1], int(-1)].concat());
        assert_eq!(code, ErrorCode::OK);
        // The header of the first result has the operation, a flag and the error.
        is_allowed(ErrorCode(i32::from_be_bytes(reply[5..9].try_into().expect("four bytes"))))
    }

    fn watches_a_change(&mut self, mode: i32) -> bool {
        assert!(self.on_znode(OpCode::ADD_WATCH, &int(mode)), "addWatch needs no permission");
        self.owner.set(&self.path, None, ANY_VERSION).expect("the super user may write");
        self.has_event()
    }

    /// Sends the znode's path in one of the five lists of setWatches2, as a client does that has seen no txn yet.
    fn restores_watch(&mut self, list: usize) -> bool {
        let mut lists = vec![int(0); 5];
        lists[list] = [int(1), text(&self.path)].concat();
        assert!(self.request(OpCode::SET_WATCHES2, &[vec![0; 8], lists.concat()].concat()), "setWatches needs no permission");
        self.has_event()
    }

    /// Whether the user has received an event for the znode. Events precede the reply to a later request.
    fn has_event(&mut self) -> bool {
        self.user.sync("/").expect("sync needs no permission");
        let events = Vec::from_iter(std::iter::from_fn(|| self.user.next_event()));
        events.iter().any(|event| matches!(event, Event::Changed { path, .. } if *path == self.path))
    }

    fn roles(&self) -> String {
        self.page(&format!("roles?path={}", self.root))
    }

    fn page(&self, resource: &str) -> String {
        let mut socket = TcpStream::connect(("127.0.0.1", self.admin_port)).expect("the port is open");
        let request =
            format!("GET /page/{resource} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nAuthorization: digest {USER}\r\n\r\n");
        let mut answer = String::new();
        socket.write_all(request.as_bytes()).and_then(|()| socket.read_to_string(&mut answer)).expect("the server answers and closes");
        assert!(answer.starts_with("HTTP/1.1 200") || answer.contains("NO_AUTH"), "{resource}: {answer}");
        answer
    }
}

fn is_allowed(code: ErrorCode) -> bool {
    assert!([ErrorCode::OK, ErrorCode::NO_AUTH].contains(&code), "the request fails for another reason: {code:?}");
    code == ErrorCode::OK
}

#[test]
fn each_operation_needs_its_own_permission() {
    let admin_port = free_port();
    let server = Server::standalone(&format!(
        "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={admin_port}\nextendedTypesEnabled=true\nforceSync=no\n\
         paddock.watchReplayBytes=1MiB\n{SUPER_USER}"
    ));
    let [user, owner] = [USER, "super:secret"].map(|credentials| {
        let options = Options { auth: vec![("digest".to_owned(), credentials.to_owned())], ..Options::default() };
        Session::open(&[server.host()], options).expect("the server grants a session")
    });
    let mut trial = Trial { user, owner, admin_port, root: String::new(), path: String::new() };
    let mut wrong = Vec::new();
    for (row, (name, needed, operation)) in TABLE.iter().enumerate() {
        for (permission, label) in [(0, "no"), (READ, "READ"), (WRITE, "WRITE"), (CREATE, "CREATE"), (DELETE, "DELETE"), (ADMIN, "ADMIN")] {
            trial.prepare(format!("/{row}-{permission}"), permission);
            let is_allowed = operation(&mut trial);
            if is_allowed != (needed & permission != 0) {
                wrong.push(format!("{name} is {} with {label} permission", if is_allowed { "allowed" } else { "refused" }));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

//! Tests that a server without SASL logs the clients that try to use it.

use paddock::client::session::{Options, Session};
use paddock::proto::op_code::OpCode;
use paddock::proto::records::client::GetSaslRequest;
use rustix::process::Signal;

use crate::launcher::Server;

#[test]
fn a_sasl_login_without_a_jaas_section_is_logged_at_a_limited_rate() {
    let mut server = Server::standalone("forceSync=no\n");
    for _ in 0..200 {
        let mut session = Session::open(&[server.host()], Options::default()).expect("a session");
        let reply = session.call("log in", OpCode::SASL, &GetSaslRequest { token: Some(Vec::new().into()) }).expect("no error code");
        assert_eq!(reply, (-1_i32).to_be_bytes(), "a null token, as in ZooKeeper");
        session.close().expect("the session continues");
    }
    // The log is written in order, so this line follows those of the logins.
    server.send(Signal::USR1);
    server.wait_until(|server| server.log().contains("SIGUSR1"));
    assert!((1..150).contains(&server.log().matches("no JAAS section Server").count()), "{}", server.log());
}

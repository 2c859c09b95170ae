//! Tests the conditions of writes over HTTP that the client protocol lacks. `compat-tests/web` covers the rest of the API.

use std::io::{Read, Write};
use std::net::TcpStream;

use paddock_test_ports::free_port;
use serde_json::Value;

use crate::launcher::Server;

fn call(port: u16, method: &str, target: &str) -> Value {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the port is open");
    let request = format!("{method} /v1/data{target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    let mut answer = String::new();
    socket.write_all(request.as_bytes()).and_then(|()| socket.read_to_string(&mut answer)).expect("the server answers and closes");
    serde_json::from_str(answer.split_once("\r\n\r\n").expect("a response").1).expect("JSON")
}

#[test]
fn a_deletion_spares_a_recreated_znode_and_unexpected_children() {
    let port = free_port();
    let _server = Server::standalone(&format!("admin.enableServer=true\nadmin.serverPort={port}\nadmin.data.enabled=true\n"));
    let create = |path| call(port, "POST", path)["stat"]["czxid"].as_str().expect("the znode is new").to_owned();
    let delete = |query: &str| call(port, "DELETE", &format!("/a?recursive&version=0&{query}"));
    let old = create("/a");
    assert_eq!(delete("")["deleted"], 1);
    let new = create("/a");
    create("/a/b/c?parents");
    assert_eq!(delete(&format!("czxid={old}"))["error"], "BAD_VERSION");
    assert_eq!(delete("maxChildren=0")["error"], "NOT_EMPTY");
    assert_eq!(delete(&format!("czxid={new}&maxChildren=1"))["deleted"], 3);
}

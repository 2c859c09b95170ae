//! Socket-level tests of behavior that `compat-tests/admin` cannot trigger on loopback or through a command.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::guard::Guard;
use crate::listener::Port;
use crate::{Options, Reply, Request, Response, connection};

/// Sends one request to a server configured as a non-loopback port, whose handler echoes a body of up to 8 bytes in a header.
async fn exchange(allowed_hosts: &[&str], headers: &str, body: &str) -> String {
    let handler = |mut request: Request| -> Reply {
        Box::pin(async move {
            match request.body(8).await {
                Ok(body) => Response::empty(200).with_header("echo", String::from_utf8_lossy(&body)),
                Err(refusal) => refusal,
            }
        })
    };
    let options = Options { allowed_hosts: allowed_hosts.iter().map(ToString::to_string).collect(), ..Options::default() };
    let port = Arc::new(Port { guard: Guard::new(&options, false), options, handler: Arc::new(handler) });
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
    let (socket, peer) = listener.accept().await.expect("a connection");
    tokio::spawn(connection::serve(port, socket, peer, Arc::default()));
    client.write_all(format!("POST /a HTTP/1.1\r\nConnection: close\r\n{headers}\r\n\r\n{body}").as_bytes()).await.expect("open");
    let mut response = String::new();
    client.read_to_string(&mut response).await.expect("a response");
    response
}

#[tokio::test]
async fn on_a_non_loopback_port_only_browsers_need_a_known_host_name() {
    for (allowed, header, status) in [
        (&[][..], "User-Agent: Prometheus/3", "200"),
        (&[], "User-Agent: Mozilla/5.0", "403"),
        (&[], "User-Agent: forged\r\nAccept-Language:", "403"),
        (&["other.example"], "User-Agent: Prometheus/3", "403"),
        (&["https://ZK.example:8443/"], "User-Agent: Mozilla/5.0", "200"),
        (&["*"], "Origin: http://zk.example", "200"),
        (&["*"], "Origin: http://other.example", "403"),
    ] {
        assert_eq!(&exchange(allowed, &format!("Host: zk.example\r\n{header}"), "").await[9..12], status, "{allowed:?} {header}");
    }
}

#[tokio::test]
async fn a_refusal_names_its_code_in_a_header() {
    let response = exchange(&["other.example"], "Host: zk.example", "").await;
    assert!(response.to_lowercase().contains("\r\npaddock-refusal: unknown-host\r\n"), "{response}");
}

#[tokio::test]
async fn body_size_is_limited_and_header_injection_is_prevented() {
    assert!(exchange(&[], "Content-Length: 8", "a\r\nX: ü").await.contains("echo: a%0D%0AX: %C3%BC\r\n"));
    assert!(exchange(&[], "Content-Length: 9", "").await.starts_with("HTTP/1.1 413"));
    assert!(exchange(&[], "Transfer-Encoding: chunked", &"5\r\n12345\r\n".repeat(2)).await.starts_with("HTTP/1.1 413"));
}

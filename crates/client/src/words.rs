//! Sends four-letter words, which query a server's state without a session.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::cause::ConnectionCause;
use super::servers::Host;
use super::socket::Socket;
use super::transport::Transport;

/// The time limit for one four-letter word, from connecting to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of an answer, in bytes; `mntr` of a server with many namespaces is the longest.
const ANSWER_BYTES_MAX: usize = 4 << 20;
const MAY_REQUIRE_TLS: &str = "the port may require TLS";

/// The result of a four-letter word.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The answer.
    Text(String),
    /// The word is not in the whitelist.
    NotAllowed,
    /// The server is not currently serving requests.
    NotServing,
    /// There is no answer; the text says why.
    None(String),
}

/// Sends a word and reads the answer.
#[must_use]
pub fn ask(addresses: &[SocketAddr], word: &str) -> Answer {
    answer(word, &|deadline| Socket::connect(addresses, deadline)).0
}

/// Like [`ask`], but takes a host name and supports TLS.
#[must_use]
pub fn ask_host(host: &Host, transport: &Transport, word: &str) -> Answer {
    ask_host_with_cause(host, transport, word).0
}

/// Like [`ask_host`], but also returns the cause of an [`Answer::None`], if it is known.
#[must_use]
pub fn ask_host_with_cause(host: &Host, transport: &Transport, word: &str) -> (Answer, Option<ConnectionCause>) {
    paddock_dial::wait_for_any(&[host.name.as_str()], Instant::now() + paddock_dial::LOOKUP_LIMIT);
    answer(word, &|deadline| Socket::open(host, transport, deadline))
}

fn answer(word: &str, connect: &dyn Fn(Instant) -> io::Result<Socket>) -> (Answer, Option<ConnectionCause>) {
    let deadline = Instant::now() + TIMEOUT;
    match connect(deadline).and_then(|socket| exchange(socket, word, deadline)).and_then(|bytes| classify(&bytes)) {
        Ok(answer) => (answer, None),
        Err(error) => (Answer::None(error.to_string()), ConnectionCause::of(&error)),
    }
}

fn exchange(mut socket: Socket, word: &str, deadline: Instant) -> io::Result<Vec<u8>> {
    socket.send(word.as_bytes(), deadline)?;
    let mut answer = Vec::new();
    while socket.receive(&mut answer, ANSWER_BYTES_MAX, deadline)? {}
    Ok(answer)
}

fn classify(bytes: &[u8]) -> io::Result<Answer> {
    let text = String::from_utf8_lossy(bytes);
    if text.contains("is not executed because it is not in the whitelist") {
        return Ok(Answer::NotAllowed);
    }
    if text.contains("not currently serving requests") {
        return Ok(Answer::NotServing);
    }
    if bytes.is_empty() {
        return Err(ConnectionCause::MayRequireTls.error(format!("it closed the connection without an answer; {MAY_REQUIRE_TLS}")));
    }
    if text.chars().any(|c| c.is_control() && !c.is_whitespace()) {
        return Err(ConnectionCause::MayRequireTls.error(format!("its answer is not text; {MAY_REQUIRE_TLS}")));
    }
    Ok(Answer::Text(text.into_owned()))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn responses_are_classified() {
        assert_eq!(classify(b"imok").expect("an answer"), Answer::Text("imok".to_owned()));
        assert_eq!(classify(b"mntr is not executed because it is not in the whitelist.\n").expect("an answer"), Answer::NotAllowed);
        assert_eq!(classify(b"This ZooKeeper instance is not currently serving requests\n").expect("an answer"), Answer::NotServing);
        for bytes in [&[][..], &[0x15, 3, 3, 0, 2, 2, 80]] {
            let error = classify(bytes).expect_err("no answer");
            assert_eq!(ConnectionCause::of(&error), Some(ConnectionCause::MayRequireTls));
            assert!(error.to_string().contains(MAY_REQUIRE_TLS), "{error}");
        }
    }

    #[test]
    fn an_endless_response_stops_at_the_size_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let flood = thread::spawn(move || {
            let (mut socket, _) = listener.accept().expect("a connection");
            let mut word = [0; 4];
            socket.read_exact(&mut word).expect("a word");
            while socket.write_all(&[b'a'; 4096]).is_ok() {}
            word
        });
        let answer = ask(&[address], "mntr");
        assert_eq!(answer, Answer::None(format!("it sent more than {ANSWER_BYTES_MAX} bytes")));
        assert_eq!(&flood.join().expect("ends"), b"mntr");
    }

    #[test]
    fn a_closed_port_gives_no_answer() {
        let address = SocketAddr::from(([127, 0, 0, 1], paddock_test_ports::free_port()));
        assert!(matches!(ask(&[address], "ruok"), Answer::None(_)));
        assert_eq!(ask(&[], "ruok"), Answer::None("the host name does not resolve to an address".to_owned()));
    }
}

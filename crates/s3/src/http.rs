//! One HTTP/1.1 request on a connection of its own, within bounds on time and size.

use std::io;
use std::time::{Duration, Instant};

use httparse::Status;
use paddock_client::servers::Host;
use paddock_client::socket::Socket;
use paddock_client::transport::Transport;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without any progress.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Time for a whole answer, so that a server that sends byte by byte holds nobody for ever.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(600);
const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 128;
const SEND_BYTES: usize = 64 << 10;

pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) body: Vec<u8>,
}

/// How the end of a body is known.
enum Framing {
    Length(usize),
    Chunks,
    EndOfConnection,
}

struct Incoming {
    socket: Socket,
    input: Vec<u8>,
    bytes_max: usize,
    deadline: Instant,
}

pub(crate) fn exchange(host: &Host, transport: &Transport, head: &str, body: &[u8], bytes_max: usize) -> io::Result<Answer> {
    let socket = Socket::open(host, transport, Instant::now() + CONNECT_TIMEOUT)?;
    let mut incoming =
        Incoming { socket, input: Vec::new(), bytes_max: bytes_max + HEAD_BYTES_MAX, deadline: Instant::now() + ANSWER_TIME_MAX };
    let socket = &mut incoming.socket;
    socket.handshake(Instant::now() + SILENCE_MAX)?;
    match [head.as_bytes()].into_iter().chain(body.chunks(SEND_BYTES)).try_for_each(|part| socket.send(part, Instant::now() + SILENCE_MAX))
    {
        Ok(()) => incoming.answer(),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Err(error),
        // A server that refuses a request may close the connection before it has read the body.
        Err(error) => incoming.answer().map_err(|_| error),
    }
}

fn not_http() -> io::Error {
    io::Error::other("the answer is not HTTP; check http:// or https:// and the port in AWS_ENDPOINT_URL")
}

impl Incoming {
    fn read(&mut self) -> io::Result<bool> {
        self.socket.receive(&mut self.input, self.bytes_max, self.deadline.min(Instant::now() + SILENCE_MAX))
    }

    fn read_more(&mut self) -> io::Result<()> {
        if self.read()? { Ok(()) } else { Err(io::Error::other("the connection ended before the answer was complete")) }
    }

    fn take(&mut self, length: usize) -> io::Result<Vec<u8>> {
        while self.input.len() < length {
            self.read_more()?;
        }
        let rest = self.input.split_off(length);
        Ok(std::mem::replace(&mut self.input, rest))
    }

    fn answer(&mut self) -> io::Result<Answer> {
        let (status, framing) = self.head()?;
        let body = match framing {
            Framing::Length(length) => self.take(length)?,
            Framing::Chunks => self.chunks()?,
            Framing::EndOfConnection => {
                while self.read()? {}
                std::mem::take(&mut self.input)
            }
        };
        Ok(Answer { status, body })
    }

    fn head(&mut self) -> io::Result<(u16, Framing)> {
        loop {
            let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
            let mut head = httparse::Response::new(&mut headers);
            let Status::Complete(length) = head.parse(&self.input).map_err(|_| not_http())? else {
                if self.input.len() > HEAD_BYTES_MAX {
                    return Err(not_http());
                }
                self.read_more()?;
                continue;
            };
            let header = |name| head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
            let status = head.code.unwrap_or_default();
            let framing = match (header("transfer-encoding"), header("content-length")) {
                _ if status == 204 => Framing::Length(0),
                (Some(_), _) => Framing::Chunks,
                (None, Some(length)) => Framing::Length(String::from_utf8_lossy(length.value).trim().parse().map_err(|_| not_http())?),
                (None, None) => Framing::EndOfConnection,
            };
            self.input.drain(..length);
            // A status below 200 announces the answer.
            if status >= 200 {
                return Ok((status, framing));
            }
        }
    }

    fn chunks(&mut self) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let Status::Complete((start, length)) = httparse::parse_chunk_size(&self.input).map_err(|_| not_http())? else {
                self.read_more()?;
                continue;
            };
            if length == 0 {
                return Ok(body);
            }
            if length > (self.bytes_max - body.len()) as u64 {
                return Err(io::Error::other(format!("it sent more than {} bytes", self.bytes_max)));
            }
            let end = start + length as usize;
            body.extend_from_slice(&self.take(end + "\r\n".len())?[start..end]);
        }
    }
}

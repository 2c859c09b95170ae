//! Reads and writes length-prefixed DNS messages over TCP (RFC 1035, 4.2.2).

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::system::clock::Moment;

/// Reads one message. `time` limits the whole message, so that a slow sender cannot keep the connection busy.
pub(crate) fn read(mut stream: &TcpStream, bytes_max: u16, time: Duration) -> io::Result<Vec<u8>> {
    let deadline = Moment::now() + time;
    let mut take = |count: u16| {
        let mut bytes = vec![0; count.into()];
        let mut filled = 0;
        while filled < bytes.len() {
            // After the deadline, the remaining time is zero. `set_read_timeout` rejects that value, which ends the read.
            stream.set_read_timeout(Some(deadline.remaining()))?;
            match stream.read(&mut bytes[filled..]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(bytes)
    };
    let length = take(2).map(|bytes| u16::from_be_bytes([bytes[0], bytes[1]]))?;
    if length > bytes_max { Err(io::ErrorKind::InvalidData.into()) } else { take(length) }
}

pub(crate) fn write(mut stream: &TcpStream, message: &[u8], time: Duration) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.set_write_timeout(Some(time))?;
    stream.write_all(&[&length.to_be_bytes(), message].concat())
}

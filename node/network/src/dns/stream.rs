//! DNS messages over TCP, each prefixed with its length. The time limits apply to whole messages.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::message::STREAM;
use crate::time::now;

/// The time that remains until `until`; an error if the deadline has passed.
fn left(until: Instant) -> io::Result<Duration> {
    let left = until.saturating_duration_since(now());
    if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
}

/// Reads a message.
pub(super) fn read(stream: &mut TcpStream, until: Instant) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    fill(stream, &mut length, until)?;
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    fill(stream, &mut message, until)?;
    Ok(message)
}

fn fill(stream: &mut TcpStream, mut buffer: &mut [u8], until: Instant) -> io::Result<()> {
    while !buffer.is_empty() {
        stream.set_read_timeout(Some(left(until)?))?;
        match stream.read(buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => buffer = &mut buffer[length..],
        }
    }
    Ok(())
}

/// Writes a message.
pub(super) fn write(stream: &mut TcpStream, message: &[u8], until: Instant) -> io::Result<()> {
    let message = &message[..message.len().min(STREAM)];
    let length = u16::try_from(message.len()).unwrap_or(u16::MAX).to_be_bytes();
    let bytes = [&length[..], message].concat();
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        stream.set_write_timeout(Some(left(until)?))?;
        let written = stream.write(rest)?;
        rest = &rest[written..];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};
    use std::thread;

    use super::*;

    #[test]
    fn a_client_that_sends_byte_by_byte_gets_no_more_time() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let client = thread::spawn(move || {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(&[0, 200]).unwrap();
            // Keep writing until the server closes the connection.
            while stream.write_all(&[0]).is_ok() {
                thread::park_timeout(Duration::from_millis(20));
            }
        });
        let (mut stream, _) = listener.accept().unwrap();
        let began = now();
        let error = read(&mut stream, began + Duration::from_millis(200)).unwrap_err();
        let is_late = matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock);
        assert!(is_late && began.elapsed() < Duration::from_secs(2), "{error}");
        drop(stream);
        client.join().unwrap();
    }
}

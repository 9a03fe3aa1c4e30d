//! A connection to a TPM: sends commands, and frees the handles that they create.

use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use super::error::Error;
use super::wire::{Reader, joined};

const FLUSH_CONTEXT: u32 = 0x165;
const GET_CAPABILITY: u32 = 0x17a;
/// `TPM_RC_YIELDED`, `TPM_RC_TESTING` and `TPM_RC_RETRY`.
const TRY_AGAIN: [u32; 3] = [0x908, 0x90a, 0x922];
const HEADER_BYTES: usize = 10;
const RESPONSE_MAX: usize = 4096;
/// Time for an answer on a socket. The kernel has its own limits for a device.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// An open TPM.
pub(super) struct Device {
    file: File,
    handles: Vec<u32>,
}

impl Device {
    /// Opens a character device, or the socket of an emulator.
    pub(super) fn open(place: &Path) -> Result<Self, Error> {
        let missing = || Error::Missing(place.to_owned());
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => missing(),
            _ => error.into(),
        };
        let kind = fs::metadata(place).map_err(failed)?.file_type();
        if kind.is_char_device() {
            let file = File::options().read(true).write(true).open(place).map_err(failed)?;
            return Ok(Self { file, handles: Vec::new() });
        }
        if !kind.is_socket() {
            return Err(missing());
        }
        let socket = connect(place).map_err(failed)?;
        let mut device = Self { file: OwnedFd::from(socket).into(), handles: Vec::new() };
        device.flush_leftovers()?;
        Ok(device)
    }

    /// Frees the objects and sessions of a killed client. The kernel does this for a device. An emulator does not,
    /// and serves one client at a time.
    fn flush_leftovers(&mut self) -> Result<(), Error> {
        const HANDLES: u32 = 1;
        for first in [0x8000_0000, 0x0200_0000] {
            let query = [HANDLES, first, 64].map(u32::to_be_bytes).concat();
            let answer = self.call(GET_CAPABILITY, &[], &[], &query)?;
            let mut answer = Reader(&answer);
            let _more_and_capability = answer.take(5)?;
            for _ in 0..answer.number()? {
                self.call(FLUSH_CONTEXT, &[answer.number()?], &[], &[])?;
            }
        }
        Ok(())
    }

    /// Sends a command, and returns what follows the header of the response.
    pub(super) fn call(
        &mut self,
        command: u32,
        handles: &[u32],
        authorization: &[u8],
        parameters: &[u8],
    ) -> Result<Vec<u8>, Error> {
        let size = |bytes: usize| u32::try_from(bytes).expect("commands are short").to_be_bytes();
        let mut body: Vec<u8> = handles.iter().flat_map(|it| it.to_be_bytes()).collect();
        if !authorization.is_empty() {
            body.extend(size(authorization.len()));
            body.extend(authorization);
        }
        body.extend(parameters);
        let tag = [0x80, if authorization.is_empty() { 1 } else { 2 }];
        let frame =
            joined(&[&tag, &size(HEADER_BYTES + body.len()), &command.to_be_bytes(), &body]);
        for attempt in 0..9 {
            self.file.write_all(&frame)?;
            match response(&mut self.file)? {
                (0, body) => return Ok(body),
                (code, _) if TRY_AGAIN.contains(&code) => pause(attempt),
                (code, _) => return Err(Error::Refused { command, code }),
            }
        }
        Err(Error::Busy)
    }

    /// Reads a new handle from a response. The handle is freed with this connection.
    pub(super) fn adopt(&mut self, answer: &mut Reader<'_>) -> Result<u32, Error> {
        answer.number().inspect(|handle| self.handles.push(*handle))
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        while let Some(handle) = self.handles.pop() {
            if matches!(self.call(FLUSH_CONTEXT, &[handle], &[], &[]), Err(Error::Busy)) {
                return;
            }
        }
    }
}

/// Sets the time limits first, since connecting waits while the emulator's queue is full.
fn connect(place: &Path) -> io::Result<UnixStream> {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, socket_with};
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    let socket = UnixStream::from(socket);
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    socket.set_write_timeout(Some(ANSWER_WITHIN))?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(place)?)?;
    Ok(socket)
}

#[expect(clippy::disallowed_methods, reason = "this client runs on a thread that may block")]
fn pause(attempt: u32) {
    std::thread::sleep(Duration::from_millis(10 << attempt));
}

/// Reads the code and the body of a response. Old kernels drop what the first read leaves.
pub(super) fn response(from: &mut dyn Read) -> Result<(u32, Vec<u8>), Error> {
    let mut from = io::BufReader::with_capacity(RESPONSE_MAX, from);
    let mut header = [0; HEADER_BYTES];
    from.read_exact(&mut header)?;
    let mut header = Reader(&header);
    let (tag, size, code) = (header.take(2)?, header.number()? as usize, header.number()?);
    if !matches!(tag, [0x80, 1 | 2]) || !(HEADER_BYTES..=RESPONSE_MAX).contains(&size) {
        return Err(Error::Malformed);
    }
    let mut body = vec![0; size - HEADER_BYTES];
    from.read_exact(&mut body)?;
    Ok((code, body))
}

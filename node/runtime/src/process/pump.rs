//! Copies a program's output from its pipes into its log, and to attached clients.
//!
//! The copying runs in a separate thread or fork of the supervisor, so that the supervisor can reap processes
//! without waiting for the disk.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, sync_channel};
use std::{io, thread};

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, ioctl_fionbio, read};

use super::console::Console;
use super::source::Source;
use crate::logs::{LogStream, LogWriter};

/// Bytes per read: the default capacity of a pipe.
const CHUNK: usize = 64 * 1024;

/// Starts copying. The returned receiver is notified when both pipes are closed and all output is written.
pub(super) fn start(
    stdout: OwnedFd,
    stderr: OwnedFd,
    log: LogWriter,
    console: Option<Console>,
) -> io::Result<Receiver<()>> {
    let (done, heard) = sync_channel(1);
    let streams = [(LogStream::Stdout, stdout), (LogStream::Stderr, stderr)];
    let open = streams.map(|(stream, pipe)| (Source::own(stream), File::from(pipe))).into();
    thread::Builder::new().name("output".into()).spawn(move || {
        pump(open, log, console);
        done.send(()).ok();
    })?;
    Ok(heard)
}

/// Copies until all pipes are closed and all output is written.
pub(super) fn pump(
    mut open: Vec<(Source, File)>,
    mut log: LogWriter,
    mut console: Option<Console>,
) {
    // A program can open its own pipe for reading, and empty it between `poll` and `read`. A blocking read would
    // then hold up the other pipes and the attached clients.
    for (_, pipe) in &open {
        ioctl_fionbio(pipe, true).ok();
    }
    // The buffer is not zeroed, so a program with little output uses little memory.
    let mut chunk = Vec::with_capacity(CHUNK);
    while !open.is_empty() {
        // While a client has not read the earlier output, the pipes are not polled for input. `poll` still reports
        // a pipe that has no writers left, so the final output is read anyway.
        let is_behind = console.as_ref().is_some_and(Console::is_behind);
        let wanted = if is_behind { PollFlags::empty() } else { PollFlags::IN };
        let mut polled: Vec<PollFd<'_>> =
            open.iter().map(|(_, pipe)| PollFd::new(pipe, wanted)).collect();
        polled.extend(console.iter().flat_map(Console::watched));
        match poll(&mut polled, None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(_broken) => break,
        }
        let ready: Vec<bool> = polled.iter().map(|polled| !polled.revents().is_empty()).collect();
        let mut ready = ready.into_iter();
        console.iter_mut().for_each(Console::serve);
        open.retain_mut(|(source, pipe)| {
            if !ready.next().unwrap_or(false) {
                return true;
            }
            chunk.clear();
            match read(pipe, spare_capacity(&mut chunk)) {
                Ok(0) => {
                    source.end(&mut log);
                    false
                }
                Ok(_) => {
                    source.push(&mut log, &chunk);
                    if let Some((console, stream)) = console.as_mut().zip(source.own_stream()) {
                        console.show(stream, &chunk);
                    }
                    true
                }
                Err(error) => matches!(error, Errno::INTR | Errno::AGAIN),
            }
        });
        log.flush();
    }
    log.finish();
    console.into_iter().for_each(Console::close);
}

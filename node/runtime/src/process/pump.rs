//! Copies a program's output from its pipes into its log.
//!
//! It runs in a separate thread or fork of the supervisor, so that reaping never waits for the disk.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, sync_channel};
use std::{io, thread};

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, read};

use super::source::Source;
use crate::logs::{LogStream, LogWriter};

/// Bytes per read: the default capacity of a pipe.
const CHUNK: usize = 64 * 1024;

/// Starts copying; the receiver is notified when both pipes have ended and everything is written.
pub(super) fn start(stdout: OwnedFd, stderr: OwnedFd, log: LogWriter) -> io::Result<Receiver<()>> {
    let (done, heard) = sync_channel(1);
    let streams = [(LogStream::Stdout, stdout), (LogStream::Stderr, stderr)];
    let open = streams.map(|(stream, pipe)| (Source::own(stream), File::from(pipe))).into();
    thread::Builder::new().name("output".into()).spawn(move || {
        pump(open, log);
        done.send(()).ok();
    })?;
    Ok(heard)
}

/// Copies until all pipes have ended and everything is written.
pub(super) fn pump(mut open: Vec<(Source, File)>, mut log: LogWriter) {
    // It is not filled with zeros, so a program with little output takes little memory.
    let mut chunk = Vec::with_capacity(CHUNK);
    while !open.is_empty() {
        let mut polled: Vec<PollFd<'_>> =
            open.iter().map(|(_, pipe)| PollFd::new(pipe, PollFlags::IN)).collect();
        match poll(&mut polled, None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(_broken) => break,
        }
        let ready: Vec<bool> = polled.iter().map(|polled| !polled.revents().is_empty()).collect();
        let mut ready = ready.into_iter();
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
                    true
                }
                Err(error) => error == Errno::INTR,
            }
        });
        log.flush();
    }
    log.finish();
}

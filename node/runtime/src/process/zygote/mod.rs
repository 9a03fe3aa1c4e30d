//! The zygote: a process of this binary that the daemon starts once, and that forks a supervisor for each task.
//!
//! A forked supervisor shares its memory with the zygote. A separately executed supervisor needs several
//! milliseconds of CPU time to start, and 0.7 MiB of private memory because the binary's pointers are relocated.
//! Without a zygote, supervisors are executed.
//!
//! `handle` is the daemon's side, and `server` is the zygote itself. The zygote has one thread, no files of any
//! task, and nothing of a task in its memory except the path of a run directory.

mod handle;
mod message;
mod server;
mod title;

pub(super) use handle::{Home, Zygote};
pub(super) use server::{ARGUMENT, run};

//! The zygote: a process of this binary that the daemon starts once, and that forks a supervisor for each task.
//!
//! A forked supervisor shares its memory with the zygote. A separately executed supervisor takes several
//! milliseconds of CPU time to start. It also needs 0.7 MiB of private memory, because the binary's pointers are
//! relocated. If there is no zygote, the daemon executes each supervisor separately.
//!
//! `handle` is the daemon's side, and `server` is the zygote itself. The zygote has one thread and holds no files
//! of any task. The only task data in its memory is the path of a run directory.

mod handle;
mod message;
mod server;
mod title;

pub(super) use handle::{Home, Zygote};
pub(super) use server::{ARGUMENT, run};

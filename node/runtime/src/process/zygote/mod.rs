//! The zygote: a process that forks a supervisor for each task. The daemon starts the zygote once, from the
//! daemon's own binary.
//!
//! Forking is cheap, because a forked supervisor shares its memory with the zygote. In contrast, a separately
//! executed supervisor takes several milliseconds of CPU time to start. Such a supervisor also needs 0.7 MiB of
//! private memory, because the loader writes to the binary's pages when it relocates pointers. If there is no
//! zygote, the daemon executes each supervisor separately.
//!
//! `handle` is the daemon's side, and `server` is the zygote itself. The zygote has one thread and holds no files
//! of any task. The only task data in its memory is the path of a task's run directory, where the supervisor keeps
//! its files.

mod handle;
mod message;
mod server;
mod title;

pub(super) use handle::{Home, Zygote};
pub(super) use server::{ARGUMENT, run};

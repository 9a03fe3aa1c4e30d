//! Runs threads of this program in network namespaces.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use anyhow::{Context as _, Result, anyhow};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// A network namespace.
#[derive(Debug, Clone)]
pub(crate) struct Namespace(Arc<File>);

/// A thread in a network namespace.
#[derive(Debug)]
pub(crate) struct Thread<T>(JoinHandle<Result<T>>);

impl Namespace {
    /// The namespace that `ip netns` shows with this name.
    pub(crate) fn named(name: &str) -> Result<Self> {
        Self::open(&format!("/run/netns/{name}"))
    }

    /// The namespace of a process.
    pub(crate) fn of(process: u32) -> Result<Self> {
        Self::open(&format!("/proc/{process}/ns/net"))
    }

    fn open(path: &str) -> Result<Self> {
        Ok(Self(Arc::new(File::open(path).with_context(|| format!("open {path}"))?)))
    }

    /// Starts a thread in the namespace.
    pub(crate) fn start<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Thread<T> {
        let network = self.0.clone();
        Thread(thread::spawn(move || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        }))
    }

    /// Runs `work` in the namespace, and blocks until `work` returns. Sockets that `work` opens stay in the
    /// namespace.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.start(work).result()
    }
}

impl<T> Thread<T> {
    /// Blocks until the thread ends.
    pub(crate) fn result(self) -> Result<T> {
        self.0.join().unwrap_or_else(|_panic| Err(anyhow!("a thread has panicked")))
    }
}

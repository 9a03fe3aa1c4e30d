//! One simulated node: a real forwarder, whose outputs are collected instead of sent.

use std::cell::RefCell;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use swarm_model::id::NodeId;

use super::faults::DIRECT_MAX;
use crate::kernel::TUN_HEADER;
use crate::plane::forward::Forwarder;
use crate::plane::paths::Paths;
use crate::plane::peers::{Destination, Peers};
use crate::plane::wire::Wire;

/// Something that a data plane has written.
#[derive(Debug)]
pub(super) enum Output {
    Direct(SocketAddr, Vec<u8>),
    Mesh(NodeId, Vec<u8>),
    Packet(Vec<u8>),
}

#[derive(Debug, Default)]
pub(super) struct Outputs(pub(super) RefCell<Vec<Output>>);

impl Wire for Outputs {
    fn frames_max(&self) -> usize {
        64
    }

    fn send_frames(&self, to: SocketAddr, each: usize, frames: &[u8]) {
        self.0.borrow_mut().extend(frames.chunks(each).map(|it| Output::Direct(to, it.to_vec())));
    }

    fn send_message(&self, to: SocketAddr, frame: &[u8], is_probe: bool) -> io::Result<()> {
        if is_probe && frame.len() > DIRECT_MAX {
            return Err(io::Error::from_raw_os_error(libc::EMSGSIZE));
        }
        self.send_frames(to, frame.len(), frame);
        Ok(())
    }

    fn relay(&self, to: NodeId, each: usize, frames: &[u8]) {
        self.0.borrow_mut().extend(frames.chunks(each).map(|it| Output::Mesh(to, it.to_vec())));
    }

    fn give(&self, _place: Destination, _header: &[u8; TUN_HEADER], packet: &[u8]) {
        self.0.borrow_mut().push(Output::Packet(packet.to_vec()));
    }
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) address: SocketAddr,
    pub(super) peers: Arc<Peers>,
    pub(super) paths: Arc<Paths>,
    pub(super) forwarder: Forwarder<Outputs>,
    /// When the paths are checked next.
    pub(super) next_check: Option<Instant>,
    wakeups: u64,
}

impl Node {
    pub(super) fn new(address: SocketAddr) -> Self {
        let (peers, paths) = (Arc::new(Peers::new().unwrap()), Arc::new(Paths::default()));
        let forwarder = Forwarder::new(Outputs::default(), peers.clone(), paths.clone());
        let (next_check, wakeups) = Default::default();
        Self { address, peers, paths, forwarder, next_check, wakeups }
    }

    /// Stands in for the thread that checks the paths: runs a round if the thread was woken, or its time has come.
    pub(super) fn check_if_due(&mut self, now: Instant) {
        let is_woken = std::mem::replace(&mut self.wakeups, self.paths.wakeups()) != self.wakeups;
        if is_woken || self.next_check.is_some_and(|at| at <= now) {
            self.next_check = self.paths.check_all(&self.peers, |peer| self.forwarder.check(peer));
            assert!(self.next_check.is_none_or(|at| at > now), "the thread would never sleep");
        }
    }
}

//! An open copy: the replica on real files and connections, with the threads and timers that drive it.

mod board;
mod core;
mod dialler;
mod fence;
mod follower;
mod handle;
mod session;
mod shared;
mod shutdown;
mod status;
mod timing;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub use self::fence::Users;
pub(crate) use self::handle::Handle;
use self::shared::Shared;
pub(crate) use self::shutdown::PRIMARY_WITHIN;
pub use self::status::{Silence, Status};
pub use self::timing::ABANDONED;
pub(crate) use self::timing::SILENCE;
use self::timing::{CHECKPOINT, now};
use crate::error::Error;
use crate::protocol::{BLOCK_BYTES, CopyId, Input, Record};
use crate::stream::{Identity, Opening, Peer, PublicKey, Receiver};

#[derive(Clone)]
pub(crate) struct Volume(Arc<Shared>);

impl Volume {
    pub(crate) fn open(name: &str, directory: &Path, identity: Identity) -> Result<Self, Error> {
        let shared = Arc::new(Shared::open(name, directory, identity)?);
        shared.spawn("checkpoints", |shared| {
            while shared.wait(None, |it| it.needs_checkpoint) && !shared.pause(CHECKPOINT) {
                shared.handle(Input::Checkpoint { keeps_busy: true });
            }
        })?;
        Ok(Self(shared))
    }

    pub(crate) fn id(&self) -> CopyId {
        self.0.board.lock().id
    }

    /// Passes Raft's record, and the nodes of the other copies.
    pub(crate) fn update(
        &self,
        record: Record,
        peers: BTreeMap<CopyId, Peer>,
    ) -> Result<(), Error> {
        let mut board = self.0.board.lock();
        (board.peers, board.is_leaving) = (peers, false);
        drop(board);
        self.0.handle(Input::Record(record));

        let mut board = self.0.board.lock();
        let wanted = board.record.secondaries().filter_map(|(copy, _)| board.hello(copy));
        for copy in Vec::from_iter(wanted.map(|it| it.secondary)) {
            if !board.dialled.contains(&copy) {
                self.0.spawn("session", move |shared| dialler::run(shared, copy))?;
                board.dialled.insert(copy);
            }
        }
        Ok(())
    }

    /// The status, once it differs from `known`, or after `patience`.
    pub(crate) fn status(&self, known: Option<&Status>, patience: Duration) -> Status {
        self.0.wait(Some(patience), |it| Some(&it.status(now())) != known);
        let mut board = self.0.board.lock();
        board.asked = now();
        board.status(now())
    }

    /// The keys of the other copies' nodes.
    pub(crate) fn keys(&self) -> Vec<PublicKey> {
        self.0.board.lock().peers.values().map(|it| it.key.clone()).collect()
    }

    /// Serves a connection of the node with `key` until it ends.
    pub(crate) fn follow(&self, opening: &Opening, key: &PublicKey, receiver: Receiver) {
        follower::run(&self.0, opening, key, receiver);
    }

    /// Makes room for a later growth. A failure leaves the copy as it is.
    pub(crate) fn reserve(&self, size: u64) -> Result<(), Error> {
        self.0.with_core(|core| core.world.make_room(size.next_multiple_of(BLOCK_BYTES)))
    }

    /// Opens a device for `users`, and ends the former one.
    pub(crate) fn device(&self, mut users: Box<dyn Users>) -> Result<Handle, Error> {
        let handle = Handle::open(self.0.clone())?;
        let number = handle.number;
        self.set_mounted(Some(number));
        self.0.spawn("fence", move |shared| fence::run(shared, number, &mut *users))?;
        Ok(handle)
    }

    fn set_mounted(&self, number: Option<u64>) {
        self.0.board.lock().mounted = number;
        self.0.changed.notify_all();
    }

    /// Fails all requests of the device, also those that wait. Its users are no longer suspended.
    pub(crate) fn end_device(&self) {
        self.0.with_core(core::Core::end_device);
        self.set_mounted(None);
    }

    /// Compares the copies, with a fifth of the time, and repairs the secondaries.
    pub(crate) fn audit(&self) -> Result<(), Error> {
        handle::audit(&self.0)
    }

    /// Notes that the machine shuts down, until a daemon passes the next record.
    pub(crate) fn begin_shutdown(&self) {
        self.0.board.lock().is_leaving = true;
    }

    /// Closes all copies of a machine that shuts down, each after its last write.
    pub(crate) fn finish_shutdown(all: &[Self]) {
        shutdown::finish(&Vec::from_iter(all.iter().map(|it| &*it.0)));
    }

    /// Ends the device, the sessions and the threads. The files are free when this returns.
    pub(crate) fn close(&self) {
        self.0.close();
    }
}

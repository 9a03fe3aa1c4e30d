//! The primary's copy as a block device, for one mount.

use std::sync::{Arc, mpsc};

use bytes::Bytes;

use super::core::{Core, Flushed};
use super::shared::Shared;
use super::timing::{SLOW, now};
use crate::device::Blocks;
use crate::error::Error;
use crate::protocol::{Input, REGION_BYTES, State};

/// An audit pauses this many times as long as it works.
const AUDIT_PAUSES: u32 = 4;

pub(crate) struct Handle {
    shared: Arc<Shared>,
    pub(super) number: u64,
}

fn refusal(shared: &Shared) -> Error {
    Error::Refused(format!("this node does not serve the volume {}", shared.name))
}

/// Runs `work`, and waits for a flush after it.
fn flush_after<T>(shared: &Shared, work: impl FnOnce(&mut Core) -> T) -> Result<T, Error> {
    let (sender, receiver) = mpsc::sync_channel(1);
    let result = shared.with_core(|core| {
        let result = work(core);
        core.flush(Box::new(move |is_done| _ = sender.send(is_done)));
        result
    });
    (receiver.recv_timeout(2 * SLOW) == Ok(true)).then_some(result).ok_or_else(|| refusal(shared))
}

pub(super) fn audit(shared: &Shared) -> Result<(), Error> {
    let size = shared.board.lock().record.size();
    let sessions = flush_after(shared, |core| {
        let required = core.replica.stored().record.required();
        required
            .map(|copy| Some((copy, core.world.sessions.get(&copy)?.clone())))
            .collect::<Option<Vec<_>>>()
    })?;
    let incomplete =
        || Error::Refused(format!("a copy of the volume {} is not current", shared.name));
    let sessions = sessions.filter(|it| !it.is_empty()).ok_or_else(incomplete)?;

    for region in 0..size.div_ceil(REGION_BYTES) {
        let began = now();
        // The flush keeps the comparisons from piling up at a secondary.
        flush_after(shared, |core| core.handle(Input::Audit(region)))?;
        shared.pause((now() - began) * AUDIT_PAUSES);
    }
    // A session that has ended may have lost a comparison.
    flush_after(shared, |_| ())?;
    let have_lasted = shared.with_core(|core| {
        sessions
            .iter()
            .all(|(copy, it)| core.world.sessions.get(copy).is_some_and(|now| Arc::ptr_eq(now, it)))
    });
    have_lasted.then_some(()).ok_or_else(incomplete)
}

impl Handle {
    pub(super) fn open(shared: Arc<Shared>) -> Result<Self, Error> {
        if !shared.board.lock().has_lease(now()) {
            return Err(refusal(&shared));
        }
        // The former device may have left writes that only this copy has. The next mount must not build on them.
        let number = flush_after(&shared, |core| {
            core.end_device();
            core.devices += 1;
            core.device = Some(core.devices);
            core.devices
        })?;
        Ok(Self { shared, number })
    }

    fn is_open(&self, core: &Core) -> bool {
        core.device == Some(self.number) && core.replica.state() == State::Serving
    }

    fn fits(&self, offset: u64, length: usize) -> bool {
        offset.checked_add(length as u64).is_some_and(|end| end <= self.size())
    }
}

impl Blocks for Handle {
    fn size(&self) -> u64 {
        self.shared.board.lock().record.size()
    }

    fn read(&self, offset: u64, into: &mut [u8]) -> bool {
        if !self.fits(offset, into.len()) {
            return false;
        }
        if let Err(error) = self.shared.image.read(offset, into) {
            self.shared.with_core(|core| core.fail(&error));
        }
        // Checked afterwards, because a successor may have written meanwhile.
        self.shared.board.lock().device == Some(self.number)
    }

    fn write(&self, offset: u64, data: &[u8]) -> bool {
        self.shared.board.lock().written = now();
        self.fits(offset, data.len())
            && self.shared.with_core(|core| {
                if self.is_open(core) {
                    core.handle(Input::Write(offset, Bytes::copy_from_slice(data)));
                }
                self.is_open(core)
            })
    }

    fn flush(&self, done: Flushed) {
        self.shared
            .with_core(|core| if self.is_open(core) { core.flush(done) } else { done(false) });
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.with_core(|core| self.is_open(core).then(|| core.end_device()));
    }
}

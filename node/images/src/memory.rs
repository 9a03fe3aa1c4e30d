//! The memory that a tenant's archives, layers and builds take on a node. It belongs to no request, since a pull
//! for a task has none, and a build can outlast many.
//!
//! A thread [enters](Memory::enter) the memory of its store. Code that keeps something for each file then grows a
//! [`Reservation`]. The cluster's own store has no limit.

use std::cell::RefCell;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The limit of one tenant.
const BYTES_MAX: usize = 96 << 20;
/// Buffers can wait, so they leave the rest to the reservations that cannot.
const BUFFERS_MAX: usize = 80 << 20;
/// How long a buffer waits for the tenant's other work.
const PATIENCE: Duration = Duration::from_secs(120);

thread_local! {
    static CURRENT: RefCell<Memory> = const { RefCell::new(Memory(None)) };
}

/// The memory of a store. The default has no limit.
#[derive(Debug, Clone, Default)]
pub struct Memory(Option<Arc<Pool>>);

#[derive(Debug, Default)]
struct Pool {
    used: Mutex<usize>,
    freed: Condvar,
}

impl Pool {
    fn used(&self) -> MutexGuard<'_, usize> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    /// The memory of a tenant.
    pub fn limited() -> Self {
        Self(Some(Arc::default()))
    }

    /// The memory that this thread has entered.
    pub fn current() -> Self {
        CURRENT.with_borrow(Self::clone)
    }

    /// Whether it is a tenant's.
    pub fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// The reserved bytes of a tenant.
    pub fn used(&self) -> usize {
        self.0.as_ref().map_or(0, |it| *it.used())
    }

    /// Counts the new reservations of this thread here, until the result is dropped. Only for threads that may
    /// block.
    pub fn enter(&self) -> Entered {
        Entered(CURRENT.replace(self.clone()))
    }
}

/// Restores the thread's earlier memory when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Entered(Memory);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(std::mem::take(&mut self.0));
    }
}

/// Bytes of a [`Memory`], until this is dropped. The default is an empty part of the thread's memory.
#[derive(Debug)]
pub struct Reservation {
    memory: Memory,
    bytes: usize,
}

impl Default for Reservation {
    fn default() -> Self {
        Self { memory: Memory::current(), bytes: 0 }
    }
}

impl Reservation {
    /// Adds `bytes`.
    ///
    /// # Errors
    /// A message for the user, if the tenant has reached its limit.
    pub fn grow(&mut self, bytes: usize) -> Result<(), String> {
        let Some(pool) = &self.memory.0 else { return Ok(()) };
        let mut used = pool.used();
        if bytes > BYTES_MAX - *used {
            return Err(format!(
                "the tenant's archives and builds need more memory than the limit of {} MiB on a node",
                BYTES_MAX >> 20
            ));
        }
        (*used, self.bytes) = (*used + bytes, self.bytes + bytes);
        Ok(())
    }

    /// Adds a large buffer, as soon as the tenant's other work leaves room for it.
    pub(crate) fn wait_for(&mut self, bytes: usize) -> io::Result<()> {
        let Some(pool) = &self.memory.0 else { return Ok(()) };
        let lacks_room = |used: &mut usize| *used + bytes > BUFFERS_MAX;
        let waited = pool.freed.wait_timeout_while(pool.used(), PATIENCE, lacks_room);
        let (mut used, patience) = waited.unwrap_or_else(PoisonError::into_inner);
        if patience.timed_out() {
            return Err(io::Error::other(format!(
                "the tenant's other archives and builds keep its limit of {} MiB of memory full: try again",
                BYTES_MAX >> 20
            )));
        }
        (*used, self.bytes) = (*used + bytes, self.bytes + bytes);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(pool) = self.memory.0.as_ref().filter(|_| self.bytes > 0) {
            *pool.used() -= self.bytes;
            pool.freed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reservations_of_a_tenant_share_its_limit() {
        let entered = Memory::limited().enter();
        let [mut first, mut second]: [Reservation; 2] = Default::default();
        drop(entered);
        first.grow(BYTES_MAX).unwrap();
        assert!(second.grow(1).unwrap_err().contains("limit of 96 MiB"));
        Reservation::default().grow(2 * BYTES_MAX).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| second.wait_for(BUFFERS_MAX).unwrap());
            drop(first);
        });
        second.grow(BYTES_MAX - BUFFERS_MAX).unwrap();
        assert!(second.grow(1).is_err());
    }
}

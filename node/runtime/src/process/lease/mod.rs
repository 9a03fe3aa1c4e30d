//! The lease that gives a slot one writer on a network share. It needs no daemon, no quorum and no wall clock.
//!
//! See "The fence" in docs/design/data.md. The caller decides which runs need a lease.

pub(crate) mod claim;
pub(crate) mod handle;
pub(super) mod holder;

//! The interface between a decoder and the fuzz driver: the decoder's name, a function that calls the decoder, and
//! valid inputs.
//!
//! Every crate that reads bytes from a peer, a disk or a client lists its decoders in its own `fuzz` module; the
//! driver is `chaos-tests/src/decoders/`. The program itself calls none of this.

pub mod assigned;
pub mod sample;
mod text;

pub use text::TARGETS;

/// One decoder.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// The crate and the type of value, such as `model.id`. The driver shows this name in its list of decoders.
    pub name: &'static str,
    /// Passes bytes to the decoder; true if they were valid. Panics when an invariant is broken, for example if a
    /// decoded value changes when it is encoded and decoded again.
    pub feed: fn(&[u8]) -> bool,
    /// Valid inputs, which the driver mutates.
    pub samples: fn() -> Vec<Vec<u8>>,
}

impl Target {
    /// A decoder called `name`.
    pub const fn new(
        name: &'static str,
        feed: fn(&[u8]) -> bool,
        samples: fn() -> Vec<Vec<u8>>,
    ) -> Self {
        Self { name, feed, samples }
    }
}

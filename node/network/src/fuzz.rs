//! The decoders of this crate, for the fuzz driver; see [`swarm_model::fuzz`].

use swarm_model::fuzz::Target;

use crate::{dns, frames};

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[
    dns::fuzz::QUESTION,
    dns::fuzz::ANSWER,
    frames::fuzz::FRAME,
    frames::fuzz::CONTENTS,
    frames::fuzz::PACKET,
];

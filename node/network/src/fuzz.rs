//! The decoders of this crate, for the fuzz driver; see [`swarm_model::fuzz`].

use swarm_model::fuzz::Target;

use crate::{frames, names};

/// The decoders of this crate.
pub const TARGETS: &[Target] =
    &[names::fuzz::QUESTION, names::fuzz::ANSWER, frames::fuzz::FRAME, frames::fuzz::CONTENTS];

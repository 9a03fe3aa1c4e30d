//! The protocol's own code under a model checker, in long random runs, and in single stories.
#![expect(
    clippy::panic,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "tests end at the first surprise, and show their runs"
)]

#[macro_use]
extern crate swarm_testing;

mod checks;
mod judge;
mod machine;
mod marks;
mod model;
mod planted;
mod simulation;
mod stories;
mod world;

use swarm_testing::main;

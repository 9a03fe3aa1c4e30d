//! Tests of the decisions about sites and fleets, and of rendering.
#![cfg(test)]

mod rendering;
mod replays;
mod rollouts;

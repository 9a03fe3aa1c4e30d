//! Counts the bytes, values, memory and processor time of each request, for its party and in total.
//!
//! A request starts on the threads that also run consensus, gossip and the agent, and a small one ends there. A
//! large request, and each request of a party that has been slow, *steps aside*: it is polled on other threads.
//! docs/design/budgets.md has the reasons.

mod bodies;
mod limit;
mod pace;
mod request;
mod responses;
mod sessions;
mod shares;

pub(crate) use bodies::receive;
pub(crate) use limit::Limit;
pub(crate) use request::{
    Budget, adopt, blocking, check, compute, exclusively, parked, reserve, search_turn, step_aside,
    step_turn, waited,
};
pub(crate) use sessions::SessionPermit;

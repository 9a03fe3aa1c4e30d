//! Floating addresses: addresses in a LAN that one node holds at a time. See docs/design/addresses.md.

mod advert;
mod election;
#[cfg(test)]
mod election_tests;
mod keeper;
mod lan;
mod types;

pub(crate) use advert::is_adverts;
pub(crate) use keeper::{Inbox, Keeper, Neighbours};
pub use lan::probe;
pub use types::{Floating, FloatingPort, Standing};

pub use crate::kernel::is_floating_address;

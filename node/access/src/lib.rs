//! Decides who may do what. Pure: the state and the time are arguments.
//!
//! [`Rights::of`] collects the grants of a [`Caller`], and [`Rights::check`] decides one [`Action`]. A route
//! declares a [`Need`], from which [`admit`] makes the [`Lens`] that filters the request's view. [`judge`] checks
//! a change by the objects that it touches.

mod action;
mod caller;
mod delegation;
mod denial;
mod filter;
mod granted;
mod hub;
mod identity;
mod judge;
mod lens;
mod need;
pub mod policy;
mod refusal;
pub mod resources;
mod rights;
pub mod roles;
pub mod values;
pub mod webhooks;

pub use action::Action;
pub use caller::{Caller, FromHub, account_of};
pub use denial::Denial;
pub use filter::Filter;
pub use judge::judge;
pub use lens::{Lens, Selection};
pub use need::{Need, admit, admit_named, admit_translation};
pub use rights::Rights;

//! The gate between the APIs and the node. The APIs hold a [`Gate`], never the [`Backend`], and each request
//! works through a [`Pass`] for its caller. The crate `swarm-access` makes the decisions.

mod alerts;
mod autolock;
mod choices;
mod entrance;
mod images;
mod login;
mod metrics;
mod namespaces;
mod node_calls;
mod pass;
mod proposal;
mod sessions;
mod shares;
mod signed;
mod trust;
mod views;
mod window;

#[cfg(doc)]
use crate::backend::Backend;
pub use entrance::{Gate, Proof, digest};
pub use login::Confirmed;
pub use pass::Pass;
pub use sessions::SessionPort;
pub use shares::Seat;
pub use trust::ImageUse;
pub use views::Views;

//! Sites, fleets and releases, and all decisions about them. Pure.
//!
//! On a hub, [`ops`] and the [`Reconciler`] edit records, and [`Hub`] derives each site's [`Target`] from them. On
//! a site, the [`agent`] follows the target, and answers with a [`Summary`]. See docs/design/federation.md.

pub mod agent;
mod error;
pub mod exchange;
mod hub;
pub mod ops;
mod reconcile;
pub mod records;
pub mod render;
mod rollout;
pub mod selector;
mod silence;
pub mod spec;
mod split;
pub mod status;
pub mod store;
pub mod summary;
pub mod target;
pub mod tenants;
mod text;
mod waves;

pub use self::error::Error;
pub use self::hub::{Changed, Hub};
pub use self::reconcile::Reconciler;
pub use self::records::*;
pub use self::selector::*;
pub use self::spec::*;
pub use self::summary::*;
pub use self::target::*;

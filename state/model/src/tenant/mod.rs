//! The settings of namespaces. A tenant is a namespace that is isolated from all others.

mod admission;
mod allowance;
mod amounts;
mod spec;
mod table;

pub use admission::{Admission, Charge};
pub use allowance::{Allowance, AllowedBind, ParseAllowanceError};
pub use amounts::{Amounts, STATE_BYTES_MAX};
pub use spec::{
    Confinement, HubMark, Level, NamespaceEdit, NamespaceRecord, NamespaceSpec, Quota, Tenant,
};
pub use table::Namespaces;

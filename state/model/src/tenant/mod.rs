//! The settings of namespaces. A tenant is a namespace that is isolated from all others.

mod admission;
mod allowance;
mod amounts;
mod spec;
mod table;
mod trust;

pub use admission::{Admission, Charge};
pub use allowance::{Allowance, AllowedBind, ParseAllowanceError};
pub use amounts::{Amounts, STATE_BYTES_MAX};
pub use spec::{
    Confinement, HubMark, Level, NamespaceEdit, NamespaceRecord, NamespaceSpec, Quota, Tenant,
};
pub use table::Namespaces;
pub use trust::{TRUST_RULES_MAX, TrustRule, TrustRules};

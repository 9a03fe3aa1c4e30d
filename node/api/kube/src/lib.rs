//! Objects of Kubernetes, translated into services, balancers, configs, secrets and volumes.
//!
//! [`read`] finds the objects in a file. [`translate`] checks them against the table of fields, and returns the
//! changes for the state of a cluster. Both functions are pure. The cluster stores each applied object as a
//! resource, called its record, so that objects that are applied later can find their workloads.

mod affected;
mod bare_pod;
mod check;
mod claim;
mod claim_template;
mod cursor;
mod data;
mod dependents;
mod drift;
mod finding;
mod fingerprint;
pub mod former;
mod history;
mod holds;
mod immutable;
mod kinds;
mod layout;
pub mod links;
mod missing;
mod names;
mod namespace;
mod native;
mod object;
mod object_index;
mod ownership;
mod pod;
mod pod_metadata;
mod pod_template;
mod quantity;
mod record;
mod retention;
mod scaling;
mod selector;
mod service;
mod state;
mod strategy;
mod table;
#[cfg(test)]
mod tests;
mod translate;
mod unmanaged;
mod unmanaged_targets;
mod workload;

pub use affected::targets;
pub use finding::Finding;
pub use fingerprint::{is_equivalent, set_template};
pub use history::{History, Revision};
pub use kinds::WORKLOADS;
pub use kinds::{has_namespace, recorded_kinds, refused_kinds, why_refused, why_unknown};
pub use missing::missing;
pub use names::{
    REVISION_ANNOTATION, is_label_key, is_label_value, pod_name, secret_key, template_volume,
};
pub use namespace::{namespace_settings, quota_status};
pub use object::{KEY_BYTES_MAX, Object, is_manifest, read, read_with};
pub use pod_metadata::PodMetadata;
pub use record::{HIDDEN, LAST_APPLIED, Recorded, typed};
pub use retention::is_retained;
pub use selector::selects_labels;
pub use state::{Changes, Request};
pub use swarm_manifest::shape;
pub use table::{add_schemas, matrix, schema};
pub use translate::translate;
pub use unmanaged::{template_of, workload_of};

//! Objects of Kubernetes, translated into services, balancers, configs, secrets and volumes.
//!
//! [`read`] finds the objects in a file. [`translate`] checks them against the table of fields, and returns the
//! changes for the state of a cluster. Both functions are pure. The cluster stores each applied object as a
//! resource, called its record, so that objects that are applied later can find their workloads.

mod affected;
mod bare_pod;
pub mod binding;
mod catalog;
mod check;
mod claim;
pub mod claim_template;
mod cursor;
mod data;
mod data_rules;
mod dependents;
pub mod dormant;
mod drift;
mod finding;
mod fingerprint;
mod floating;
pub mod former;
mod history;
mod holds;
pub mod hook;
mod immutable;
pub mod ingress;
mod job;
mod kept;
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
pub mod provisioner;
mod published_ports;
mod quantity;
mod record;
mod retention;
mod scaling;
mod selector;
mod service;
mod slot_volumes;
mod state;
mod storage_class;
mod storage_terms;
mod strategy;
mod table;
#[cfg(test)]
mod tests;
pub mod traffic;
mod translate;
mod unmanaged;
mod unmanaged_targets;
mod workload;

pub use affected::targets;
pub use bare_pod::take_images;
pub use catalog::catalog;
pub use finding::Finding;
pub use fingerprint::{is_equivalent, set_template};
pub use history::{History, Revision};
pub use kinds::WORKLOADS;
pub use kinds::{has_namespace, is_plain, recorded_kinds, refused_kinds, why_refused, why_unknown};
pub use missing::missing;
pub use names::{
    REVISION_ANNOTATION, is_dns, is_label_key, is_label_value, pod_name, secret_key,
    template_volume,
};
pub use namespace::{
    count_in, count_of, counted_kind, has_settings, namespace_settings, quota_limits, quota_status,
};
pub use object::{KEY_BYTES_MAX, Object, is_manifest, read, read_with};
pub use object_index::{has_0_11, is_upgraded};
pub use pod::guest::guest;
pub use pod_metadata::{PodMetadata, implied_metadata, may_override};
pub use quantity::thousandths;
pub use record::{
    HIDDEN, LAST_APPLIED, OBJECT_BYTES_MAX, Recorded, declared, hide_copies, storable, typed,
};
pub use retention::is_retained;
pub use selector::selects_labels;
pub use state::{Changes, Request};
pub use swarm_manifest::shape;
pub use table::{add_plain_schemas, add_schemas, matrix, schema};
pub use translate::{assign_address, translate, without_address};
pub use unmanaged::{template_of, workload_of};

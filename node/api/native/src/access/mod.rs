//! The routes for accounts, credentials, roles and grants. A list shows the entries that the caller may list, and
//! the gate judges each change.

pub(super) mod accounts;
mod change;
pub(super) mod credentials;
pub(super) mod downloads;
pub(super) mod grants;
mod id_token;
pub(crate) mod kube_secrets;
pub(super) mod login;
mod namespace_heirs;
mod namespace_removal;
pub(crate) mod namespace_settings;
pub(super) mod namespaces;
mod provider;
pub(crate) mod rbac;
mod rbac_sources;
pub(super) mod reviews;
pub(crate) mod rights;
pub(super) mod roles;
pub(crate) mod sessions;
pub(super) mod sites;

//! Edge sites: backups and moves of volumes, floating addresses, relays, witnesses and metered links.

mod addresses;
mod backups;
mod internet;
mod links;
mod moves;
mod repository;
mod witness;

//! Repositories in restic's format, and the recovery of a site from them. With the tools, restic judges each result.

mod faults;
mod files;
mod forgery;
mod rig;
mod s3;
mod site;

//! Repositories in restic's format, and the recovery of a site from them. restic is the judge.

mod distance;
mod drafts;
mod faults;
mod files;
mod forgery;
mod rig;
mod s3;
mod site;

//! Runs the checks of histories on valid and invalid examples. A history lists the clients' reads and writes with
//! their answers. Some histories are spelled out, and others are generated.

mod examples;
mod generated;
mod notation;

use super::History;
use super::revisions::{Evidence, Written};
use super::{revisions, wing_gong};

/// Checks `history` by the revisions in its answers, without the cluster's log.
fn by_revision(history: &History) -> Result<(), String> {
    revisions::check(history, Evidence::Nothing).map(drop)
}

/// Checks `history` by the revisions in its answers. `writes` are all writes in the cluster's log.
fn by_log(history: &History, writes: &[Written]) -> Result<(), String> {
    revisions::check(history, Evidence::Log { from: 0, writes }).map(drop)
}

/// Checks `history` without using the revisions in its answers.
fn blindly(history: &History) -> Result<(), String> {
    let checked = wing_gong::check(history)?;
    assert_eq!(checked.given_up, 0, "the check gave up on a small history");
    Ok(())
}

//! Tests of the checks with valid and invalid histories. Some histories are spelled out, and others are generated.

mod examples;
mod generated;
mod notation;

use super::History;
use super::revisions::{Evidence, Written};
use super::{revisions, wing_gong};

/// The result of the check with revisions, without a log.
fn by_revision(history: &History) -> Result<(), String> {
    revisions::check(history, Evidence::Nothing).map(drop)
}

/// The result of the check with revisions, with the whole log.
fn by_log(history: &History, writes: &[Written]) -> Result<(), String> {
    revisions::check(history, Evidence::Log { from: 0, writes }).map(drop)
}

/// The result of the check without revisions.
fn blindly(history: &History) -> Result<(), String> {
    let checked = wing_gong::check(history)?;
    assert_eq!(checked.given_up, 0, "the check gave up on a small history");
    Ok(())
}

//! Filters. Each filter accepts a node for a task, or returns the reason why the node is not suitable.
//!
//! A filter considers one node only. The scheduler's modules `preferences` and `tree` compare nodes.

mod constraint;
mod fence;
mod max_per_node;
mod neighbours;
mod platform;
mod ready;
mod refusal;
mod resources;
mod taint;

pub(crate) use refusal::{Candidate, Refusal};

/// A filter.
type Filter = for<'a> fn(&Candidate<'a>) -> Result<(), Refusal<'a>>;

/// Filters whose result does not change during placement.
const LASTING: [Filter; 5] =
    [ready::check, fence::check, constraint::check, taint::check, platform::check];
/// Filters whose result may change with each placement.
const CHANGING: [Filter; 3] = [max_per_node::check, neighbours::check, resources::check];

/// Checks whether the node is suitable. If it is not, returns the first reason.
pub(crate) fn check<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    LASTING.iter().chain(&CHANGING).try_for_each(|filter| filter(candidate))
}

/// Whether the node would be suitable if resources and the limit of tasks per node were ignored.
pub(crate) fn check_lasting<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    LASTING.iter().try_for_each(|filter| filter(candidate))
}

/// Whether a node that was suitable earlier in the same call of `reconcile` is still suitable.
pub(crate) fn check_again<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    CHANGING.iter().try_for_each(|filter| filter(candidate))
}

/// Whether the node may have one more task of the service, ignoring resources.
pub(crate) fn check_held<'a>(candidate: &Candidate<'a>) -> Result<(), Refusal<'a>> {
    max_per_node::check(candidate).and_then(|()| neighbours::check(candidate))
}

/// All reasons why the node is not suitable.
pub(crate) fn refusals<'a>(candidate: &Candidate<'a>) -> Vec<Refusal<'a>> {
    LASTING.iter().chain(&CHANGING).filter_map(|filter| filter(candidate).err()).collect()
}

//! Read requests that many commands share.

use serde_json::Value;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::inspect::{self, InspectOptions};

/// Query parameters of a list.
pub(crate) fn list_query(filters: Option<&str>, stale: bool) -> Vec<(&str, &str)> {
    let mut query = stale_query(stale).to_vec();
    query.extend(filters.map(|filters| ("filters", filters)));
    query
}

/// Query parameters of a read.
pub(crate) fn stale_query(stale: bool) -> &'static [(&'static str, &'static str)] {
    if stale { &[("stale", "true")] } else { &[] }
}

/// Shows the objects that exist, then fails with the first read error. If the user passed `--pretty`, the function
/// `brief` shortens each object before it is shown.
///
/// # Errors
/// When one of the objects cannot be read.
pub(crate) async fn inspect_all(
    client: &Client,
    references: &[String],
    path: impl Fn(&str) -> String,
    options: &InspectOptions,
    brief: fn(&mut Value),
) -> Result<(), Failure> {
    let mut objects: Vec<Value> = Vec::new();
    let mut failed = None;
    for reference in references {
        match client.get(&path(reference), stale_query(options.stale)).await {
            Ok(object) => objects.push(object),
            Err(failure) => {
                failed.get_or_insert(failure);
            }
        }
    }
    if options.pretty {
        objects.iter_mut().for_each(brief);
    }
    if !objects.is_empty() || failed.is_none() {
        inspect::show(&objects, options)?;
    }
    failed.map_or(Ok(()), Err)
}

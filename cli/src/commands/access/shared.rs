//! What the commands for users, grants, roles and tokens have in common.

use std::convert::Infallible;

use swarm_model::namespace::Namespace;
use swarm_native::types::Written;

use crate::client::{Client, Query, encode};
use crate::exit::{Failure, for_each};
use crate::output;

/// Parses a subject. A plain name is that of a user.
pub(super) fn subject(text: &str) -> Result<String, Infallible> {
    Ok(if text.contains(':') { text.to_owned() } else { format!("user:{text}") })
}

/// Where a grant or a role applies, for tables.
pub(super) fn scope(namespace: Option<&Namespace>) -> String {
    namespace.map_or_else(|| "(cluster)".to_owned(), ToString::to_string)
}

/// Prints the warnings of a change, and `name`.
pub(super) fn report(written: &Written, name: &str) -> Result<(), Failure> {
    written.warnings.iter().for_each(|it| output::warning(it));
    output::line(name)
}

/// Removes each of `names` from the collection at `path`.
pub(super) async fn remove(
    client: &Client,
    path: &str,
    names: &[String],
    query: Query<'_>,
) -> Result<(), Failure> {
    for_each(names, async |name: String| {
        report(&client.delete(&format!("{path}/{}", encode(&name)), query).await?, &name)
    })
    .await
}

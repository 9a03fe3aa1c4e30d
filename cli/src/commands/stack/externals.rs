//! Checks that the external objects of a stack exist. The node also checks them, but only a check here can report
//! the line in the file.

use swarm_manifest::compose::External;
use swarm_model::kind::Kind;

use crate::client::{Client, encode};
use crate::exit::Failure;
use crate::output;

/// Looks up the objects. A missing volume causes only a warning, because a task creates the volume on demand, as
/// in Docker Swarm.
///
/// # Errors
/// When an object other than a volume is missing, or no node answers. The message lists all missing objects with
/// their lines.
pub(super) async fn check(client: &Client, externals: &[External]) -> Result<(), Failure> {
    let mut missing = Vec::new();
    for external @ External { kind, name, .. } in externals {
        let path = format!("/v1/{kind}s/{}", encode(name.as_str()));
        match client.get::<serde_json::Value>(&path, &[]).await {
            Ok(_object) => {}
            Err(failure) if !failure.is_not_found() => return Err(failure),
            Err(_absent) if *kind == Kind::Volume => output::warning(&external.missing()),
            Err(_absent) => missing.push(external.missing()),
        }
    }
    let mut missing = missing.into_iter();
    let Some(first) = missing.next() else { return Ok(()) };
    Err(Failure { others: missing.collect(), ..Failure::usage(first) })
}

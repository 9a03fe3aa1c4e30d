//! Stores changes of objects that have no record: the pods of workloads, Nodes, and the Jobs of CronJobs.

use http::StatusCode;
use serde_json::Value;
use swarm_model::amendment::Amend;
use swarm_model::edit::Edit;

use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;

/// How often a change is tried while its object keeps changing.
pub(crate) const TRIES: usize = 8;

/// Stores `change`. Returns false if its object has changed meanwhile.
pub(crate) async fn commit(node: &Node, change: Amend, is_dry: bool) -> Result<bool, Error> {
    match node.0.store(vec![Edit::Amend(Box::new(change))], is_dry).await {
        Ok(_) => Ok(true),
        Err(refusal) if refusal.body.code == swarm_native::OUTDATED => Ok(false),
        Err(refusal) => Err(Error::new(refusal.status, refusal.body.message)),
    }
}

/// The answer after the last try.
pub(crate) fn conflict(target: &Target) -> Error {
    target.error(StatusCode::CONFLICT, "keeps changing: try again")
}

/// The conditions in the status of `object`, except for those that the cluster derives.
pub(crate) fn foreign_conditions(object: &Value, derived: &[&str]) -> Vec<Value> {
    let all = object["status"]["conditions"].as_array().into_iter().flatten();
    all.filter(|it| it["type"].as_str().is_some_and(|it| !derived.contains(&it))).cloned().collect()
}

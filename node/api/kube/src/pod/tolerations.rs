//! Translates a pod's tolerations into those of its container, and into the time for which
//! the pod waits for a node that is down.

use crate::cursor::Cursor;
use swarm_model::taint::Tolerations;

/// The taints that Kubernetes gives to nodes that are down.
pub(crate) const DOWN: [&str; 2] =
    ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
/// Kubernetes gives each pod tolerations for the [`DOWN`] taints with this duration. Exported manifests contain
/// these tolerations, so only jobs wait that long.
const DEFAULT_SECONDS: i64 = 300;

/// The tolerations of a pod, if it has any.
pub(super) fn of(spec: &Cursor<'_>) -> Option<Tolerations> {
    let items: Vec<String> = spec.get("tolerations").items().iter().filter_map(item).collect();
    (!items.is_empty()).then(|| Tolerations(items.join(",")))
}

/// How long the pod with this `spec` waits for a node that is down, in milliseconds; `None` for the default.
pub(crate) fn patience(spec: &Cursor<'_>, is_job: bool) -> Option<u64> {
    let wait = |at: &Cursor<'_>| {
        let is_down = matches!(at.get("key").str(), "" | "node.kubernetes.io/unreachable");
        if !is_down || !matches!(at.get("effect").str(), "" | "NoExecute") {
            return None;
        }
        match at.get("tolerationSeconds").int() {
            None => is_job.then_some(u64::MAX),
            Some(DEFAULT_SECONDS) => None,
            Some(seconds) => Some(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)),
        }
    };
    spec.get("tolerations").items().iter().filter_map(wait).min()
}

fn item(at: &Cursor<'_>) -> Option<String> {
    let (key, value, effect) = (at.get("key").str(), at.get("value").str(), at.get("effect").str());
    let exists = at.get("operator").str() == "Exists";
    for (field, text) in [("key", key), ("value", value)] {
        if !text.chars().all(|it| it.is_ascii_alphanumeric() || "-_./".contains(it)) {
            at.get(field).refuse("may only have letters, digits, '-', '_', '.' and '/'");
        }
    }
    if exists && !value.is_empty() {
        at.get("value").refuse("must be empty if the operator is Exists");
    }
    if !exists && key.is_empty() {
        at.get("operator").refuse("must be Exists if the key is empty");
    }
    // A controller evicts the pod when any other time is over.
    if at.get("tolerationSeconds").int().is_some_and(|it| it == 0 || DOWN.contains(&key)) {
        return None;
    }
    let key = if key.is_empty() { "*" } else { key };
    let equals = if exists { "" } else { "=" };
    let colon = if effect.is_empty() { "" } else { ":" };
    Some(format!("{key}{equals}{value}{colon}{effect}"))
}

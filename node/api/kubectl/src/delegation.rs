//! Controllers act with the rights of the daemon. A field that sets one to work therefore needs the rights for
//! that work when it is written.

use http::StatusCode;
use serde_json::Value;
use swarm_access::Action;
use swarm_access::resources::{DELETE, PATCH, UPDATE, VOLUMES};
use swarm_kube::dormant::{WHEN_DELETED, WHEN_SCALED};
use swarm_model::resource::ResourceKey;

use crate::admission::Review;
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{items, text};
use crate::{current, show};

const OWNERS: &str = "/metadata/ownerReferences";
const TTL: &str = "/spec/ttlSecondsAfterFinished";

/// Refuses a write that would make a controller do what the caller may not do.
pub(crate) fn check_write(review: &Review<'_>, new: &Value) -> Result<(), Error> {
    let (node, target, key) = (review.node, review.target, review.target.key());
    let (rights, old) = (node.0.backend().rights(), review.old.unwrap_or_default());
    if rights.is_admin() || !target.part.is_empty() {
        return Ok(());
    }
    let sets = |at| new.pointer(at).is_some_and(|it| !it.is_null() && Some(it) != old.pointer(at));
    let refusal =
        |why: String| target.error(StatusCode::FORBIDDEN, &format!("is forbidden: {why}"));
    let has_owners = !items(&new["metadata"]["ownerReferences"]).is_empty();
    if (has_owners || !new["metadata"]["deletionTimestamp"].is_null())
        && (sets(OWNERS) || sets("/spec"))
    {
        check_later_deletion(node, target, new)?;
    }
    let expires = has_owners && sets(OWNERS) || key.kind == "Job" && sets(TTL);
    if expires && (review.old.is_some() || adopts(node, target)) {
        let why = |denial| refusal(format!("this change lets the cluster delete it, and {denial}"));
        rights.check(&Action::on_key(DELETE, &key)).map_err(why)?;
    }
    // The templates and the ordinals decide which claims a policy deletes.
    let deletes_claims = |when| {
        new.pointer(when).is_some_and(|it| it == "Delete")
            && (sets(when) || sets("/spec/volumeClaimTemplates") || sets("/spec/ordinals"))
    };
    if key.kind == "StatefulSet" && [WHEN_DELETED, WHEN_SCALED].into_iter().any(deletes_claims) {
        let why = |denial| refusal(format!("its retention policy deletes claims, and {denial}"));
        let claims = Action::new(DELETE, VOLUMES, key.namespace.parse().ok().as_ref());
        rights.check(&claims).map_err(why)?;
    }
    if key.kind == "HorizontalPodAutoscaler" && sets("/spec") {
        // The translation ignores the `apiVersion` of the target.
        let field = |name| text(&new["spec"]["scaleTargetRef"][name]);
        let scaled = ResourceKey::new(field("kind"), &key.namespace, field("name"));
        let whole = Action::on_key(UPDATE, &scaled);
        let scale =
            Action { resource: format!("{}/scale", whole.resource).into(), ..whole.clone() };
        if [whole.with_verb(PATCH), scale.with_verb(PATCH), whole]
            .iter()
            .all(|it| !rights.allows(it))
        {
            rights
                .check(&scale)
                .map_err(|it| refusal(format!("it scales a workload, and {it}")))?;
        }
    }
    Ok(())
}

/// Refuses to leave the deletion of `object` to a controller if it can lift a quota or a default limit. The
/// present effect does not decide, because other objects may hide it until then.
pub(crate) fn check_later_deletion(
    node: &Node,
    target: &Target,
    object: &Value,
) -> Result<(), Error> {
    if node.0.backend().rights().is_admin() || !swarm_kube::has_settings(&target.key(), object) {
        return Ok(());
    }
    let why =
        "is forbidden: its deletion changes the settings of the namespace: ask an administrator";
    Err(target.error(StatusCode::FORBIDDEN, why))
}

/// Whether a new object declares a namespace or data that exist already, and would take them along.
fn adopts(node: &Node, target: &Target) -> bool {
    matches!(target.resource.kind(), "Namespace" | "PersistentVolume" | "PersistentVolumeClaim")
        && show::find(&current::snapshot(&node.0.replica().applied(), target), target).is_some()
}

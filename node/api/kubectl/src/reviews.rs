//! `kubectl auth can-i` and `whoami`. There are no roles: a client has the rights of the node that serves the
//! request.

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_model::cluster::{ClusterSpec, WorkerChanges};
use swarm_model::node::Role;
use swarm_native::types::Info;

use crate::body_fields::Sent;
use crate::call::Call;
use crate::connection_lease::Lease;
use crate::node::{Node, parse};
use crate::reply::{self, Error, Reply};
use crate::resource::Resource;

pub(crate) const AUTHENTICATION: &str = "authentication.k8s.io/v1";
pub(crate) const AUTHORIZATION: &str = "authorization.k8s.io/v1";
/// The user name in the client certificate, which all clients of the TCP port share.
pub(crate) const ADMIN: &str = "admin";
const READING: [&str; 3] = ["get", "list", "watch"];

/// The changes that the users of a node may make. Reading is always allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rights {
    Everything,
    AllButNodes,
    Nothing,
}

impl Rights {
    async fn read(node: &Node) -> Result<Self, Error> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Cluster {
            spec: ClusterSpec,
        }
        if parse::<Info>(&node.get("/v1/info").await?)?.role == Role::Manager {
            return Ok(Self::Everything);
        }
        let cluster: Cluster = parse(&node.get("/v1/cluster").await?)?;
        Ok(match cluster.spec.worker_changes {
            WorkerChanges::Allow => Self::AllButNodes,
            WorkerChanges::Refuse => Self::Nothing,
        })
    }

    fn may_change(self, resource: &str) -> bool {
        match self {
            Self::Everything => true,
            Self::AllButNodes => !["nodes", "*"].contains(&resource),
            Self::Nothing => false,
        }
    }
}

fn review(version: &str, kind: &str, status: &Value) -> Reply {
    let review =
        json!({"kind": kind, "apiVersion": version, "metadata": {}, "spec": {}, "status": status});
    reply::json(StatusCode::CREATED, &review)
}

/// Tells the client its user name. A client of the Unix socket has no certificate, so its name is `local`.
pub(crate) fn user(call: &Call) -> Reply {
    let name = if call.head.extensions.get::<Lease>().is_some() { ADMIN } else { "local" };
    let status = json!({"userInfo": {"username": name, "groups": ["system:authenticated"]}});
    review(AUTHENTICATION, "SelfSubjectReview", &status)
}

/// Tells the client whether it has the right to do something.
///
/// # Errors
/// When the body is damaged, or the node refuses.
pub(crate) async fn access(call: &Call) -> Result<Reply, Error> {
    let spec = Sent::of(call)?.part("spec", 2)?;
    let (attributes, url) =
        (spec.part("resourceAttributes", 1)?, spec.part("nonResourceAttributes", 2)?);
    let verb = attributes.text("verb", 2)? + &url.text("verb", 2)?;
    let (resource, part) = (attributes.text("resource", 5)?, attributes.text("subresource", 6)?);
    let rights = Rights::read(&call.node).await?;
    let is_session = ["exec", "attach", "portforward"].contains(&&*part);
    let (allowed, reason) = match READING.contains(&&*verb) || rights.may_change(&resource) {
        _ if verb == "impersonate" => (false, "impersonation is not supported"),
        _ if is_session && rights != Rights::Everything => {
            (false, "this node is a worker, which only reaches its own pods")
        }
        true => (true, ""),
        false => (false, "this node is a worker: use the kubeconfig of a manager"),
    };
    let status = json!({"allowed": allowed, "reason": reason});
    Ok(review(AUTHORIZATION, "SelfSubjectAccessReview", &status))
}

fn rule(verbs: &[&str], group: &str, resource: &str) -> Value {
    json!({"verbs": verbs, "apiGroups": [group], "resources": [resource]})
}

/// Lists the rights of the client.
///
/// # Errors
/// When the node refuses.
pub(crate) async fn rules(call: &Call) -> Result<Reply, Error> {
    let rights = Rights::read(&call.node).await?;
    let mut rules = vec![rule(&["*"], "*", "*")];
    if rights != Rights::Everything {
        let changed = Resource::all().into_iter().filter(|it| rights.may_change(&it.plural()));
        rules = changed.map(|it| rule(&["*"], it.group().0, &it.plural())).collect();
        rules.push(rule(&READING, "*", "*"));
    }
    let status = json!({
        "resourceRules": rules, "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["*"]}],
        "incomplete": false,
    });
    Ok(review(AUTHORIZATION, "SelfSubjectRulesReview", &status))
}

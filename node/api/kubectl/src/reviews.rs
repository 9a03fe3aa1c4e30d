//! `kubectl auth can-i` and `whoami`, answered by the function that decides requests.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_access::Caller;
use swarm_access::resources::{READS, WRITES};
use swarm_model::access::Rule;

use crate::body_fields::Sent;
use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::resource::Resource;

pub(crate) const AUTHENTICATION: &str = "authentication.k8s.io/v1";
pub(crate) const AUTHORIZATION: &str = "authorization.k8s.io/v1";
/// The user name of the kubeconfig that a node has issued.
const ADMIN: &str = "admin";

fn review(version: &str, kind: &str, status: &Value) -> Reply {
    let review =
        json!({"kind": kind, "apiVersion": version, "metadata": {}, "spec": {}, "status": status});
    reply::json(StatusCode::CREATED, &review)
}

/// Tells the client its user name. A client of the Unix socket has no certificate, so its name is `local`.
pub(crate) fn user(call: &Call) -> Reply {
    let name = match call.node.0.caller() {
        Caller::Account(user) => match user.name.strip_prefix("account:") {
            Some(name) => format!("system:serviceaccount:{}", name.replace('/', ":")),
            None => user.name.trim_start_matches("user:").to_owned(),
        },
        Caller::Anonymous | Caller::Owner { .. } | Caller::Group { .. } => {
            if call.head.extensions.get::<swarm_native::ViaKubeconfig>().is_some() {
                ADMIN
            } else {
                "local"
            }
            .to_owned()
        }
    };
    let status = json!({"userInfo": {"username": name, "groups": ["system:authenticated"]}});
    review(AUTHENTICATION, "SelfSubjectReview", &status)
}

/// Tells the client whether it has the right to do something.
///
/// # Errors
/// When the body is damaged, or the node refuses.
pub(crate) fn access(call: &Call) -> Result<Reply, Error> {
    let spec = Sent::of(call)?.part("spec", 2)?;
    let (attributes, url) =
        (spec.part("resourceAttributes", 1)?, spec.part("nonResourceAttributes", 2)?);
    let text = |name, number| attributes.text(name, number);
    let parts =
        [text("namespace", 1)?, text("resource", 5)?, text("name", 7)?, text("subresource", 6)?];
    let action = crate::access::action(
        &text("verb", 2)?,
        &text("group", 3)?,
        parts.each_ref().map(String::as_str),
    );
    // The paths without a resource are open to every known caller.
    let decision = if url.text("verb", 2)? == "get" {
        Ok(())
    } else {
        call.node.0.backend().rights().predict(&action)
    };
    let reason = decision.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let status = json!({"allowed": decision.is_ok(), "reason": reason});
    Ok(review(AUTHORIZATION, "SelfSubjectAccessReview", &status))
}

/// Lists the rights of the client.
///
/// # Errors
/// When the node refuses.
pub(crate) fn rules(call: &Call) -> Result<Reply, Error> {
    let namespace = Sent::of(call)?.part("spec", 2)?.text("namespace", 1)?;
    let (rights, parsed) = (call.node.0.backend().rights(), namespace.parse().ok());
    let mut rules: Vec<Rule> = rights.rules(parsed.as_ref()).cloned().collect();
    if rights.is_on_worker() {
        for rule in &mut rules {
            let has = |verb: &&str| rule.verbs.iter().any(|it| it == "*" || it == verb);
            rule.verbs = READS.into_iter().filter(has).map(str::to_owned).collect();
        }
        for resource in Resource::all() {
            let (group, plural) = (resource.group().0, resource.plural());
            let is_allowed = |verb: &&str| {
                rights
                    .predict(&crate::access::action(verb, group, [&namespace, &plural, "", ""]))
                    .is_ok()
            };
            let verbs = if is_allowed(&"*") {
                vec!["*".to_owned()]
            } else {
                WRITES.into_iter().filter(is_allowed).map(str::to_owned).collect()
            };
            rules.push(Rule {
                verbs,
                groups: vec![group.to_owned()],
                resources: vec![plural],
                names: Vec::new(),
            });
        }
    }
    let shown = |it: Rule| {
        json!({
            "verbs": it.verbs, "apiGroups": it.groups, "resources": it.resources, "resourceNames": it.names,
        })
    };
    let rules: Vec<Value> =
        rules.into_iter().filter(|it| !it.verbs.is_empty()).map(shown).collect();
    let status = json!({
        "resourceRules": rules, "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["*"]}],
        "incomplete": false,
    });
    Ok(review(AUTHORIZATION, "SelfSubjectRulesReview", &status))
}

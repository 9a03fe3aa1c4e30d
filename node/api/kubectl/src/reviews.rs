//! `kubectl auth can-i`, `whoami` and access reviews, answered by the function that decides requests.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_access::resources::{LIST, READS, WRITES};
use swarm_access::{Action, Rights};
use swarm_model::access::{Grantee, Rule, group_name};
use swarm_model::namespace::Namespace;
use swarm_model::resource::ResourceKey;

use crate::body_fields::Sent;
use crate::call::Call;
use crate::reply::{self, Error, Reply};
use crate::resource::Resource;
use crate::stored::{items, text};

pub(crate) const AUTHENTICATION: &str = "authentication.k8s.io/v1";
pub(crate) const AUTHORIZATION: &str = "authorization.k8s.io/v1";
/// The user name of the kubeconfig that a node has issued.
const ADMIN: &str = "admin";
const SERVICE_ACCOUNT: &str = "system:serviceaccount:";
/// Maximum number of groups that count in a question.
const GROUPS_MAX: usize = 256;

pub(crate) fn review(version: &str, kind: &str, status: &Value) -> Reply {
    let review =
        json!({"kind": kind, "apiVersion": version, "metadata": {}, "spec": {}, "status": status});
    reply::json(StatusCode::CREATED, &review)
}

/// Tells the client its user name. A client of the Unix socket has no certificate, so its name is `local`.
pub(crate) fn user(call: &Call) -> Reply {
    let mut info = user_info(call.node.0.backend().rights());
    if !call.node.0.caller().is_named() {
        let has_key = call.head.extensions.get::<swarm_native::ViaKubeconfig>().is_some();
        info["username"] = if has_key { ADMIN } else { "local" }.into();
    }
    review(AUTHENTICATION, "SelfSubjectReview", &json!({"userInfo": info}))
}

/// An account as Kubernetes names it.
pub(crate) fn user_info(rights: &Rights) -> Value {
    let subject = rights.caller().to_string();
    let mut groups: Vec<_> = rights.groups().iter().map(|it| group_name(it)).collect();
    let mut info = json!({"username": subject.trim_start_matches("user:")});
    if let Some((namespace, name)) =
        subject.strip_prefix("account:").and_then(|it| it.split_once('/'))
    {
        groups.extend([
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{namespace}"),
        ]);
        info["username"] = format!("{SERVICE_ACCOUNT}{namespace}:{name}").into();
        info["uid"] = json!(rights.credential().map(|it| it.account));
    }
    groups.push("system:authenticated".to_owned());
    info["groups"] = groups.into();
    info
}

/// The rights of a user with these groups.
fn rights_of(call: &Call, user: &str, groups: &[String]) -> Rights {
    let (name, subjects) = subjects(call, user, groups);
    let (access, own) = (call.node.0.backend().access(), call.node.0.backend().rights());
    Rights::of_subjects(&access, name, subjects.into_iter())
        .with_shared_grants(&access, own, groups)
}

/// The native name of a user, and the subjects whose grants the user has.
fn subjects(call: &Call, user: &str, groups: &[String]) -> (String, Vec<Grantee>) {
    let name = match user.strip_prefix(SERVICE_ACCOUNT) {
        Some(rest) => format!("account:{}", rest.replace(':', "/")),
        None => format!("user:{user}"),
    };
    let access = call.node.0.backend().access();
    let account =
        name.parse().ok().and_then(|it| Some(Grantee::Account(access.account_named(&it)?.id)));
    let groups = groups.iter().take(GROUPS_MAX).filter_map(|it| Grantee::group(it));
    // The cluster decides who belongs to its own groups.
    let groups = groups.filter(|it| matches!(it, Grantee::Group(_)));
    (name, account.into_iter().chain(groups).collect())
}

/// The rights that a question in `namespace` is about: those of `--as`, or else the client's own.
fn asked(call: &Call, namespace: Option<&Namespace>) -> Result<Rights, Error> {
    let own = call.node.0.backend().rights();
    let [users, groups] = ["impersonate-user", "impersonate-group"].map(|name| {
        let values = call.head.headers.get_all(name).iter();
        values.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned()).collect::<Vec<_>>()
    });
    let Some(user) = users.first() else { return Ok(own.clone()) };
    own.check(&Action::on_grants(LIST, namespace))
        .map_err(|it| Error::new(StatusCode::FORBIDDEN, it.to_string()))?;
    Ok(rights_of(call, user, &groups))
}

/// Tells the client whether it has the right to do something.
///
/// # Errors
/// When the body is damaged, or the node refuses.
pub(crate) fn access(call: &Call) -> Result<Reply, Error> {
    let spec = Sent::of(call)?.part("spec", 2)?;
    let (action, url) = (action_of(&spec)?, spec.part("nonResourceAttributes", 2)?);
    // The paths without a resource are open to every known caller.
    let decision = if url.text("verb", 2)? == "get" {
        Ok(())
    } else {
        asked(call, action.namespace.as_ref())?.predict(&action)
    };
    let reason = decision.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let status = json!({"allowed": decision.is_ok(), "reason": reason});
    Ok(review(AUTHORIZATION, "SelfSubjectAccessReview", &status))
}

fn action_of(spec: &Sent<'_>) -> Result<Action, Error> {
    let attributes = spec.part("resourceAttributes", 1)?;
    let text = |name, number| attributes.text(name, number);
    let parts =
        [text("namespace", 1)?, text("resource", 5)?, text("name", 7)?, text("subresource", 6)?];
    Ok(crate::access::action(
        &text("verb", 2)?,
        &text("group", 3)?,
        parts.each_ref().map(String::as_str),
    ))
}

/// Tells a program whether one of its own clients has a right. With `place`, it may ask only about that namespace.
///
/// # Errors
/// When the body is damaged, or asks about another place.
pub(crate) fn of_subject(call: &Call, place: Option<&str>) -> Result<Reply, Error> {
    let spec = Sent::of(call)?.part("spec", 2)?;
    let (action, url) = (action_of(&spec)?, spec.part("nonResourceAttributes", 2)?);
    let (user, groups, path) =
        (spec.text("user", 3)?, spec.texts("groups", 4)?, url.text("path", 1)?);
    if place.is_some()
        && (action.namespace.as_ref().map(Namespace::as_str) != place || !path.is_empty())
    {
        return Err(Error::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "spec.resourceAttributes.namespace: must match metadata.namespace",
        ));
    }
    let rights = rights_of(call, &user, &groups);
    let is_allowed = match path.is_empty() {
        true => rights.allows(&action),
        false => {
            rights.is_admin()
                || has_url(call, subjects(call, &user, &groups).1, &url.text("verb", 2)?, &path)
        }
    };
    let kind = if place.is_some() { "LocalSubjectAccessReview" } else { "SubjectAccessReview" };
    Ok(review(AUTHORIZATION, kind, &json!({"allowed": is_allowed})))
}

/// Whether a ClusterRole of the subjects has `path` in `nonResourceURLs`. Programs protect their metrics that way.
fn has_url(call: &Call, subjects: Vec<Grantee>, verb: &str, path: &str) -> bool {
    let (access, view) = (call.node.0.backend().access(), call.node.0.backend().view());
    let has = |list: &Value, word: &str| {
        items(list)
            .iter()
            .map(text)
            .any(|it| it.strip_suffix('*').map_or(it == word, |it| word.starts_with(it)))
    };
    let grants = subjects.into_iter().flat_map(|it| access.grants_of(it));
    let grants = grants.filter(|it| {
        it.namespace.is_none() && it.sites.is_none() && access.roles().contains_key(&it.role)
    });
    let names = grants.map(|it| it.role.name.trim_start_matches("kubernetes:"));
    names.filter_map(|it| view.resources.get(&ResourceKey::new("ClusterRole", "", it))).any(
        |role| {
            let role: Value = serde_json::from_str(&role.spec.body).unwrap_or_default();
            items(&role["rules"])
                .iter()
                .any(|it| has(&it["verbs"], verb) && has(&it["nonResourceURLs"], path))
        },
    )
}

/// Lists the rights of the client.
///
/// # Errors
/// When the node refuses.
pub(crate) fn rules(call: &Call) -> Result<Reply, Error> {
    let namespace = Sent::of(call)?.part("spec", 2)?.text("namespace", 1)?;
    let parsed = namespace.parse().ok();
    let rights = asked(call, parsed.as_ref())?;
    let mut rules: Vec<Rule> = rights.rules(parsed.as_ref()).cloned().collect();
    if rights.is_on_worker() {
        for rule in &mut rules {
            let has = |verb: &&str| rule.verbs.iter().any(|it| it == "*" || it == verb);
            rule.verbs = READS.into_iter().filter(has).map(str::to_owned).collect();
        }
        for resource in Resource::all_built_in() {
            let (group, plural) = (resource.group().0, resource.plural());
            let is_allowed = |verb: &&str| {
                rights
                    .predict(&crate::access::action(verb, group, [&namespace, plural, "", ""]))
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
                resources: vec![plural.to_owned()],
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

//! The admission of a changed object: mutating webhooks, validation, validating webhooks. Requests of the API and
//! objects of manifests both pass through here. No lock is held meanwhile.

use futures::FutureExt as _;
use http::StatusCode;
use serde_json::{Value, json};
use swarm_kube::{dormant, links};
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use crate::admission::{self, Operation, Review};
use crate::invalid::{self, Cause};
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{self, copy_meta};
use crate::{custom, edit, field_managers, namespace_limits, server_fields, validation};

/// The size of all resources beyond which only tenants, which have their own limits, can create objects. Each
/// node keeps all resources in memory.
const ALL_BYTES_MAX: u64 = 256 << 20;

/// The review of a creation, or of an update of `old`.
pub(crate) fn review<'a>(
    node: &'a Node,
    target: &'a Target,
    old: Option<&'a Value>,
    is_dry_run: bool,
) -> Review<'a> {
    let operation = if old.is_some() { Operation::Update } else { Operation::Create };
    Review { node, target, operation, old, is_dry_run }
}

/// Gives a new Ingress without a class the newest default class. Applying the same manifest again keeps it.
fn add_ingress_class(review: &Review<'_>, new: &mut Value) {
    const DEFAULT: &str = "ingressclass.kubernetes.io/is-default-class";
    let view = review.node.0.backend().view();
    let classes = view.resources.of_kind("IngressClass", None);
    let defaults =
        classes.filter(|it| stored::body(it)["metadata"]["annotations"][DEFAULT] == "true");
    let name = defaults.max_by_key(|it| it.meta.created_at).map(|it| it.spec.key.name.clone());
    if let Some(name) = name
        && new["spec"]["ingressClassName"].is_null()
        && new["metadata"]["annotations"]["kubernetes.io/ingress.class"].is_null()
        && review.old.is_none_or(|it| it["spec"]["ingressClassName"] == name)
    {
        stored::set(new, &["spec", "ingressClassName"], name.into());
    }
}

/// Completes and checks `new`, which has its defaults. Returns whether the admission has changed it.
///
/// # Errors
/// When the object is invalid, or a webhook refuses it.
pub(crate) async fn admit(
    review: &Review<'_>,
    view: &View,
    new: &mut Value,
    warnings: &mut Vec<String>,
) -> Result<bool, Error> {
    let (target, old) = (review.target, review.old);
    if old.is_none() {
        check_namespace(view, target)?;
    }
    check_room(view, target, new)?;
    if target.resource.kind() == "Ingress" {
        add_ingress_class(review, new);
    }
    // Webhooks see a request for the scale as a Scale.
    let old_scale =
        old.filter(|_| target.part == "scale").map(|it| edit::scale(target, it)).transpose()?;
    let mut scale = old_scale.as_ref().map(|_| edit::scale(target, new)).transpose()?;
    let review = Review { old: old_scale.as_ref().or(old), ..*review };
    let is_mutated = namespace_limits::add_defaults(view, target, new, old)
        | admission::mutate(&review, scale.as_mut().unwrap_or(new), warnings).boxed().await?
        | crate::runtime_class::admit(view, target, new, old)?;
    if is_mutated {
        scale.iter().for_each(|it| edit::set_scale(target, new, it));
        crate::field_types::check_size(new).map_err(Error::internal)?;
        edit::conform(target, new)?;
        server_fields::restore(target, new, old);
        edit::add_defaults(target, new);
    }
    admission::prepare(target.resource.kind(), new)?;
    server_fields::count_generation(target, new, old);
    let mut causes = validation::causes(target, new, old);
    if target.resource.is_plain() {
        let found = swarm_kube::traffic::check(view, &target.key(), new).into_iter();
        causes.extend(found.map(|(path, why)| Cause::new("FieldValueInvalid", &path, &why, "")));
    }
    if !causes.is_empty() {
        return Err(invalid::error(target, causes));
    }
    custom::validate(review.node, view, target, new, old, warnings).boxed().await?;
    namespace_limits::check(view, target, new, old)?;
    crate::delegation::check_write(&review, new)?;
    warnings.extend(crate::owners::check(
        &review,
        view,
        if scale.is_some() { &Value::Null } else { new },
    )?);
    warnings.extend(admission::limit_of(&review, new));
    if let Some(record) = old.and_then(|_| view.resources.get(&target.key())) {
        warnings.extend(dormant::kept(&record.spec, new).into_iter().map(dormant::warning));
    }
    admission::validate(&review, scale.as_ref().unwrap_or(new), warnings).boxed().await?;
    // A request that would only change the times of managers changes nothing.
    if let Some(old) = old.filter(|old| server_fields::differ_only_in(old, new, &["managedFields"]))
        && field_managers::are_same(old, new)
    {
        copy_meta(new, old, &["managedFields"]);
    }
    Ok(is_mutated)
}

pub(crate) fn namespace_key(name: &str) -> ResourceKey {
    ResourceKey::new("Namespace", "", name)
}

/// Whether a namespace is declared, has settings, or has a Kubernetes object.
pub(crate) fn namespace_exists(view: &View, name: &str) -> bool {
    matches!(name, "" | "default")
        || view.resources.get(&namespace_key(name)).is_some()
        || name.parse().is_ok_and(|it| view.namespaces.get(&it).is_some())
        || view.resources.linked(&links::inside(name)).next().is_some()
}

fn check_namespace(view: &View, target: &Target) -> Result<(), Error> {
    let name = &target.namespace;
    if view.resources.get(&namespace_key(name)).is_none_or(|it| !stored::is_terminating(it)) {
        return Ok(());
    }
    let what = format!(
        "is forbidden: unable to create new content in namespace {name} because it is being terminated"
    );
    let mut error = target.error(StatusCode::FORBIDDEN, &what);
    let message = format!("namespace {name} is being terminated");
    error.details["causes"] = json!([{
        "reason": "NamespaceTerminating", "message": message, "field": "metadata.namespace",
    }]);
    Err(error)
}

fn check_room(view: &View, target: &Target, new: &Value) -> Result<(), Error> {
    /// What an object has beyond its record, and may grow by, so that Leases and finalizers keep working.
    const SLACK_BYTES: usize = 4096;
    let fits = || {
        view.resources
            .get(&target.key())
            .is_some_and(|old| new.to_string().len() <= old.spec.body.len() + SLACK_BYTES)
    };
    if view.resources.bytes() < ALL_BYTES_MAX || view.is_tenant(&target.key().home()) || fits() {
        return Ok(());
    }
    let what =
        "is forbidden: the Kubernetes objects of the cluster take more than 256 MiB: delete some";
    Err(target.error(StatusCode::FORBIDDEN, what))
}

//! Admits the objects of `swarm apply` and of fleets like those of requests. A manifest replaces what users
//! declare, and keeps the status, the finalizers and the owners that controllers have set.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::StatusCode;
use serde_json::Value;
use swarm_gate::Pass;
use swarm_kube::{Object, Request};
use swarm_model::meta::Meta;
use swarm_model::ordering::OrderBy as _;
use swarm_model::resource::{Resource as Record, ResourceKey};
use swarm_model::view::View;
use swarm_native::{Reviewed, Reviewer};

use crate::daemon::Daemon;
use crate::definition::KIND as DEFINITION;
use crate::node::Node;
use crate::reply::Error;
use crate::resource::{Resource, Target};
use crate::stored::{self, IDENTITY, copy_meta, items, set, set_meta, text};
use crate::{
    current, declaration, deletion, edit, field_types, finalizers, pipeline, secret, server_fields,
    store,
};

impl Reviewer for Daemon {
    fn identify(&self, view: &View, objects: &mut [Object]) {
        let definitions = objects.iter().filter(|it| it.key.kind == DEFINITION).map(|it| {
            let spec = &swarm_kube::typed(it)["spec"];
            let kind = format!("{}.{}", text(&spec["names"]["kind"]), text(&spec["group"]));
            (kind, (it.key.name.clone(), spec["scope"] != "Cluster"))
        });
        let definitions: Vec<_> = definitions.filter(|it| it.1.0.contains('.')).collect();
        for object in objects.iter_mut().filter(|it| it.key.kind.contains('.')) {
            let [version, kind] = object.declared_type();
            let known = Resource::of_object(view, version, kind)
                .map(|it| (it.kind().to_owned(), it.is_namespaced()));
            let new =
                || definitions.iter().find(|it| it.0 == object.key.kind).map(|it| it.1.clone());
            if let Some((kind, is_namespaced)) = known.or_else(new) {
                object.key.kind = kind;
                object.key.namespace.retain(|_| is_namespaced);
            }
        }
    }

    fn review<'a>(
        self: Arc<Self>,
        pass: Arc<Pass>,
        view: &'a View,
        request: &'a mut Request,
        is_dry: bool,
    ) -> BoxFuture<'a, Result<Reviewed, (StatusCode, String)>> {
        let node = self.reviewing(pass);
        let review = Review { node, view: view.clone(), is_dry, result: Reviewed::default() };
        review.all(request).map(|it| it.map_err(|error| (error.code, error.message))).boxed()
    }
}

struct Review {
    node: Node,
    /// The state, with the admitted objects on which the admission of others depends.
    view: View,
    is_dry: bool,
    result: Reviewed,
}

impl Review {
    async fn all(mut self, request: &mut Request) -> Result<Reviewed, Error> {
        // The translation refuses so many objects.
        if request.objects.len() > swarm_model::edit::EDITS_MAX / 2 {
            return Ok(self.result);
        }
        let mut removed: Vec<ResourceKey> =
            request.objects.iter().map(|it| it.key.clone()).collect();
        let pruned =
            Vec::from_iter(request.members.iter().filter(|it| !removed.contains(it)).cloned());
        if !request.delete {
            removed.clear();
            self.admit_all(request).boxed().await?;
        }
        removed.extend(pruned);
        for key in removed {
            if self.is_held(&key).boxed().await? {
                request.objects.retain(|it| it.key != key);
                request.members.retain(|it| *it != key);
            }
        }
        Ok(self.result)
    }

    async fn admit_all(&mut self, request: &mut Request) -> Result<(), Error> {
        request.objects.order_by_key(|it| !is_rule(&it.key));
        let (mut code, mut lines) = (StatusCode::BAD_REQUEST, Vec::new());
        for object in &mut request.objects {
            let Err(error) = self.admit(object).boxed().await else { continue };
            lines.push(object.finding(error.message).to_string());
            if !matches!(error.code.as_u16(), 400 | 422) {
                code = error.code;
                break;
            }
        }
        if lines.is_empty() {
            return Ok(());
        }
        // All mistakes are shown at once, and those of the translation have the lines of their fields.
        let more =
            swarm_kube::translate(request, &self.node.0.backend().view()).err().unwrap_or_default();
        lines.splice(..0, more.iter().map(ToString::to_string));
        Err(Error::new(code, lines.join("\n")))
    }

    /// The path of an object; `None` for a built-in kind that the translation refuses.
    fn target(&self, object: &Object) -> Result<Option<Target>, Error> {
        let ([version, kind], key) = (object.declared_type(), &object.key);
        let target = Resource::of_stored(&self.view, &key.kind).and_then(|stored| {
            let resource = Target::within(&self.view, version, &[stored.plural()])?.resource;
            let fits =
                resource.kind() == key.kind && resource.is_namespaced() != key.namespace.is_empty();
            Some(Target { resource, ..deletion::target_of(&self.view, key).filter(|_| fits)? })
        });
        let is_refused = swarm_kube::why_unknown(kind, version).is_some()
            || swarm_kube::why_refused(kind).is_some();
        match target {
            _ if is_refused && !key.kind.contains('.') => Ok(None),
            Some(target) => Ok(Some(target)),
            None => Err(Error::bad(format!(
                "the cluster has no kind {kind} in {version}: apply its CustomResourceDefinition first, or in \
                 the same command"
            ))),
        }
    }

    /// A stored object in the version of `target`, with its defaults.
    async fn shown(&self, target: &Target, record: &Record) -> Result<Value, Error> {
        let mut old = stored::object(record);
        if swarm_kube::WORKLOADS.contains(&target.resource.kind()) {
            let generation = stored::generation(&old, &record.meta);
            set_meta(&mut old, "generation", generation.into());
        }
        current::convert(&self.node, &target.resource, &mut old).await?;
        edit::add_defaults(target, &mut old);
        Ok(old)
    }

    async fn admit(&mut self, object: &mut Object) -> Result<(), Error> {
        let Some(target) = &self.target(object)? else { return Ok(()) };
        let (key, is_plain) = (target.key(), target.resource.is_plain());
        let record = self.view.resources.get(&key).cloned();
        let old = match &record {
            Some(record) => Some(self.shown(target, record).await?),
            None => None,
        };
        let mut bare = declared(target, object, old.as_ref())?;
        let mut new = bare.clone();
        edit::add_defaults(target, &mut new);
        let review = pipeline::review(&self.node, target, old.as_ref(), self.is_dry);
        let is_mutated = pipeline::admit(&review, &self.view, &mut new, &mut self.result.warnings)
            .boxed()
            .await?;
        let before = record.as_deref().map(stored::body).unwrap_or_default();
        if is_plain {
            current::convert(&self.node, &target.resource.stored(), &mut new).await?;
        } else {
            if is_mutated {
                bare = declaration::of(target, &new, Some(&bare), None);
            }
            copy_meta(
                &mut bare,
                if key.kind == "Secret" { &before } else { &new },
                &["generation"],
            );
            set(&mut bare, &["status"], before["status"].clone());
            if key.kind == "Namespace" && record.is_some() {
                set(&mut bare, &["spec"], before["spec"].clone());
            }
            new = bare;
        }
        copy_meta(&mut new, &Value::Null, &IDENTITY);
        if is_mutated && !is_plain {
            object.tree = store::translatable(&key, new.clone())?.tree;
        }
        let new = swarm_kube::storable(&key, new);
        // Earlier versions have stored plain kinds without defaults.
        let ignored = [&IDENTITY[..], &["generation", "managedFields"]].concat();
        let known = [Some(&before), old.as_ref().filter(|_| is_plain)];
        let is_same =
            known.iter().flatten().any(|it| server_fields::differ_only_in(it, &new, &ignored));
        let is_counted =
            || !crate::namespace_limits::counts(&self.view, &key.kind, &key.namespace).is_empty();
        if !is_same && (is_rule(&key) || is_counted()) {
            let (id, spec) = (store::new_id(&self.node), store::spec(&key, None, &new));
            self.view.resources.put(Arc::new(Record { id, meta: Meta::default(), spec }));
        }
        object.admitted = Some(if is_same { before } else { new });
        Ok(())
    }

    /// Admits the deletion of an object, and marks the object if it has finalizers.
    async fn is_held(&mut self, key: &ResourceKey) -> Result<bool, Error> {
        let Some((record, target)) =
            self.view.resources.get(key).zip(deletion::target_of(&self.view, key))
        else {
            return Ok(false);
        };
        let old = self.shown(&target, record).await?;
        self.result
            .warnings
            .extend(deletion::ask_webhooks(&self.node, &target, &old, self.is_dry).await?);
        let mut body = stored::body(record);
        finalizers::mark(key, &mut body, self.node.0.now(), 0);
        let names = finalizers::of(&body).join(", ");
        if names.is_empty() {
            return Ok(false);
        }
        crate::delegation::check_later_deletion(&self.node, &target, &body)?;
        // A marked Namespace would lose all its objects, also those that the manifests do not have.
        if key.kind == "Namespace" {
            return Err(
                target.error(StatusCode::CONFLICT, "has finalizers: delete it with kubectl")
            );
        }
        self.result.warnings.push(format!(
            "{} {} stays until its finalizers are done: {names}",
            key.kind, key.name
        ));
        self.result.held.push(store::spec(key, Some(record), &body));
        Ok(true)
    }
}

/// Whether an object decides about the admission of others.
fn is_rule(key: &ResourceKey) -> bool {
    matches!(&*key.kind, DEFINITION | "LimitRange" | "ResourceQuota" | "RuntimeClass")
}

/// The object of a manifest, with what the server and controllers have added to `old`.
fn declared(target: &Target, object: &Object, old: Option<&Value>) -> Result<Value, Error> {
    let (mut new, before) = (swarm_kube::declared(object), old.unwrap_or_default());
    if target.resource.is_plain() {
        let unknown = edit::conform(target, &mut new)?;
        if !unknown.is_empty() {
            return Err(Error::bad(unknown[..unknown.len().min(20)].join(", ")));
        }
    } else {
        // The translation checks all other fields.
        let typed = field_types::check(&mut new["metadata"].clone(), "ObjectMeta");
        typed.map_err(|why| Error::bad(format!("metadata{why}")))?;
        secret::encode_strings(&mut new);
    }
    if new["metadata"]["ownerReferences"].is_null() {
        copy_meta(&mut new, before, &["ownerReferences"]);
    }
    let kept = items(&before["metadata"]["finalizers"]);
    let added = items(&new["metadata"]["finalizers"]).iter().filter(|it| !kept.contains(it));
    let all = kept.iter().chain(added).cloned().collect();
    set_meta(&mut new, "finalizers", all);
    if target.resource.custom().is_some() && new["status"].is_null() {
        set(&mut new, &["status"], before["status"].clone());
    }
    server_fields::restore(target, &mut new, old);
    Ok(new)
}

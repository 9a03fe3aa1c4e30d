//! Requests that create or change an object: edit, admit, store. An attempt starts again if another write
//! overtakes it. Only the translation of an object takes a lock.

use futures::FutureExt as _;
use http::{Method, StatusCode};
use serde_json::Value;
use swarm_kube::{Recorded, WORKLOADS, links};
use swarm_model::edit::Edit as Step;
use swarm_model::meta::Meta;

use crate::call::Call;
use crate::current::{self, Current};
use crate::edit::{self, Edit, Edited, Unknown, Verb};
use crate::node::Node;
use crate::reply::{self, Error, Reply};
use crate::resource::Target;
use crate::snapshot::Snapshot;
use crate::stored::{self, IDENTITY, copy_meta, set, set_meta, text};
use crate::{
    declaration, deletion, finalizers, generated_name, invalid, pipeline, protobuf, secret, show,
    store, validation, versions, write_locks,
};

/// Answers a request that changes or deletes an object.
///
/// # Errors
/// When the object is missing, exists already, has changed meanwhile, or is refused.
pub(crate) async fn answer(call: &Call, mut target: Target) -> Result<Reply, Error> {
    check_path(call, &target)?;
    if call.method == Method::DELETE {
        return deletion::answer(call, &target).boxed().await;
    }
    let (mut edit, is_dry, mut tries) = (edit(call)?, call.is_dry()?, 0);
    if edit.verb == Verb::Create {
        generated_name::add(&mut edit.body)?;
        target.name = text(&edit.body["metadata"]["name"]).to_owned();
    }
    if target.name.len() > swarm_kube::KEY_BYTES_MAX {
        return Err(Error::bad("the name is too long"));
    }
    loop {
        let write = Write { node: &call.node, target: &target, edit: &edit, is_dry, tries };
        match write.attempt().boxed().await {
            Err(error) if store::retries(&call.node, &error, &mut tries).await => {}
            answer => return answer,
        }
    }
}

fn check_path(call: &Call, target: &Target) -> Result<(), Error> {
    let (kind, name) = (target.resource.kind(), &target.name);
    let reason = if kind == "Node" && call.method == Method::DELETE {
        format!("kubectl cannot delete nodes: use `swarm node rm {name}`")
    } else if target.resource.is_derived() {
        let why = swarm_kube::why_refused(kind).unwrap_or("change the workload that owns it");
        format!("the kind {kind} is read-only: {why}")
    } else if name.is_empty() != (call.method == Method::POST) {
        "POST needs the path of a collection, and other changes need the path of one object"
            .to_owned()
    } else if target.resource.is_namespaced() && target.namespace.is_empty() {
        "the path must have a namespace".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::unsupported(reason))
}

pub(crate) fn edit(call: &Call) -> Result<Edit, Error> {
    let verb = Verb::of(&call.method, &call.media, call.is("force"))?;
    let manager = match call.get("fieldManager") {
        "" if matches!(verb, Verb::Apply { .. }) => "",
        "" if call.program.is_empty() => "unknown",
        "" => &call.program,
        given => given,
    };
    let unknown = match call.get("fieldValidation") {
        "Ignore" => Unknown::Ignore,
        "" | "Warn" => Unknown::Warn,
        "Strict" => Unknown::Strict,
        other => return Err(Error::bad_option("fieldValidation", other, "Ignore, Strict, Warn")),
    };
    Ok(Edit {
        verb,
        body: edit::decode(&call.media, &call.body)?,
        manager: manager.to_owned(),
        unknown,
        duplicates: crate::duplicates::find(&call.body),
        revision: call.node.0.backend().view().revision.0,
        now: protobuf::time(call.node.0.now()),
    })
}

/// Applies a request to an object that has no record, and admits the result. Also returns the warnings.
pub(crate) async fn prepare(
    call: &Call,
    target: &Target,
    old: &Value,
) -> Result<(Value, Vec<String>), Error> {
    let Edited { mut object, mut warnings, .. } = edit(call)?.apply_to(target, Some(old))?;
    let review = pipeline::review(&call.node, target, Some(old), call.is_dry()?);
    pipeline::admit(&review, &call.node.0.backend().view(), &mut object, &mut warnings)
        .boxed()
        .await?;
    Ok((object, warnings))
}

/// Creates or replaces an object for a controller.
pub(crate) async fn put(node: &Node, target: &Target, body: Value) -> Result<(), Error> {
    let view = node.0.backend().view();
    let verb =
        if view.resources.get(&target.key()).is_some() { Verb::Replace } else { Verb::Create };
    let (manager, now) = ("kube-controller-manager".to_owned(), protobuf::time(node.0.now()));
    let edit = Edit {
        verb,
        body,
        manager,
        duplicates: Vec::new(),
        unknown: Unknown::Ignore,
        revision: view.revision.0,
        now,
    };
    Write { node, target, edit: &edit, is_dry: false, tries: 0 }.attempt().boxed().await.map(drop)
}

/// Small patches and defaults must not build an object that no request may send. A larger one stays writable.
fn check_growth(node: &Node, new: &Value, old: Option<&Value>) -> Result<(), Error> {
    let weight = |it| crate::patch::weight(it, usize::MAX).unwrap_or_default();
    match node.0.check_weight(weight(new)) {
        Err(_) if old.is_some_and(|old| weight(new).structure() <= weight(old).structure()) => {
            Ok(())
        }
        checked => Ok(checked?),
    }
}

struct Write<'a> {
    node: &'a Node,
    target: &'a Target,
    edit: &'a Edit,
    is_dry: bool,
    /// The number of earlier attempts.
    tries: u32,
}

impl Write<'_> {
    async fn attempt(&self) -> Result<Reply, Error> {
        let Self { node, target, edit, is_dry, .. } = *self;
        let (mut current, key) = (Current::read(node, target).boxed().await?, target.key());
        if edit.verb != Verb::Create
            && current.record.is_none()
            && !matches!(&*key.kind, "Namespace" | "PersistentVolume")
            && let Some(old) = current.shown().cloned().or_else(|| current.derived(target))
        {
            return self.echo(old);
        }
        let warning = self.check_place(&mut current)?;
        let (view, old) = (current.view(), current.shown());
        let Edited { mut object, bare, mut warnings } = edit.apply_to(target, old)?;
        check_growth(node, &object, old)?;
        if let Some(cause) = old.and_then(|old| validation::immutable(target, &object, old)) {
            return Err(invalid::error(target, vec![cause]));
        }
        let review = pipeline::review(node, target, old, is_dry);
        pipeline::admit(&review, view, &mut object, &mut warnings).boxed().await?;

        // A claim may have to stay for its pods, so the leader removes it.
        let is_finalized = current.record.as_deref().is_some_and(stored::is_terminating)
            && !finalizers::hold(view, &key, &object)
            && key.kind != "PersistentVolumeClaim";
        if is_finalized {
            warnings.extend(deletion::remove(node, view, target, is_dry).boxed().await?);
        } else if let Some(snapshot) = &current.snapshot {
            let declared = self.declare(&current, snapshot, &object, bare.as_ref());
            let planned = self.store_declared(&current, declared, &mut warnings).boxed().await?;
            object = self.result(snapshot, planned, object).boxed().await?;
        } else {
            self.store_plain(&current, &mut object).boxed().await?;
        }
        let mut object = node.shown(&key.kind, object);
        if target.part == "scale" {
            object = edit::scale(target, &object)?;
        }
        warnings.extend(warning);
        let code = if old.is_some() { StatusCode::OK } else { StatusCode::CREATED };
        Ok(reply::warned(reply::json(code, &object), &warnings))
    }

    /// Answers a request for a derived object, which a client can only send back unchanged.
    fn echo(&self, old: Value) -> Result<Reply, Error> {
        let new = self.edit.apply_to(self.target, Some(&old))?.object;
        let is_same = |it| new.pointer(it) == old.pointer(it);
        if declaration::is_echo(&new, &old)
            && ["/status", "/metadata/finalizers"].into_iter().all(is_same)
        {
            return Ok(reply::ok(&self.node.shown(self.target.resource.kind(), old)));
        }
        Err(self
            .target
            .error(StatusCode::FORBIDDEN, "is derived from another object: change that object"))
    }

    /// Checks the name and the namespace of an object without a record. Returns the warning for the first object
    /// of a namespace that was not declared, which may be a typing mistake.
    fn check_place(&self, current: &mut Current) -> Result<Option<String>, Error> {
        let (target, creates) = (self.target, self.edit.verb == Verb::Create);
        let (kind, name) = (target.resource.kind(), &target.namespace);
        if current.record.is_some() {
            return Ok(None);
        }
        // A namespace that only its objects imply can still be declared, and so can the claim of a StatefulSet.
        current.old.take_if(|_| creates && kind != "Pod");
        if pipeline::namespace_exists(current.view(), name) {
            return Ok(None);
        }
        // What a controller writes late must not bring a deleted namespace back.
        if creates && (matches!(kind, "Event" | "Lease") || kind.contains('.')) {
            let namespace = deletion::target_of(current.view(), &pipeline::namespace_key(name));
            return Err(namespace.as_ref().unwrap_or(target).not_found());
        }
        Ok(Some(format!("the namespace {name} is new: this is its first object")))
    }

    /// Stores an object as it is, and gives it its identity.
    async fn store_plain(&self, current: &Current, object: &mut Value) -> Result<(), Error> {
        let Self { node, target, is_dry, .. } = *self;
        let (key, old, storage) =
            (target.key(), current.record.as_deref(), target.resource.stored());
        let is_converted = storage.version() != target.resource.version();
        if is_converted {
            current::convert(node, &storage, object).await?;
        }
        copy_meta(object, &Value::Null, &IDENTITY);
        let spec = Box::new(store::spec(&key, old, object));
        store::check_size(&spec, old)?;
        let id = old.map_or_else(|| store::new_id(node), |it| it.id);
        let mut meta =
            old.map_or_else(|| Meta::new(current.view().revision, node.0.now()), |it| it.meta);
        if old.is_none_or(|it| it.spec.body != spec.body) || current.reading.is_stale() {
            let revision =
                store::edit(node, current.view(), vec![Step::PutResource { id, spec }], is_dry)
                    .await?;
            if !is_dry {
                meta = node.0.backend().view().resources.get(&key).map_or(meta, |it| it.meta);
                meta.version = revision.into();
            }
        }
        stored::identify(object, &id.uid().to_string(), &meta);
        if is_dry && old.is_none() {
            set_meta(object, "resourceVersion", Value::Null);
        }
        if is_converted {
            current::convert(node, &target.resource, object).await?;
        }
        Ok(())
    }

    /// The body of the record for the admitted object `new`.
    fn declare(
        &self,
        current: &Current,
        snapshot: &Snapshot,
        new: &Value,
        bare: Option<&Value>,
    ) -> Value {
        let (target, key) = (self.target, self.target.key());
        let mut declared = declaration::of(target, new, bare, current.old.as_ref());
        let Some((old, record)) = current.old.as_ref().zip(current::record(snapshot, target))
        else {
            return declared;
        };
        if WORKLOADS.contains(&&*key.kind) && declared["spec"] != old.declared["spec"] {
            let rollout = snapshot.rollout(record);
            let known =
                [rollout.current()].into_iter().chain(rollout.with_those_of(std::iter::empty()));
            declaration::reuse_template(
                &mut declared,
                &Vec::from_iter(known.map(|it| &it.template)),
            );
        }
        // Without `replicas`, the translation keeps the number of pods. That is only right under an autoscaler.
        let users = links::uses(&key);
        if target.resource.has_replicas()
            && !old.declared["spec"]["replicas"].is_null()
            && snapshot
                .view
                .resources
                .linked(&users)
                .all(|it| it.spec.key.kind != versions::AUTOSCALER)
        {
            set(&mut declared, &["spec", "replicas"], new["spec"]["replicas"].clone());
        }
        // The default of `completions` only holds while a Job declares no `parallelism`.
        if key.kind == "Job"
            && declared["spec"]["parallelism"] != old.declared["spec"]["parallelism"]
        {
            set(&mut declared, &["spec", "completions"], new["spec"]["completions"].clone());
        }
        if key.kind == "Secret" {
            // The record has no values. It counts their changes instead, so that watches see each one.
            let is_same =
                crate::server_fields::is_equal_except(&old.declared["data"], &new["data"], &[]);
            let count =
                old.declared["metadata"]["generation"].as_u64().unwrap_or(0) + u64::from(!is_same);
            set_meta(&mut declared, "generation", Some(count).filter(|it| *it > 0).into());
        }
        declared
    }

    /// Stores an object of a translated kind. For a dry run, returns the body of its record.
    async fn store_declared(
        &self,
        current: &Current,
        new: Value,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Value>, Error> {
        let Self { node, target, is_dry, tries, .. } = *self;
        let (key, old) =
            (target.key(), current.old.as_ref().map(|it| &it.declared).unwrap_or_default());
        let is_echo = declaration::is_echo(&new, &versions::stored(old.clone()));
        let differs = |name| new["metadata"][name] != old["metadata"][name];
        let needs_no_translation = matches!(&*target.part, "status" | "finalize")
            || is_echo && (differs("finalizers") || differs("ownerReferences"));
        if let Some(record) = current.record.as_deref().filter(|_| needs_no_translation) {
            let mut body = stored::body(record);
            let own = ["metadata", if target.part == "finalize" { "spec" } else { "status" }];
            own.into_iter().for_each(|it| set(&mut body, &[it], new[it].clone()));
            store::check_size(&store::spec(&key, Some(record), &body), Some(record))?;
            return if is_dry {
                Ok(Some(body))
            } else {
                store::amend(node, record, body).await.map(|()| None)
            };
        }
        let object = store::translatable(&key, new)?;
        // Other kinds compete for ports, addresses and volumes.
        let _turn = match tries == 0 && WORKLOADS.contains(&&*key.kind) {
            true => write_locks::shared_turn(node, &target.namespace).await,
            false => write_locks::turn(node, &target.namespace).await,
        };
        let reading = match node.0.backend().view().revision == current.view().revision {
            true => current.reading.clone(),
            false => node.0.replica().applied().migrated(),
        };
        store::check_unchanged(current.view(), reading.view(), &key)?;
        let mut changes = store::translate(target, vec![object], false, reading.view())?;
        if is_echo && current.record.as_ref().is_some_and(|it| !it.spec.waits) {
            // The client has sent back the object that it read, so store only the record. The translation would
            // revert changes that were made through the native API and that the object does not show.
            changes.keep_record_of(&swarm_kube::Object::named(key.clone()));
        }
        // Controllers write to deleted claims too.
        changes.keep_deletion(reading.view());
        let record = changes.resources.iter().find(|it| is_dry && it.key == key);
        let planned = record.and_then(|it| Recorded::of(it, reading.view())).map(|it| it.json);
        warnings.extend(store::commit(node, &reading, target, changes, is_dry).await?);
        Ok(planned)
    }

    /// An object of a translated kind as clients see it after the write.
    async fn result(
        &self,
        before: &Snapshot,
        planned: Option<Value>,
        admitted: Value,
    ) -> Result<Value, Error> {
        let Self { node, target, .. } = *self;
        let found = match planned {
            Some(planned) => show::planned(before.clone(), target, planned),
            None => show::find(
                &current::snapshot(&node.0.replica().applied().migrated(), target),
                target,
            ),
        };
        let Some(mut result) = found else { return Ok(admitted) };
        if self.is_dry {
            edit::add_defaults(target, &mut result);
        }
        if result["metadata"]["uid"].is_null() {
            set_meta(&mut result, "uid", store::new_id(node).uid().to_string().into());
            set_meta(&mut result, "creationTimestamp", self.edit.now.as_str().into());
        }
        if target.resource.kind() == "Secret" {
            secret::reveal(node, &mut result).await?;
            // The client knows these values, so they are safe to return even in a dry run or on a worker.
            set(&mut result, &["data"], admitted["data"].clone());
        }
        Ok(versions::convert(result, target.resource.version()))
    }
}

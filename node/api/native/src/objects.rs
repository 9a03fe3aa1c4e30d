//! `/v1/configs` and similar routes: named objects that services use.
//!
//! The handlers are the same for all kinds. The handlers' descriptions are written for configs, and the OpenAPI
//! document adapts the descriptions to the other kinds.

use std::sync::Arc;

use serde::Serialize;
use swarm_gate::backend::{Applied, ProposeError};
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::encoding::Format;
use swarm_model::feature::Feature;
use swarm_model::id::ObjectId;
use swarm_model::kind::{Kind, SpecVisitor};
use swarm_model::labels::Labels;
use swarm_model::meta::{Meta, Revision, Version};
use swarm_model::node::Node;
use swarm_model::object::{Declaration, NEWEST, Object, ObjectSpec};
use swarm_model::ordering::OrderBy as _;
use swarm_model::outcome::Rejection;
use swarm_model::secret::SecretSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::spec_error::SpecError;
use swarm_model::subnet::Subnet;
use swarm_model::task_template::OnChange;
use swarm_model::view::View;

use crate::access::kube_secrets;
use crate::admission;
use crate::data::volumes;
use crate::errors::ApiError;
use crate::networks::new_subnets;
use crate::readers;
use crate::serving::call::Call;
use crate::serving::change::Change;
use crate::serving::filters::Filters;
use crate::serving::request::{JsonWithFields, Write};
use crate::serving::{resolve, write_response};
use crate::state::Api;
use crate::types::{NetworkAddresses, VolumeStatus, Written};

#[cfg(test)]
use crate::serving::guards::{IfRevision, IfVersion};
#[cfg(test)]
use swarm_model::config::{Config, ConfigSpec};

/// Filters of the lists; `name` and `id` match prefixes, and `names` matches whole names.
const FILTERS: &[&str] = &["id", "label", "name", "names"];

/// How many times a secret is encrypted again because the key for secrets was replaced during the request.
const SEALINGS: u32 = 5;

/// The stored form of `spec` for the object with this id. The leader encrypts the content of a secret. An update
/// without content keeps the previous content.
async fn stored(api: &Api, id: ObjectId, spec: ObjectSpec) -> Result<ObjectSpec, ApiError> {
    let ObjectSpec::Secret(secret) = spec else { return Ok(spec) };
    let invalid = |error| ApiError::from(Rejection::Invalid { kind: Kind::Secret, error });
    secret.validate_content().map_err(invalid)?;
    let view = api.backend.view();
    let before = view.objects.get(&id).and_then(|object| SecretSpec::of(&object.spec));
    let data = match before {
        _new if !secret.data.is_empty() => {
            let sealed = api.backend.seal(id, secret.data).await;
            sealed.map_err(|error| api.refused(error))?
        }
        Some(before) => {
            kube_secrets::check_labels(before, &secret).map_err(invalid)?;
            before.data.clone()
        }
        None => return Err(invalid(SpecError::new("Data", "a secret cannot be empty"))),
    };
    Ok(SecretSpec { data, ..secret }.into())
}

/// Parses the spec of an object.
///
/// # Errors
/// When `json` is no spec of this kind.
pub(crate) fn parse(kind: Kind, json: &[u8]) -> Result<ObjectSpec, ApiError> {
    struct Parser<'a>(&'a [u8]);
    impl SpecVisitor for Parser<'_> {
        type Output = Result<ObjectSpec, ApiError>;

        fn visit<S: Declaration>(self) -> Self::Output {
            Ok(JsonWithFields::<S>::parse(self.0)?.0.into())
        }
    }
    kind.visit(Parser(json)).expect("only kinds with a spec have these routes")
}

/// An object in the API's format.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ObjectEntry {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: ObjectId,
    /// Its version and times.
    pub meta: Meta,
    /// A secret has no content here.
    #[serde(serialize_with = "ObjectSpec::serialize_untagged")]
    pub spec: ObjectSpec,
    /// Only for volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<VolumeStatus>,
    /// Only for networks with IPv6.
    #[serde(rename = "IPv6Subnet", skip_serializing_if = "Option::is_none")]
    pub ipv6_subnet: Option<String>,
    /// Only for networks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<NetworkAddresses>,
}

impl ObjectEntry {
    /// Its name.
    pub fn name(&self) -> &str {
        self.spec.name().as_str()
    }

    /// Its labels as clients see them.
    pub fn labels(&self) -> Labels {
        self.spec.all_labels().into_owned()
    }

    /// The subnet of a network.
    pub fn subnet(&self) -> Option<Subnet> {
        self.addresses.as_ref().map(|it| it.subnet)
    }
}

impl From<Object> for ObjectEntry {
    /// The entry without the fields that depend on other objects.
    fn from(Object { id, meta, mut spec }: Object) -> Self {
        if let ObjectSpec::Secret(secret) = &mut spec {
            secret.data = Data::default();
        }
        Self { id, meta, spec, status: None, ipv6_subnet: None, addresses: None }
    }
}

fn entry(view: &View, object: &Object) -> ObjectEntry {
    ObjectEntry {
        status: (object.spec.kind() == Kind::Volume).then(|| volumes::status(view, object)),
        ipv6_subnet: swarm_gate::networks::ipv6::subnet(view, object.id).map(|it| it.to_string()),
        addresses: NetworkAddresses::of(view, object.id),
        ..object.clone().into()
    }
}

/// Lists configs.
#[cfg_attr(test, utoipa::path(get, path = "/v1/configs", tag = "configs",
    params(("filters" = Option<String>, Query, description = "keys: id, label, name, names"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "by name", body = [Config]))))]
pub(super) async fn list(
    api: &Call,
    kind: Kind,
    filters: Option<&str>,
) -> Result<Vec<ObjectEntry>, ApiError> {
    let read = api.read().await?;
    let filters = Filters::parse(filters, FILTERS)?;
    let mut objects = Vec::from_iter(read.view.objects_of(kind).map(|it| &**it));
    objects.order_by_key(|&it| (it.spec.name(), it.spec.namespace()));
    // The list also has the removed volumes whose data are still being deleted.
    let removed = read.view.volume_data.values().take_while(|_| kind == Kind::Volume);
    let objects = objects.into_iter().chain(removed.filter_map(|data| data.removed.as_ref()));
    let wanted = objects.filter(|object| {
        let name = object.spec.name().as_str();
        filters.prefix("id", &object.id.to_string())
            && filters.prefix("name", name)
            && filters.any("names", |value| value == name)
            && filters.labels("label", &[&object.spec.all_labels()])
    });
    Ok(wanted.map(|object| entry(&read.view, object)).collect())
}

/// Shows one config.
#[cfg_attr(test, utoipa::path(get, path = "/v1/configs/{ref}", tag = "configs",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the config", body = Config))))]
pub(super) async fn inspect(
    api: &Call,
    kind: Kind,
    reference: &str,
) -> Result<ObjectEntry, ApiError> {
    let read = api.read().await?;
    let found = read.found(resolve::object(&read.view, kind, reference))?;
    Ok(entry(&read.view, found))
}

fn validate(kind: Kind, spec: &ObjectSpec) -> Result<(), ApiError> {
    // The caller was admitted for `kind`.
    if spec.kind() != kind {
        return Err(ApiError::invalid(format!("this is not the spec of a {kind}")));
    }
    let invalid = |error| ApiError::from(Rejection::Invalid { kind, error });
    spec.validate().map_err(invalid)
}

/// Proposes to store `spec`. A secret is encrypted again if the key for secrets was replaced meanwhile.
async fn store(
    api: &Api,
    write: &Write,
    id: ObjectId,
    spec: ObjectSpec,
    op: impl Fn(ObjectSpec) -> Op,
) -> Result<Applied, ApiError> {
    let mut attempts = 0..SEALINGS;
    loop {
        let stored = stored(api, id, spec.clone()).await?;
        let change = op(stored);
        admission::check(&api.backend, &change).await?;
        match api.try_propose(write, write.request, change).await {
            Err(ProposeError::Rejected(Rejection::KeyReplaced)) if attempts.next().is_some() => {}
            applied => return applied.map_err(|error| api.refused(error)),
        }
    }
}

/// Stores a config.
#[cfg_attr(test, utoipa::path(post, path = "/v1/configs/create", tag = "configs", request_body = ConfigSpec,
    params(IfRevision),
    responses((status = 201, description = "stored", body = Written))))]
pub(super) async fn create(api: &Call, kind: Kind, spec: ObjectSpec) -> Result<Written, ApiError> {
    let write = api.write()?;
    validate(kind, &spec)?;
    let id = ObjectId::from_raw(api.backend.draw_id());
    let applied = store(api, &write, id, spec, |spec| Op::create_object(id, spec)).await?;
    let mut done = write_response::of(&applied, id);
    if kind == Kind::Network {
        let view = api.view_at(applied.revision).await;
        let created: Vec<ObjectId> = done.id.parse::<ObjectId>().into_iter().collect();
        done.warnings = new_subnets::warnings(&api.backend, &view, &created).await;
    }
    Ok(done)
}

/// Stores a new version of a config.
#[cfg_attr(test, utoipa::path(post, path = "/v1/configs/{ref}/update", tag = "configs", request_body = ConfigSpec,
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfVersion, IfRevision),
    responses((status = 200, description = "stored", body = Written))))]
pub(super) async fn update(
    api: &Call,
    kind: Kind,
    reference: &str,
    version: Option<Version>,
    spec: ObjectSpec,
) -> Result<Written, ApiError> {
    let change = Change::new(api, reference)?;
    validate(kind, &spec)?;
    let id = change.find(kind).await?;
    let op = |spec| Op::update_object(id, version, spec);
    let applied = store(api, change.write(), id, spec, op).await?;
    let mut done = write_response::of(&applied, id);
    let view = api.view_at(Revision(done.version.0)).await;
    done.warnings.extend(done.id.parse().ok().and_then(|id| left_behind(&view, id)));
    if done.version == Version::from(applied.revision) {
        done.warnings.extend(followers(&view, id));
    }
    Ok(done)
}

/// Marks configs and secrets in `spec` so that the cluster fills in their newest version. Normally only those
/// without a version are marked, such as the ones that `spec` adds. A forced update also marks the others, unless
/// they have been removed. A service can use a removed config after a rollback. The service keeps the chosen
/// versions until its next update. `of` names the service that is being updated.
pub(super) fn ask_for_newest(view: &View, of: Option<&str>, mut spec: ServiceSpec) -> ServiceSpec {
    let reads = |node: &Arc<Node>| Format::of_program(&node.description.version);
    if view.nodes.values().any(|node| reads(node) < Format::Fourth) {
        return spec;
    }
    let before = of.and_then(|of| resolve::service(view, of).ok());
    let force = spec.task_template.force_update;
    let is_forced = before.is_some_and(|it| it.spec.task_template.force_update != force);
    for (id, version) in spec.task_template.runtime.program_mut().versions_mut() {
        if version.is_none() || is_forced && view.objects.contains_key(&id) {
            *version = Some(NEWEST);
        }
    }
    spec
}

/// A warning if services keep using an earlier version of the object. The warning explains how to give those
/// services the new version.
fn left_behind(view: &View, id: ObjectId) -> Option<String> {
    let object = view.objects.get(&id)?;
    let services = users(view, id).into_iter().filter_map(|service| {
        let name = &service.spec.name;
        let mut uses = service.template.runtime.program().uses().filter(|it| it.id == object.id);
        let is_older = uses.any(|it| it.version.is_some_and(|used| used != object.meta.version));
        is_older.then(|| (name.to_string(), service.template.on_change))
    });
    let (names, reactions): (Vec<String>, Vec<OnChange>) = services.unzip();
    let (kind, all) = (object.spec.kind(), names.join(", "));
    let (who, one, each) = match names.as_slice() {
        [] => return None,
        [one] => (format!("service {all} keeps"), one.as_str(), "it"),
        [_, ..] => (format!("services {all} keep"), "NAME", "each of them"),
    };
    let advice = if reactions.contains(&OnChange::Restart) {
        format!(
            "With `--on-change restart`, this usually means that the update was rolled back: see `swarm service \
             ps {one}`"
        )
    } else {
        "Services with `--on-change restart` get new versions automatically".to_owned()
    };
    Some(format!(
        "{who} the earlier version of this {kind}: `swarm service update --force {one}` gives {each} the new \
         version. {advice}"
    ))
}

/// A warning for each service that reacts to the new version of a config or secret. The request does not wait for
/// the reaction, so the warning says where to see the result.
fn followers(view: &View, id: ObjectId) -> Vec<String> {
    let Some(object) = view.objects.get(&id) else { return Vec::new() };
    let (kind, newest) = (object.spec.kind(), Some(object.meta.version));
    if !matches!(kind, Kind::Config | Kind::Secret) {
        return Vec::new();
    }
    let warnings = users(view, id).into_iter().filter_map(|service| {
        let (name, template) = (&service.spec.name, &service.template);
        let used = template.runtime.program().uses().find(|it| it.id == id)?.version;
        match template.on_change {
            OnChange::Restart if used == newest => Some(format!(
                "service {name} is being updated to the new version of this {kind}: `swarm service ps {name}` \
                 shows whether the update succeeds"
            )),
            OnChange::Signal => Some(format!(
                "service {name} gets changed content of this {kind} with a signal: `swarm service ps {name}` \
                 shows whether its tasks keep running. To undo the change, store the earlier content again"
            )),
            OnChange::Restart | OnChange::None => None,
        }
    });
    warnings.collect()
}

/// The services that may use an object and are not being removed, by name.
fn users(view: &View, id: ObjectId) -> Vec<&swarm_model::service::Service> {
    let mut all = Vec::from_iter(
        view.services_with(Feature::Uses(id)).filter(|it| !it.removing).map(|it| &**it),
    );
    all.order_by_key(|&it| (&it.spec.name, &it.spec.namespace));
    all
}

/// Deletes a config that no service uses.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/configs/{ref}", tag = "configs",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        IfRevision),
    responses((status = 200, description = "deleted", body = Written))))]
pub(super) async fn remove(api: &Call, kind: Kind, reference: &str) -> Result<Written, ApiError> {
    let change = Change::new(api, reference)?;
    let find = |view: &View| {
        let id = change.object_in(view, kind)?;
        readers::check_unread(view, id).map(|()| id)
    };
    change.apply(find, |id| Op::remove_object(kind, id)).await
}

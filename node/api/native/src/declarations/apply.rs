//! `/v1/apply`: creates, changes and removes objects until they match a declaration, with a single command.
//!
//! `swarm_control::declare` finds the differences. This module does the work that needs the node: it resolves
//! images, encrypts secrets, and proposes the command.

use swarm_control::declare::{Declared, Set, Step, Steps};
use swarm_gate::backend::ProposeError;
use swarm_model::command::{Command, Op};
use swarm_model::config::Data;
use swarm_model::edit::{EDITS_MAX, Edit};
use swarm_model::id::{ObjectId, RequestId};
use swarm_model::kind::{Kind, Named as _};
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::object::{Object, ObjectSpec};
use swarm_model::outcome::Rejection;
use swarm_model::secret::SecretSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::spec_error::SpecError;
use swarm_model::view::View;
use swarm_state::codec::{COMMAND_BYTES_MAX, CodecError, encode_command};
use swarm_state::readers::all_read;

use super::applied::{Records, describe};
use super::release_rules::decide;
use super::{plan, sets};
use crate::data::{docker_volumes, existing_folders};
use crate::errors::ApiError;
use crate::images::image_pins;
use crate::networks::new_subnets;
use crate::services::{self, node_ids};
use crate::serving::call::Call;
use crate::serving::consistency::Read;
use crate::serving::request::Write;
use crate::state::Api;
use crate::types::{ApplyAnswer, ApplyRequest};
use crate::warnings;

#[cfg(test)]
use crate::serving::guards::IfRevision;

pub use super::options::Options;

/// Size limit of a request. A request may be larger than a command, because the command omits unchanged objects.
pub(crate) const BODY_MAX: usize = 16 << 20;
/// How many times the change is recomputed if other users change the same objects at the same time.
const TRIES: usize = 5;

/// The warning for IPv4-only ports that an older member could not read.
const NEEDS_UPGRADE: &str = "in a network with IPv6, ports on 0.0.0.0 are open over IPv6, too: \
    upgrade all nodes, and deploy again";

/// A validated request. Its services have been converted to the form in which the cluster stores them.
pub(crate) struct Complete {
    /// The changes of resources that go with the declaration.
    pub(crate) records: Records,
    pub(crate) declared: Declared,
    /// The secrets, not encrypted yet. How a secret is encrypted depends on whether it already exists.
    secrets: Vec<SecretSpec>,
    /// Warnings about settings that could not be stored as declared.
    fallbacks: Vec<String>,
}

/// Creates missing objects and updates the objects that differ, in one atomic change. Repeating the request
/// changes nothing.
///
/// New objects belong to `set`. With `prune`, objects of the set that are no longer declared are removed, except
/// volumes.
#[cfg_attr(test, utoipa::path(post, path = "/v1/apply", tag = "services", request_body = ApplyRequest,
    params(("set" = Option<String>, Query, description = "name of the set that new objects belong to"),
        ("stack" = Option<String>, Query,
            description = "name of the Compose stack that new objects belong to; an alternative to set"),
        ("prune" = Option<bool>, Query, description = "remove the objects of the set that are not declared"),
        ("pull" = Option<bool>, Query, description = "resolve the tags of images again"),
        ("dry-run" = Option<bool>, Query, description = "change nothing, and return a plan"),
        IfRevision),
    responses((status = 200, body = ApplyAnswer, description = "the result for each object"))))]
pub(crate) async fn apply(
    api: &Call,
    options: Options,
    request: ApplyRequest,
) -> Result<ApplyAnswer, ApiError> {
    let write = api.write()?;
    let read = if options.is_dry { api.read().await? } else { api.read_unmarked().await? };
    Box::pin(perform(api, options, write, &read, request)).await
}

/// Applies or plans `request`.
pub(crate) async fn perform(
    api: &Api,
    options: Options,
    write: Write,
    read: &Read,
    request: ApplyRequest,
) -> Result<ApplyAnswer, ApiError> {
    let Options { set, prune, pull, is_dry, .. } = options.clone();
    if read.view.is_migrated && request.configs.iter().any(swarm_kube::former::is_record) {
        return Err(ApiError::invalid(
            "the node translates manifests itself: use its `swarm` program, or send them to /v1/manifests",
        ));
    }
    if let Some(Set::Stack(stack)) = &set {
        super::compose_projects::check_networks(&read.view, stack, &request)?;
        super::compose_projects::check_volumes(&read.view, stack, &request)?;
    }
    let mut complete = complete(api, &read.view, request, pull).await?;
    let pruned = set.as_ref().filter(|_| prune);
    complete.records.removed = sets::resources(&api.backend, &read.view, pruned);
    complete.fallbacks.extend(sets::unreadable(&api.backend, pruned));
    Box::pin(super::manifests::check_removal(api, &complete.records.removed, is_dry)).await?;
    let shared = pruned.filter(|it| sets::has_namesake(&api.backend, &read.view, it));
    if let Some(set) = shared {
        complete.declared.removed_ids.extend(sets::natives(&api.backend, &read.view, set)?);
    }
    let prune = prune && shared.is_none();
    (complete.declared.set, complete.declared.prune) = (set, prune);
    let is_removal = complete.declared.services.is_empty() && prune && !is_dry;
    let answer = finish(api, write, read, complete, &options).await?;
    if is_removal {
        Box::pin(api.federation.forget_removed_stacks()).await;
    }
    Ok(answer)
}

/// Makes the changes, or only plans them.
pub(crate) async fn finish(
    api: &Api,
    write: Write,
    read: &Read,
    mut complete: Complete,
    options: &Options,
) -> Result<ApplyAnswer, ApiError> {
    let stored = complete.records.stored.iter().map(|(_, spec)| spec);
    let (access, warnings) =
        crate::access::rbac::edits(&api.backend, stored, &complete.records.removed)?;
    complete.records.access = access;
    complete.fallbacks.extend(warnings);
    let (settings, warnings) =
        crate::access::namespace_settings::edits(&api.backend, &read.view, &complete.records)?;
    complete.records.settings = settings;
    complete.fallbacks.extend(warnings);
    if options.is_dry {
        let declared = complete.sealed(api, &read.view, false).await?;
        let (steps, op) = decide(api, &read.view, options, (declared, &complete.records))?;
        check_size(api, &write, op.clone(), complete.new_secret_bytes(&read.view))?;
        let mut records = existing_folders::Records::default();
        if let Some(op) = op {
            api.backend.judge(&op)?;
            Box::pin(docker_volumes::check(api, &read.view, &op)).await?;
            records = Box::pin(existing_folders::records(api, &read.view, &op)).await;
            records.ops.push(op);
        }
        let mut forecast = read.found(plan::forecast_of(api, &read.view, records.ops).await)?;
        let mut answer = describe(&read.view, &complete.records, &steps, read.view.revision, None)?;
        answer.warnings.append(&mut records.warnings);
        answer.warnings.append(&mut forecast.warnings);
        answer.plan = Some(forecast);
        answer.warnings.extend(complete.fallbacks);
        return Ok(answer);
    }
    let write = write.after_registry(api);
    let mut answer = make(api, &write, read, &complete, options).await?;
    for edit in &complete.records.settings {
        let (view, Edit::Namespace(edit)) = (api.view_at(answer.revision).await, edit) else {
            continue;
        };
        let record = view.namespaces.get(edit.name());
        answer.warnings.extend(
            record
                .iter()
                .flat_map(|it| crate::access::namespace_settings::consequences(&api.backend, it)),
        );
    }
    answer.warnings.extend(complete.fallbacks);
    Ok(answer)
}

/// Computes the change and proposes it. Repeats both steps if another user has changed the objects meanwhile.
async fn make(
    api: &Api,
    write: &Write,
    read: &Read,
    complete: &Complete,
    options: &Options,
) -> Result<ApplyAnswer, ApiError> {
    let (mut view, mut request) = (read.view.clone(), write.request);
    let mut of_folders = Vec::new();
    for left in (0..TRIES).rev() {
        let declared = complete.sealed(api, &view, true).await?;
        let (steps, op) = decide(api, &view, options, (declared, &complete.records))?;
        let Some(op) = op else {
            if read.stale {
                let message = format!("no quorum: {}; nothing was changed", api.standing());
                return Err(ApiError::no_quorum(message));
            }
            return describe(&view, &complete.records, &steps, view.revision, None);
        };
        let write = &api.checked(write, &op).await?;
        Box::pin(docker_volumes::check(api, &view, &op)).await?;
        of_folders.extend(Box::pin(existing_folders::record(api, write, &view, &op)).await?);
        match api.try_propose(write, request, op.clone()).await {
            Ok(applied) => {
                let version = Version::from(applied.revision);
                let mut answer =
                    describe(&view, &complete.records, &steps, applied.revision, Some(version))?;
                let after = api.view_at(applied.revision).await;
                answer.warnings.append(&mut of_folders);
                answer.warnings.extend(of_networks(api, &after, &steps).await);
                let views = [&*view, &*after];
                answer.warnings.extend(warnings::of_op(api, views, &op).await);
                return Ok(answer);
            }
            Err(ProposeError::Rejected(refused))
                if left > 0 && write.if_revision.is_none() && is_outdated(&refused) =>
            {
                let lost = |_stale| ApiError::no_quorum(format!("no quorum: {}", api.standing()));
                api.barrier().await.map_err(lost)?;
                view = api.backend.view();
                // The cluster remembers that it refused the old request id, so another attempt needs a new id.
                request = RequestId::from_raw(api.backend.draw_id());
            }
            Err(ProposeError::TooLarge { size, limit }) => return Err(too_large(size, limit)),
            Err(error) => return Err(api.refused(error)),
        }
    }
    Err(ApiError::conflict(
        "other users keep changing these objects; nothing was changed: try again",
    ))
}

/// Refuses a dry run whose command would be too large. `omitted` is the size of the new secrets, whose content is
/// missing from `steps` in a dry run.
fn check_size(api: &Api, write: &Write, op: Option<Op>, omitted: usize) -> Result<(), ApiError> {
    let Some(op) = op else { return Ok(()) };
    let command = Command {
        admission: None,
        request: Some(write.request),
        at: api.backend.now(),
        actor: write.caller.clone(),
        op,
        if_revision: write.if_revision,
    };
    let size = match encode_command(&command) {
        Ok(bytes) => bytes.len() + omitted,
        Err(CodecError::TooLarge { bytes, .. }) => bytes + omitted,
        Err(error) => return Err(ApiError::internal(error.to_string())),
    };
    if size > COMMAND_BYTES_MAX { Err(too_large(size, COMMAND_BYTES_MAX)) } else { Ok(()) }
}

fn too_large(size: usize, limit: usize) -> ApiError {
    ApiError::too_large(format!(
        "the changes total {size} bytes, which is over the limit of {limit} bytes for one command; nothing was \
         changed: declare the largest configs and secrets in separate files"
    ))
}

/// Whether the change has to be computed again, because an object has changed or a secret has to be encrypted
/// again.
fn is_outdated(refused: &Rejection) -> bool {
    matches!(
        refused,
        Rejection::VersionConflict { .. }
            | Rejection::NameTaken { .. }
            | Rejection::NotFound { .. }
            | Rejection::InUse { .. }
            | Rejection::KeyReplaced
    )
}

impl Complete {
    /// The total size of the secrets that do not exist yet. A dry run omits their content.
    fn new_secret_bytes(&self, view: &View) -> usize {
        let is_new = |secret: &&SecretSpec| stored(view, secret).is_none();
        self.secrets.iter().filter(is_new).map(|secret| secret.data.as_slice().len()).sum()
    }

    /// The declaration with encrypted secrets. If the content of a secret is unchanged, the leader returns the
    /// stored encrypted form, so that a comparison finds no difference. `is_stored` is false in a dry run. The
    /// content of new secrets is then omitted instead of encrypted.
    ///
    /// # Errors
    /// When no leader is available to encrypt the secrets, or users of this node may not store secrets.
    async fn sealed(&self, api: &Api, view: &View, is_stored: bool) -> Result<Declared, ApiError> {
        let mut declared = self.declared.clone();
        for secret in &self.secrets {
            let there = stored(view, secret).map(|object| object.id);
            let id = there.unwrap_or_else(|| ObjectId::from_raw(api.backend.draw_id()));
            if there.is_none() {
                declared.sealed.insert(secret.name.clone(), id);
            }
            let data = if is_stored || there.is_some() {
                let sealed = api.backend.seal(id, secret.data.clone()).await;
                sealed.map_err(|error| api.refused(error))?
            } else {
                Data::default()
            };
            crate::access::kube_secrets::check_immutable(view, there, &data)
                .map_err(ApiError::invalid)?;
            declared.objects.push(SecretSpec { data, ..secret.clone() }.into());
        }
        Ok(declared)
    }
}

/// Checks the content of a secret, which is not encrypted yet.
fn check_content(secret: &SecretSpec) -> Result<(), ApiError> {
    let checked = match secret.data.is_empty() {
        true => Err(SpecError::new("Data", "a secret cannot be empty")),
        false => secret.validate_content().and_then(|()| secret.validate()),
    };
    checked.map_err(|error| ApiError::invalid(format!("secret {}: {error}", secret.name)))
}

/// Converts the declared objects to their stored form, except for secrets.
pub(crate) async fn complete(
    api: &Api,
    view: &View,
    request: ApplyRequest,
    pull: bool,
) -> Result<Complete, ApiError> {
    let mut secrets = request.secrets;
    let configs = request.configs.into_iter().map(ObjectSpec::from);
    let networks = request.networks.into_iter().map(ObjectSpec::from);
    let volumes = request.volumes.into_iter().map(ObjectSpec::from);
    let balancers = request.balancers.into_iter().map(ObjectSpec::from);
    let mut objects: Vec<_> = configs.chain(volumes).chain(networks).chain(balancers).collect();
    place(api, view, &mut objects, &mut secrets)?;
    let removed = request.removed.iter().map(|text| reference(text)).collect::<Result<_, _>>()?;
    let count = objects.len() + secrets.len() + request.services.len();
    if count > EDITS_MAX {
        let message = format!(
            "{count} objects are declared, over the limit of {EDITS_MAX} in one request: split them into several \
             files, and give each file its own set or stack"
        );
        return Err(ApiError::invalid(message));
    }
    let mut names: Vec<_> = objects.iter().map(|spec| (spec.kind(), spec.name())).collect();
    names.extend(secrets.iter().map(|spec| (Kind::Secret, &spec.name)));
    names.extend(request.services.iter().map(|spec| (Kind::Service, &spec.name)));
    names.sort();
    if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        let (kind, name) = pair[0];
        return Err(ApiError::invalid(format!("{kind} {name} is declared twice")));
    }
    for spec in &objects {
        spec.validate().map_err(|error| {
            ApiError::invalid(format!("{} {}: {error}", spec.kind(), spec.name()))
        })?;
    }
    secrets.iter().try_for_each(check_content)?;
    let mut services = Vec::with_capacity(request.services.len());
    let mut fallbacks = Vec::new();
    let mut specs = request.services;
    for spec in &mut specs {
        let stored = view.service_named(&spec.name).map(|it| &it.spec.namespace);
        api.backend.place(Kind::Service, &mut spec.namespace, stored)?;
    }
    crate::networks::ingress_ports::number_all(&api.backend, view, &mut specs)?;
    for spec in specs {
        let name = spec.name.clone();
        let about = |error: ApiError| {
            let message = format!("service {name}: {}", error.message);
            ApiError { message, ..error }
        };
        let (spec, warnings) = service(api, view, spec, &secrets, pull).await.map_err(about)?;
        services.push(spec);
        fallbacks.extend(warnings.iter().map(|warning| format!("service {name}: {warning}")));
    }
    let declared = Declared { objects, services, removed, ..Declared::default() };
    Ok(Complete { records: Records::default(), declared, secrets, fallbacks })
}

/// Gives the declared objects the namespace of the request, so that they are compared with the stored ones there.
fn place(
    api: &Api,
    view: &View,
    objects: &mut [ObjectSpec],
    secrets: &mut [SecretSpec],
) -> Result<(), Rejection> {
    let place = |kind, name: &Name, namespace: &mut _| {
        api.backend.place(
            kind,
            namespace,
            view.selected
                .as_ref()
                .or_else(|| view.object_named(kind, name).map(|it| it.spec.namespace())),
        )
    };
    objects
        .iter_mut()
        .try_for_each(|it| place(it.kind(), &it.name().clone(), it.namespace_mut()))?;
    secrets.iter_mut().try_for_each(|it| place(Kind::Secret, &it.name, &mut it.namespace))
}

/// The kind and the name in a text like `config/web.conf`.
fn reference(text: &str) -> Result<(Kind, Name), ApiError> {
    let read = text.split_once('/').and_then(|(kind, name)| {
        let mut kinds = Kind::NAMED.iter().chain(&[Kind::Service]);
        Some((*kinds.find(|it| it.to_string() == kind)?, name.parse().ok()?))
    });
    read.ok_or_else(|| {
        ApiError::invalid(format!("Removed: {text:?} is not KIND/NAME, like config/web.conf"))
    })
}

/// Converts a declared service to its stored form, but does not fill in the ids of its configs and secrets. With
/// `pull`, the tags of its images are resolved again. Also returns the warnings of that lookup.
async fn service(
    api: &Api,
    view: &View,
    spec: ServiceSpec,
    secrets: &[SecretSpec],
    pull: bool,
) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let there = view.service_declared_as(&spec);
    let relative = spec.failover.folders.clone().unwrap_or_default();
    let mut spec = services::declared(api, view, spec, there.map(|there| &**there))?;
    if let Some(there) = there.filter(|_| !pull) {
        image_pins::keep_pins(&mut spec, &there.spec);
    }
    let before = there.map(|there| &**there);
    let kept = before.map(|it| crate::data::required_sources::keep(view, &mut spec, it, &relative));
    let (mut spec, mut warnings) = image_pins::pin_with(api, spec, before, secrets, pull).await?;
    warnings.extend(kept.into_iter().flatten());
    if !spec.ipv4_only_ports.is_empty() && !all_read(view, api.backend.node_id(), &spec) {
        spec.ipv4_only_ports.clear();
        warnings.push(NEEDS_UPGRADE.to_owned());
    }
    let name = there.map(|there| there.id.to_string());
    Ok((node_ids::completed(view, api.backend.node_id(), spec, name.as_deref())?, warnings))
}

/// The warnings about the networks that `steps` have created, given the `view` after the change.
async fn of_networks(api: &Api, view: &View, steps: &Steps) -> Vec<String> {
    let created = |step: &Step| match step.edit {
        Some(Edit::CreateObject { id, .. }) => Some(id),
        _ => None,
    };
    let created: Vec<ObjectId> = steps.steps.iter().filter_map(created).collect();
    new_subnets::warnings(&api.backend, view, &created).await
}

/// The secret that a declaration replaces.
fn stored<'a>(view: &'a View, secret: &SecretSpec) -> Option<&'a Object> {
    view.object_declared_as(&secret.clone().into()).map(AsRef::as_ref)
}

//! Refuses a change whose images lack a signature, and checks new rules. Each node verifies its images again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{FutureExt as _, join_all};
use http::StatusCode;
use swarm_gate::{ImageUse, Pass};
use swarm_images::{Distrust, Login, Reference, image_pattern, keys_for, signature_repository};
use swarm_model::command::Op;
use swarm_model::feature::Feature;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::IntoMap as _;
use swarm_model::tenant::{Level, NamespaceSpec, TRUST_RULES_MAX, TrustRule, TrustRules};
use swarm_signature::PublicKey;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::errors::ApiError;

/// Time limit for the signatures of one request.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
/// Time limit for catching up with the leader's rules.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Maximum number of images whose signatures a request looks up at a time.
const AT_ONCE: usize = 8;

/// The response for an image that may not run.
pub(crate) fn refusal(why: &Distrust) -> ApiError {
    let status =
        if why.is_uncertain { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::FORBIDDEN };
    ApiError { status, code: "untrusted_image", ..ApiError::forbidden(why.to_string()) }
}

/// Checks the images from which `op` starts containers.
pub(crate) async fn check(pass: &Pass, op: &Op) -> Result<(), ApiError> {
    let uses = pass.images_to_verify(op);
    if uses.is_empty() {
        return Ok(());
    }
    // The rules may just have been changed through another node.
    pass.read_barrier_within(CATCH_UP).await.ok();
    let refused = refused(pass, uses, None).boxed().await;
    let first = refused.iter().find(|(it, why)| is_decided(it, why));
    first.map_or(Ok(()), |(_, why)| Err(refusal(why)))
}

/// Only the node of a pod has the pod's own logins, and may find a signature with them.
fn is_decided(one: &ImageUse, why: &Distrust) -> bool {
    !(one.has_own_logins && why.is_uncertain)
}

/// `rules` stand in for the stored ones.
async fn refused(
    pass: &Pass,
    uses: BTreeSet<ImageUse>,
    rules: Option<&TrustRules>,
) -> BTreeMap<ImageUse, Distrust> {
    let (end, turns) = (Instant::now() + PATIENCE, Semaphore::new(AT_ONCE));
    let mut checks = Vec::new();
    for one in &uses {
        checks.push(verify(pass, one, rules, &turns, end).boxed());
    }
    let verdicts = join_all(checks).await;
    uses.iter()
        .zip(verdicts)
        .filter_map(|(it, verdict)| Some((it.clone(), verdict.err()?)))
        .into_map()
}

/// The image of a pod may have no digest yet. Its node then decides alone.
async fn verify(
    pass: &Pass,
    one: &ImageUse,
    rules: Option<&TrustRules>,
    turns: &Semaphore,
    end: Instant,
) -> Result<(), Distrust> {
    let namespace = &one.namespace;
    let rules = rules.cloned().unwrap_or_else(|| pass.trust(namespace));
    let Some(name) = one.image.parse::<Reference>().ok().filter(|_| !rules.is_empty()) else {
        return Ok(());
    };
    keys_for(&rules, &name)?;
    let (Some(digest), Ok(images)) = (name.digest(), pass.images(namespace)) else { return Ok(()) };
    let _turn = turns.acquire().await;
    let how = async {
        match pass.rights().may_use_logins(namespace) {
            true => images.pull(&name).await,
            false => images.pull_as(&name, Login::Nobody),
        }
    };
    let patience = end.saturating_duration_since(Instant::now());
    images.here().verify(&rules, (&name, digest), how.boxed(), patience).await
}

/// `rules` in the form in which they are stored.
pub(crate) fn canonical(rules: &TrustRules) -> Result<TrustRules, ApiError> {
    let invalid = |why: String| ApiError::invalid(format!("Trust: {why}"));
    if rules.len() > TRUST_RULES_MAX {
        return Err(invalid(format!("a namespace has at most {TRUST_RULES_MAX} rules")));
    }
    let read = |rule: &TrustRule| -> Result<TrustRule, String> {
        let key = PublicKey::parse(&rule.key).map_err(|it| it.to_string())?.to_pem();
        let signatures = rule.signatures.as_deref().map(signature_repository).transpose()?;
        Ok(TrustRule { images: image_pattern(&rule.images)?, key, signatures })
    };
    rules.iter().map(read).collect::<Result<_, _>>().map_err(invalid)
}

/// The images of each service of a namespace, by the name of the service.
fn uses_in(pass: &Pass, namespace: &Namespace) -> BTreeMap<String, BTreeSet<ImageUse>> {
    let (view, mut all) = (pass.widest_view(), BTreeMap::new());
    for service in view.services_with(Feature::Namespace(namespace.as_str())) {
        let spec = &service.spec;
        let of_tasks =
            view.tasks_of(service.id).filter(|it| it.is_active()).flat_map(|it| it.images());
        let uses: BTreeSet<_> =
            spec.images().chain(of_tasks).map(|it| ImageUse::new(namespace, spec, it)).collect();
        if !service.removing && !uses.is_empty() {
            all.insert(spec.name.to_string(), uses);
        }
    }
    all
}

/// Refuses new rules that would keep a service from starting again, unless the stored rules already do so.
pub(crate) async fn check_rules(
    pass: &Pass,
    namespace: &Namespace,
    rules: &TrustRules,
) -> Result<(), ApiError> {
    let (view, mut services) = (pass.widest_view(), uses_in(pass, namespace));
    for job in view.services_with(Feature::Namespace(namespace.as_str())) {
        let is_once = job.spec.mode.is_job() && job.spec.schedule.is_none();
        if is_once && !view.tasks_of(job.id).any(|it| it.is_active()) {
            services.remove(job.spec.name.as_str());
        }
    }

    let uses = services.values().flatten().cloned().collect();
    let mut new = refused(pass, uses, Some(rules)).boxed().await;
    new.retain(|it, why| is_decided(it, why));
    let old = refused(pass, new.keys().cloned().collect(), None).boxed().await;
    let was_allowed = |it: &&ImageUse| old.get(*it).is_none_or(|why| why.is_uncertain);
    for (service, uses) in &services {
        if let Some(why) = uses.iter().filter(was_allowed).find_map(|it| new.get(it)) {
            let message = format!("trust: service {service} could not start again, because {why}");
            return Err(ApiError { message, ..refusal(why) });
        }
    }
    Ok(())
}

/// Warnings about what the stored rules of a namespace mean for its services. `old` are its earlier settings.
pub(crate) async fn consequences(pass: &Pass, old: &NamespaceSpec) -> Vec<String> {
    let (name, rules, mut all) = (&old.name, pass.trust(&old.name), Vec::new());
    if rules.is_empty() && old.trust.is_empty() {
        return all;
    }
    let services = uses_in(pass, name);
    if rules.is_empty() {
        all.push(format!("the namespace {name} has no key left, and now runs unsigned images too"));
        all.extend(
            services
                .keys()
                .map(|it| format!("service {it} keeps running, and is no longer checked")),
        );
        return all;
    }
    if old.trust.is_empty() && old.level == Level::Privileged {
        all.push(format!(
            "the namespace {name} is privileged: its editors can still run processes, which have no image"
        ));
    }
    let uses: BTreeSet<ImageUse> = services.values().flatten().cloned().collect();
    let refused = refused(pass, uses, None).boxed().await;
    all.extend(services.iter().filter_map(|(service, uses)| {
        let why = uses.iter().find_map(|it| refused.get(it))?;
        Some(format!("service {service} keeps running, but cannot start again, because {why}"))
    }));
    all
}

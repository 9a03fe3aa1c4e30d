//! Chooses the number of an ingress port that has none, like `--publish 80`.
//!
//! The number is written into the spec before the spec is proposed. The rest of the cluster therefore only sees
//! ordinary ingress ports, and the state machine refuses a number that another change has taken meanwhile.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use swarm_gate::Pass;
use swarm_model::fnv;
use swarm_model::port::{Port, PublishMode};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::tenant::NamespaceSpec;
use swarm_model::view::View;
use swarm_runtime::standalone_options::StandaloneOptions;

use crate::errors::ApiError;

/// The numbers from which the cluster chooses for an ingress port that has none. This is Docker's range.
pub const NUMBERS: RangeInclusive<u16> = 30_000..=32_767;

/// Like [`number`] for services that are declared together, so that no two of them get the same number.
///
/// # Errors
/// When no number is free.
pub(crate) fn number_all(
    backend: &Pass,
    view: &View,
    specs: &mut [ServiceSpec],
) -> Result<(), ApiError> {
    let mut numbers = Numbers::new(backend, specs);
    specs.iter_mut().try_for_each(|spec| {
        let before = view.service_declared_as(spec).map(|service| &*service.spec);
        numbers.complete(spec, before)
    })
}

/// Gives each ingress port of `spec` a number. A port keeps the number that it has in `before`, the spec that is
/// being updated.
///
/// # Errors
/// When no number is free.
pub(crate) fn number(
    backend: &Pass,
    spec: &mut ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    let mut numbers = Numbers::new(backend, std::slice::from_ref(spec));
    numbers.complete(spec, before)
}

/// The numbers that one request cannot choose.
struct Numbers<'a> {
    backend: &'a Pass,
    /// The numbers that the request publishes.
    planned: BTreeSet<u16>,
}

impl<'a> Numbers<'a> {
    fn new(backend: &'a Pass, specs: &[ServiceSpec]) -> Self {
        let ports = specs.iter().flat_map(|spec| &spec.task_template.ports);
        Self { backend, planned: ports.map(|port| port.published).collect() }
    }

    fn complete(
        &mut self,
        spec: &mut ServiceSpec,
        before: Option<&ServiceSpec>,
    ) -> Result<(), ApiError> {
        let old = before.map_or(&[][..], |it| it.task_template.ports.as_slice());
        if let Some(tenant) = self.backend.view().sandbox(&spec.namespace) {
            return self.complete_within(tenant, spec, old);
        }
        let mut ports = spec.task_template.ports.clone();
        for port in ports.iter_mut().filter(|port| port.is_ingress() && port.is_free()) {
            let per_task = Port { mode: PublishMode::Host, ..*port };
            // Version 0.6.0 stored such a port in host mode. The same request must neither replace a task nor
            // open a port on all nodes.
            if old.contains(&per_task) || !can_have_ingress(spec) {
                *port = per_task;
                continue;
            }
            let is_same = |it: &&Port| Port { published: it.published, ..*port } == **it;
            let mut numbers = old.iter().filter(is_same).map(|it| it.published);
            let kept = numbers.find(|it| NUMBERS.contains(it) && !self.planned.contains(it));
            let found = kept.or_else(|| self.free(spec)).ok_or_else(|| {
            let (target, (first, last)) = (port.target, NUMBERS.into_inner());
            ApiError::in_use(format!(
                "all ports from {first} to {last} are in use: give target {target} a published port"
            ))
        })?;
            self.planned.insert(found);
            let is_closed = spec.is_ipv4_only(port);
            port.published = found;
            spec.ipv4_only_ports.extend(is_closed.then_some(*port));
        }
        spec.task_template.ports = ports;
        Ok(())
    }

    /// Numbers all ports of a sandboxed tenant, including those in host mode: a node would choose any port.
    fn complete_within(
        &mut self,
        tenant: &NamespaceSpec,
        spec: &mut ServiceSpec,
        old: &[Port],
    ) -> Result<(), ApiError> {
        let ports = spec.task_template.ports.clone();
        for (at, port) in ports.into_iter().enumerate().filter(|it| it.1.is_free()) {
            let kept = old.iter().filter(|it| Port { published: it.published, ..port } == **it);
            let kept = kept.map(|it| it.published).filter(|it| tenant.has_port(*it));
            // Concurrent requests begin at different numbers, and so rarely choose the same one.
            let hash = usize::try_from(fnv::hash32(spec.name.as_str().bytes())).unwrap_or_default();
            let all =
                tenant.ports().skip(hash % tenant.ports().count().max(1)).chain(tenant.ports());
            let free = all.filter(|it| self.backend.published_at(*it).is_empty());
            let published =
                kept.chain(free).find(|it| !self.planned.contains(it)).ok_or_else(|| {
                    ApiError::in_use(format!(
                        "no port is free for target {}: {}",
                        port.target,
                        tenant.port_advice()
                    ))
                })?;
            self.planned.insert(published);
            renumber(spec, at, published);
        }
        Ok(())
    }

    /// A number that is neither taken nor planned. The search starts at a hash of the service's name, so that
    /// concurrent requests rarely choose the same number.
    fn free(&self, spec: &ServiceSpec) -> Option<u16> {
        let hash = usize::try_from(fnv::hash32(spec.name.as_str().bytes())).unwrap_or_default();
        let mut all = NUMBERS.cycle().skip(hash % NUMBERS.len()).take(NUMBERS.len());
        all.find(|it| self.backend.published_at(*it).is_empty() && !self.planned.contains(it))
    }
}

/// Gives a port its number, together with the settings that narrow its addresses.
fn renumber(spec: &mut ServiceSpec, at: usize, published: u16) {
    let old = spec.task_template.ports[at];
    let new = Port { published, ..old };
    if spec.is_ipv4_only(&old) {
        spec.ipv4_only_ports.push(new);
    }
    let template = &mut spec.task_template;
    template.ports[at] = new;
    template
        .listen_addresses
        .iter_mut()
        .filter(|it| it.port() == old)
        .for_each(|it| it.published = published);
    if let RuntimeSpec::Container(container) = &mut template.runtime
        && let Some(standalone) = &mut container.standalone
        && let Ok(mut options) = StandaloneOptions::read(Some(standalone))
    {
        options.bound.iter_mut().filter(|it| it.0 == old).for_each(|it| it.0 = new);
        options.write(standalone);
    }
}

/// Whether the tasks are in a network, or can be put into the ingress network.
fn can_have_ingress(spec: &ServiceSpec) -> bool {
    match &spec.task_template.runtime {
        RuntimeSpec::Container(container) => container.network.is_none(),
        RuntimeSpec::Process(program) => !program.networks.is_empty(),
    }
}

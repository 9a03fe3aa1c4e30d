//! The options that `service create` and `service update` share, by topic.

use clap::Args;
use swarm_model::service::{PRIORITY_MAX, Priority, ServiceSpec};

use super::autoscale_options::AutoscaleOptions;
use super::container_options::ContainerOptions;
use super::endpoint_options::EndpointOptions;
use super::hook_options::HookOptions;
use super::job_options::{self, JobOptions};
use super::list_options::Lists;
use super::options::TemplateOptions;
use super::pod_options::PodOptions;
use super::probe_options::ProbeOptions;
use super::update_options::UpdateOptions;
use crate::exit::Failure;

/// Options for single values. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct SpecOptions {
    /// Number of tasks; for a replicated-job, the number that has to succeed [default: 1]
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u32>,
    #[command(flatten)]
    autoscale: AutoscaleOptions,
    /// Priority of the tasks, 0 to 100; tasks of higher priority can preempt others [default: 50]
    #[arg(long, value_name = "N", value_parser = priority, help_heading = "Placement")]
    priority: Option<Priority>,
    #[command(flatten)]
    template: TemplateOptions,
    #[command(flatten)]
    hooks: HookOptions,
    #[command(flatten)]
    pod: PodOptions,
    #[command(flatten)]
    probes: ProbeOptions,
    #[command(flatten)]
    updates: UpdateOptions,
    #[command(flatten)]
    pub(super) jobs: JobOptions,
    #[command(flatten)]
    endpoint: EndpointOptions,
    #[command(flatten)]
    container: ContainerOptions,
}

/// A priority from 0 to 100.
fn priority(text: &str) -> Result<Priority, String> {
    let number = text.parse().ok().filter(|number| *number <= PRIORITY_MAX);
    let refused = || format!("\"{text}\" is not a priority: use a number from 0 to {PRIORITY_MAX}");
    number.map(Priority).ok_or_else(refused)
}

impl SpecOptions {
    /// Applies these options and `lists` to `spec`. `lists` holds the options that add items to lists. The number
    /// of replicas is not applied here, because each command checks it by its own rules.
    ///
    /// # Errors
    /// When an option does not fit the service or the other options.
    pub(super) fn apply(self, lists: Lists, spec: &mut ServiceSpec) -> Result<(), Failure> {
        self.autoscale.apply(spec)?;
        spec.priority = self.priority.unwrap_or(spec.priority);
        // The lists are applied before the hook options, because the lists add sidecars and the hook options can
        // set the image of such a sidecar.
        lists.apply(spec)?;
        self.endpoint.apply(&mut spec.endpoint);
        let (template, restart) = (&mut spec.task_template, self.template.restart_condition());
        self.template.apply(template);
        self.hooks.apply(template)?;
        self.probes.apply(template)?;
        self.container.apply(&mut template.runtime)?;
        self.pod.apply(&mut template.runtime)?;
        self.updates.apply(spec);
        self.jobs.apply(spec)?;
        job_options::check(spec, restart)
    }
}

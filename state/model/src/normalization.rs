//! Prepares a service spec before it is proposed. This module converts newer template syntax into the older syntax
//! in which specs are stored. It also runs stricter checks than replicas do.
//!
//! These checks are separate from [`ServiceSpec::validate`], because replicas of all versions run `validate` and
//! must get the same result.

use crate::companion::CompanionSpec;
use crate::id::ObjectId;
use crate::labels::Labelled as _;
use crate::mount::MountSource;
use crate::ordering::OrderBy as _;
use crate::port::Port;
use crate::reference::Reference;
use crate::runtime::RuntimeSpec;
use crate::service::{ServiceMode, ServiceSpec};
use crate::spec_error::SpecError;
use crate::task_template::TaskTemplate;
use crate::template::{self, Context};

/// The longest host name that the kernel accepts for a task, in bytes.
pub const TASK_HOSTNAME_MAX: usize = 64;
/// Default permission bits of the file of a config or secret.
pub const FILE_MODE: u32 = 0o444;

impl ServiceSpec {
    /// The stored form of a service spec.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn declared(mut self) -> Result<Self, SpecError> {
        self.settle_volume_names();
        texts(&mut self.task_template).for_each(|text| *text = template::stored(text));
        self.task_template.runtime.program_mut().references_mut().for_each(complete);
        self.settle_routes();
        self.task_template.settle_ingress();
        self.prune_ipv4_only_ports();
        self.note_empty_values();
        self.validate()?;
        for container in self.task_template.containers() {
            self.task_template.check_targets(&container)?;
        }
        Ok(self)
    }

    /// Replaces the templates in the names of volumes with directories in those volumes.
    pub fn settle_volume_names(&mut self) {
        let labels = self.all_labels().into_owned();
        for mount in &mut self.task_template.runtime.program_mut().mounts {
            if let MountSource::Volume(volume) = &mut mount.source {
                volume.settle_name(&self.name, &labels);
            }
        }
    }

    /// Whether the published `port` stays closed over IPv6. The port's mode is ignored, so that another mode does
    /// not open the port.
    pub fn is_ipv4_only(&self, port: &Port) -> bool {
        self.ipv4_only_ports.iter().any(|it| Port { mode: port.mode, ..*it } == *port)
    }

    /// Sorts the IPv4-only ports, and removes those that are no longer published.
    fn prune_ipv4_only_ports(&mut self) {
        let ports = self.task_template.ports.iter().filter(|port| self.is_ipv4_only(port));
        let mut ports: Vec<Port> = ports.copied().collect();
        ports.order_by_key(|port| (port.host(), port.target));
        self.ipv4_only_ports = ports;
    }

    /// Marks a global job that has an empty value in a constraint. Every replica computes the nodes of a run by
    /// itself, and older versions read `''` as text. The mark keeps the spec from them.
    fn note_empty_values(&mut self) {
        let rules = &self.task_template.placement.constraints;
        self.job.empty_values = self.mode == (ServiceMode::GlobalJob {})
            && rules.iter().any(|rule| rule.asks_for_empty());
    }
}

/// Fills in the missing file name and permission bits of a reference to a config or secret. A reference that
/// already has an id is left as it is.
fn complete(reference: Reference<'_>) {
    if *reference.id != ObjectId::default() {
        return;
    }
    if reference.target.is_empty() {
        reference.name.clone_into(reference.target);
    }
    if *reference.mode == 0 {
        *reference.mode = FILE_MODE;
    }
}

/// The texts of a task template in which fields such as `{{.Service.Name}}` are expanded.
pub fn texts(template: &mut TaskTemplate) -> impl Iterator<Item = &mut String> {
    let (program, entrypoint, companions, pod) = match &mut template.runtime {
        RuntimeSpec::Process(program) => (program, None, &mut [][..], None),
        RuntimeSpec::Container(spec) => (
            &mut spec.program,
            spec.entrypoint.as_mut(),
            &mut spec.companions[..],
            spec.pod.as_mut(),
        ),
    };
    let hooks = program.pre.iter_mut().chain(&mut program.post).map(Box::as_mut);
    let companions = hooks.chain(&mut program.sidecars).chain(companions);
    let probes = template.health.iter_mut().chain(&mut template.ready);
    let probes = probes.filter_map(|probe| probe.check.command_mut());
    let mounts = program.mounts.iter_mut().filter_map(|mount| match &mut mount.source {
        MountSource::Bind(bind) => Some(&mut bind.path),
        MountSource::Volume(volume) => volume.subpath.as_mut(),
        MountSource::Tmpfs(_) | MountSource::Image(_) => None,
    });
    let commands = [&mut program.command].into_iter().chain(entrypoint);
    let texts = commands.chain(probes).flatten().chain(mounts);
    let texts = texts.chain(companions.flat_map(CompanionSpec::texts_mut));
    let texts = texts.chain(pod.into_iter().flat_map(|it| it.lifecycle.texts_mut()));
    texts.chain(program.env.values_mut()).chain(&mut program.hostname)
}

/// Refuses a host name that is too long even if all its template fields are empty.
///
/// # Errors
/// When the host name is too long. The error gives the name's length with all template fields empty.
pub fn check_hostname(text: &str) -> Result<(), SpecError> {
    let least = template::expand(&template::stored(text), &Context::default());
    match least.map_or(0, |text| text.len()) {
        length if length > TASK_HOSTNAME_MAX => {
            let reason = format!(
                "a host name has at most {TASK_HOSTNAME_MAX} bytes, this one has {length}: shorten it"
            );
            Err(SpecError::new("TaskTemplate.Runtime.Process.Hostname", reason))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::sample;
    use crate::probe::Check;
    use crate::probe::Probe;

    #[test]
    fn escaped_braces_are_stored_in_every_expanded_text() {
        const WRITTEN: &str = r#"{{"{{"}}"#;
        let command = || vec![WRITTEN.to_owned()];
        let mut spec = sample::service(ServiceMode::Global {});
        let process = spec.task_template.runtime.program_mut();
        process.command = command();
        process.env = [("A".to_owned(), WRITTEN.to_owned())].into();
        process.hostname = Some(WRITTEN.to_owned());
        process.pre = Some(CompanionSpec::pre(command(), 1).into());
        process.post = Some(CompanionSpec::post(command(), 1).into());
        process.sidecars = vec![CompanionSpec::sidecar("s".parse().expect("a name"), command())];
        process.namespaces.clear();
        spec.task_template.health = Some(Probe::new(Check::Command(command())));
        spec.task_template.ready = Some(Probe::new(Check::Command(command())));
        assert!(spec.validate().is_err(), "the written syntax is not the stored form");
        let mut stored = spec.declared().expect("is valid");
        assert_eq!(texts(&mut stored.task_template).count(), 8);
        for text in texts(&mut stored.task_template) {
            assert_eq!(template::expand(text, &Context::default()).as_deref(), Ok("{{"));
        }
    }

    #[test]
    fn host_name_that_is_too_long_for_every_task_is_refused() {
        let name = |length: usize| check_hostname(&"x".repeat(length)).is_ok();
        assert!(name(64) && !name(65));
        assert!(check_hostname(&format!("{}{{{{.Node.Hostname}}}}", "x".repeat(64))).is_ok());
        assert!(check_hostname(&format!("{}{{{{.Node.Hostname}}}}", "x".repeat(65))).is_err());
    }

    #[test]
    fn only_a_global_job_with_an_empty_value_needs_the_newest_format() {
        let is_newer = |mode, rule: &str| {
            let mut spec = ServiceSpec { mode, ..sample::job() };
            spec.schedule = None;
            spec.task_template.placement.constraints = vec![rule.parse().expect("a rule")];
            let spec = spec.declared().expect("is valid");
            crate::encoding::beyond(crate::encoding::Format::Thirteenth, &spec).is_some()
        };
        assert!(is_newer(ServiceMode::GlobalJob {}, "node.labels.ssd==''"));
        assert!(!is_newer(ServiceMode::GlobalJob {}, "node.labels.ssd==yes"));
        let job = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 0 };
        assert!(!is_newer(job, "node.labels.ssd==''"));
    }
}

//! Converts an assignment into a launch for a runtime: expands templates and completes the environment. The
//! functions are pure. In this file's comments, a template is a text with placeholders, such as `{{.Task.Slot}}`.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::assignment::Assignment;
use swarm_model::companion::CompanionSpec;
use swarm_model::config::Data;
use swarm_model::container::ContainerSpec;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::mount::{Mount, MountSource};
use swarm_model::ordering::IntoMap as _;
use swarm_model::port::Protocol;
use swarm_model::probe::{Check, Probe};
use swarm_model::runtime::SecretReference;
use swarm_model::standalone::Input;
use swarm_model::task_template::TaskTemplate;
use swarm_model::template::{self, Context};
use swarm_network::loopback;
use swarm_runtime::standalone_options::{MAC_ADDRESS, StandaloneOptions};
use swarm_runtime::{Companion, ConfigFile, FileDirs, Interface, Launch, Source, TaskRuntime};
use swarm_state::store::SecretVersion;

use crate::container::isolation;
use crate::devices;
use crate::probe::Probes;
use crate::record::Record;

/// The contents of an assignment's configs.
pub(crate) type Configs = BTreeMap<ObjectId, Data>;

/// The facts about the node that a task's templates can use.
#[derive(Debug, Clone)]
pub(crate) struct Here<'a> {
    /// This node.
    pub(crate) node: NodeId,
    /// Its host name.
    pub(crate) hostname: &'a str,
    /// The directories with the task's files.
    pub(crate) dirs: FileDirs,
    /// Whether the task connects to its networks through the daemon's proxy for nodes without root, instead of
    /// through an interface.
    pub(crate) is_proxied: bool,
}

impl<'a> Here<'a> {
    /// The facts for a task that `runtime` runs on `node`.
    pub(crate) fn new(
        node: NodeId,
        hostname: &'a str,
        assignment: &Assignment,
        runtime: &dyn TaskRuntime,
    ) -> Self {
        let in_container = assignment.template.runtime.container().is_some();
        let in_network = !assignment.template.runtime.program().networks.is_empty();
        let is_proxied = in_network && !in_container && !runtime.has_interfaces();
        Self { node, hostname, dirs: runtime.file_dirs(assignment.task, in_container), is_proxied }
    }
}

/// The values for templates on this node.
pub(crate) fn context(
    assignment: &Assignment,
    Here { node, hostname, dirs, is_proxied }: &Here<'_>,
) -> Context {
    let Assignment { service, service_name, task, slot, .. } = assignment;
    let first = assignment.template.runtime.program().networks.first();
    let address = first.and_then(|it| assignment.addresses.get(&it.network)).copied();
    let address = if *is_proxied { Some(loopback::task_address(*task)) } else { address };
    Context {
        task_address: address.as_ref().map(ToString::to_string).unwrap_or_default(),
        service_labels: assignment.service_labels.clone(),
        node_id: node.to_string(),
        node_hostname: (*hostname).to_owned(),
        node_labels: assignment.node_labels.clone(),
        configs: dirs.configs.clone(),
        secrets: dirs.secrets.clone(),
        ..Context::of(*service, service_name, *task, *slot)
    }
}

/// The host name of a task. A task in a network has its own host name, and other tasks find the task by that name.
fn hostname(assignment: &Assignment, context: &Context) -> Result<Option<String>, template::Error> {
    let program = assignment.template.runtime.program();
    match &program.hostname {
        _ if StandaloneOptions::of(&assignment.template).sharing.host_uts => Ok(None),
        Some(text) => template::expand(text, context).map(Some),
        None if program.networks.is_empty() => Ok(None),
        None => {
            let slot = assignment.slot.to_string();
            Ok(Some(swarm_network::hostname(&assignment.service_name, &slot)))
        }
    }
}

/// A program's environment: the variables of its service, plus the variables that describe the task. The variables
/// that describe the task take precedence.
fn environment(
    record: &Record,
    context: &Context,
) -> Result<BTreeMap<String, String>, template::Error> {
    let Record { assignment, devices, .. } = record;
    let process = assignment.template.runtime.program();
    let links = StandaloneOptions::of(&assignment.template).links.into_values();
    let mut env: BTreeMap<String, String> = links.flat_map(|link| link.variables).into_map();
    for (name, value) in &process.env {
        env.insert(name.clone(), template::expand(value, context)?);
    }
    for (name, value) in [
        ("SWARM_TASK_ID", &context.task_id),
        ("SWARM_SERVICE_NAME", &context.service_name),
        ("SWARM_TASK_SLOT", &context.task_slot),
        ("SWARM_NODE_ID", &context.node_id),
    ] {
        env.insert(name.to_owned(), value.clone());
    }
    if let Some(run) = assignment.slot.run() {
        env.insert("SWARM_TASK_RUN".to_owned(), run.to_string());
    }
    // `MAC_VARIABLE` sets the task's MAC address. Remove that variable, because an image must not choose the
    // address, and `env` of a standalone container already includes the variables of its image.
    env.remove(swarm_runtime::MAC_VARIABLE);
    if let Some(mac) =
        assignment.template.standalone().and_then(|it| it.annotations.get(MAC_ADDRESS))
    {
        env.insert(swarm_runtime::MAC_VARIABLE.to_owned(), mac.clone());
    }
    env.extend(devices::variables(devices));
    let mut ports = record.ports().to_vec();
    if !process.networks.is_empty() {
        // A program that has its own network listens on its target ports.
        ports.iter_mut().for_each(|port| port.published = port.target);
    }
    // If several ports have the same target, the first one is used.
    for port in ports.iter().rev() {
        env.insert(format!("SWARM_PORT_{}", port.target), port.published.to_string());
    }
    // Standalone containers get no `PORT` variable: Docker does not set that variable, and images may give it
    // another meaning.
    if let Some(first) = ports.first().filter(|_first| assignment.template.standalone().is_none()) {
        env.entry("PORT".to_owned()).or_insert_with(|| first.published.to_string());
    }
    Ok(env)
}

/// Checks the settings of a standalone container that the cluster does not validate.
///
/// # Errors
/// The reason why the container cannot run, for users.
pub(crate) fn check_options(template: &TaskTemplate) -> Result<(), String> {
    let options = StandaloneOptions::read(template.standalone())?;
    if options.sharing.network.is_some() && !template.runtime.program().networks.is_empty() {
        return Err(
            "a container that shares another container's network cannot join networks".to_owned()
        );
    }
    Ok(())
}

/// The launch for the runtime.
///
/// # Errors
/// When a template cannot be expanded. The API refuses such templates, so this is a bug or an old
/// spec.
pub(crate) fn launch(record: &Record, here: &Here<'_>) -> Result<Launch, template::Error> {
    let Record { assignment, configs, .. } = record;
    let process = assignment.template.runtime.program();
    let context = context(assignment, here);
    let expand = |text: &String| template::expand(text, &context);
    let words = |command: &Vec<String>| command.iter().map(expand).collect::<Result<Vec<_>, _>>();
    // The other companions are added together with their images.
    let companion = |it: &CompanionSpec| {
        let new = Companion::new(it.name.as_str(), words(&it.command)?);
        Ok::<_, template::Error>(Companion {
            timeout_ms: it.lifecycle.timeout_ms.unwrap_or(new.timeout_ms),
            ..new
        })
    };
    let files = process.configs.iter().map(|reference| ConfigFile {
        path: reference.target.clone(),
        content: configs
            .get(&reference.config)
            .map(|data| bytes::Bytes::from_owner(Shared(data.clone())))
            .unwrap_or_default(),
        mode: reference.mode,
        uid: reference.uid,
        gid: reference.gid,
    });
    let container = assignment.template.runtime.container();
    let container = container.map(|spec| expanded(spec, assignment.service, &context));
    let defaults = assignment.confinement.as_ref().map(|it| it.limits);
    Ok(Launch {
        task: assignment.task,
        service_name: assignment.service_name.clone(),
        slot: u64::from(assignment.slot.number()),
        command: words(&process.command)?,
        env: environment(record, &context)?.into_iter().collect(),
        user: process.user.clone(),
        groups: process.groups.clone(),
        workdir: process.workdir.clone(),
        hostname: hostname(assignment, &context)?,
        namespaces: process.namespaces.clone(),
        limits: assignment.template.resources.limits_or(defaults.unwrap_or_default()),
        interface: (!process.networks.is_empty() && !here.is_proxied)
            .then(|| Interface { addresses: assignment.addresses.clone(), ..Interface::default() }),
        ports: match process.networks.is_empty() {
            true => record.ports().to_vec(),
            // A task in a network has its own address, so it can listen on its target ports.
            false => Vec::new(),
        },
        configs: files.collect(),
        secrets: Vec::new(),
        files_version: files_version(assignment),
        inits: Vec::new(),
        pre: process.pre.as_deref().map(companion).transpose()?,
        post: process.post.as_deref().map(companion).transpose()?,
        sidecars: process.sidecars.iter().map(companion).collect::<Result<_, _>>()?,
        stop_signal: assignment.template.stop_signal,
        stop_grace: Duration::from_millis(assignment.template.stop_grace_ms),
        is_restart: false,
        log: log_limits(&assignment.template),
        input: input(&assignment.template),
        container: container.transpose()?,
    })
}

/// The standard input of a task that is not a standalone container.
fn input(template: &TaskTemplate) -> Input {
    let container = template.runtime.container().filter(|it| it.standalone.is_none());
    container.map(|it| it.input).unwrap_or_default()
}

/// Builds the runtime's container settings for a task of `service`, with expanded templates.
///
/// # Errors
/// When a template cannot be expanded.
pub(crate) fn expanded(
    spec: &ContainerSpec,
    service: swarm_model::id::ServiceId,
    context: &Context,
) -> Result<swarm_runtime::Container, template::Error> {
    let mut container = isolation(&expanded_spec(spec, context)?);
    for mount in &mut container.mounts {
        if let Source::Bind { path, .. } = &mut mount.source {
            *path = template::expand(&path.to_string_lossy(), context)?.into();
        }
    }
    let StandaloneOptions { sharing, cpu, borrowed, .. } =
        StandaloneOptions::read(spec.standalone.as_ref()).unwrap_or_default();
    container.kept = spec.standalone.as_ref().map(|standalone| swarm_runtime::StandaloneState {
        service,
        input: standalone.input,
        is_volatile: standalone.auto_remove,
        sharing,
        cpu,
        borrowed,
        ..swarm_runtime::StandaloneState::default()
    });
    Ok(container)
}

/// A text that identifies the versions of an assignment's configs and secrets.
fn files_version(assignment: &Assignment) -> String {
    let versions = assignment.configs.iter().map(|(id, version)| format!("{id}@{version}"));
    versions.collect::<Vec<_>>().join(" ")
}

/// The settings of the task's container, if it has one.
///
/// # Errors
/// When a template cannot be expanded.
pub(crate) fn container(
    assignment: &Assignment,
    here: &Here<'_>,
) -> Result<Option<ContainerSpec>, template::Error> {
    let spec = assignment.template.runtime.container();
    spec.map(|spec| expanded_spec(spec, &context(assignment, here))).transpose()
}

/// `spec` with expanded templates in its entrypoint, its companions and the subpaths of its volumes.
///
/// # Errors
/// When a template cannot be expanded.
pub(crate) fn expanded_spec(
    spec: &ContainerSpec,
    context: &Context,
) -> Result<ContainerSpec, template::Error> {
    let mut spec = spec.clone();
    let companions = spec.companions.iter_mut().flat_map(CompanionSpec::texts_mut);
    let companions = companions.chain(spec.pod.iter_mut().flat_map(|it| it.lifecycle.texts_mut()));
    let subpaths = spec.program.mounts.iter_mut().filter_map(|mount| match &mut mount.source {
        MountSource::Volume(volume) => volume.subpath.as_mut(),
        MountSource::Bind(_) | MountSource::Tmpfs(_) | MountSource::Image(_) => None,
    });
    for word in spec.entrypoint.iter_mut().flatten().chain(companions).chain(subpaths) {
        *word = template::expand(word, context)?;
    }
    Ok(spec)
}

/// The targets of the volume mounts whose subpath is a template. `expanded` is the result of [`container`].
pub(crate) fn templated_subpaths(assignment: &Assignment, expanded: &ContainerSpec) -> Vec<String> {
    let subpath = |mount: &Mount| mount.volume().and_then(|volume| volume.subpath.clone());
    let stored = &assignment.template.runtime.program().mounts;
    let pairs = stored.iter().zip(&expanded.program.mounts);
    let changed = pairs.filter(|&(before, after)| subpath(before) != subpath(after));
    changed.map(|(mount, _after)| mount.target.clone()).collect()
}

/// A secret that a task gets as a file.
#[derive(Debug)]
pub(crate) struct SecretFile {
    /// Its name, for messages.
    pub(crate) name: String,
    /// Its id and version.
    pub(crate) version: SecretVersion,
    /// The file, without its content.
    pub(crate) file: ConfigFile,
}

/// The secrets of a task, without their contents.
pub(crate) fn secrets(assignment: &Assignment) -> Vec<SecretFile> {
    let references = assignment.template.runtime.program().secrets.iter();
    let file = |it: &SecretReference| {
        // The assignment has the version of every secret that still exists.
        let version = assignment.configs.get(&it.secret).copied().or(it.version);
        let (path, content) = (it.target.clone(), bytes::Bytes::new());
        SecretFile {
            name: it.name.clone(),
            version: (it.secret, version.unwrap_or_default()),
            file: ConfigFile { path, content, mode: it.mode, uid: it.uid, gid: it.gid },
        }
    };
    references.map(file).collect()
}

/// The minimum start period of the health probe.
fn start_period_min(template: &TaskTemplate) -> Option<Duration> {
    template.runtime.container()?.start_period_min_ms.map(Duration::from_millis)
}

/// The probes of the task.
///
/// # Errors
/// When a template cannot be expanded.
pub(crate) fn probes(assignment: &Assignment, here: &Here<'_>) -> Result<Probes, template::Error> {
    let context = context(assignment, here);
    let expand = |probe: &Option<Probe>| {
        let mut probe = probe.clone();
        if let Some(Probe { check: Check::Command(words), .. }) = &mut probe {
            for word in words {
                *word = template::expand(word, &context)?;
            }
        }
        Ok(probe)
    };
    let template = &assignment.template;
    let companions = template.runtime.container().into_iter().flat_map(|it| &it.companions);
    Ok(Probes {
        companions: companions.filter(|it| !it.runs_first).map(|it| it.name.to_string()).collect(),
        health: expand(&template.health)?,
        follows_image: false,
        start_period_min: start_period_min(template).unwrap_or_default(),
        ready: expand(&template.ready)?,
        only_report: template.standalone().is_some(),
        wait_for_ready: template.wait_for_ready,
        ports: awaited_ports(assignment),
    })
}

/// The TCP ports that show that a task of a service is up, if the task has no readiness probe.
fn awaited_ports(assignment: &Assignment) -> Vec<u16> {
    let applies = assignment.template.ready.is_none() && assignment.slot.run().is_none();
    let ports = assignment.template.ports.iter();
    ports.filter(|port| applies && port.protocol == Protocol::Tcp).map(|port| port.target).collect()
}

fn log_limits(template: &TaskTemplate) -> swarm_runtime::logs::LogLimits {
    let of_service = template.runtime.container().and_then(|it| it.log).unwrap_or_default();
    StandaloneOptions::of(template).log.unwrap_or(of_service.into())
}

/// The content of a config without a copy. A spec may name one config many times.
struct Shared(Data);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        self.0.as_slice()
    }
}

/// Refuses a tenant's task whose templates could fill the daemon's memory with copies of a long label.
pub(crate) fn check_expansion(assignment: &Assignment) -> Result<(), String> {
    const BYTES_MAX: usize = 1 << 20;
    if !assignment.confinement.as_ref().is_some_and(|it| it.is_sandboxed()) {
        return Ok(());
    }
    let labels = assignment.service_labels.values().chain(assignment.node_labels.values());
    let longest = labels.map(String::len).max().unwrap_or(0);
    let uses =
        serde_json::to_string(&*assignment.template).unwrap_or_default().matches(".Labels").count();
    if uses.saturating_mul(longest) > BYTES_MAX {
        return Err(format!("its templates insert labels {uses} times, which may exceed 1MiB"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_model::node_settings::Devices;
    use swarm_model::runtime::RuntimeSpec;

    use swarm_model::id::{ServiceId, TaskId};
    use swarm_model::mount::VolumeSource;
    use swarm_model::port::{ANY, Port, PublishMode};
    use swarm_model::runtime::{ConfigReference, NetworkReference, Program};
    use swarm_model::slot::Slot;
    use swarm_model::task_state::DesiredState;
    use swarm_model::task_template::TaskTemplate;

    fn assignment(process: Program) -> Assignment {
        Assignment {
            task: TaskId::from_raw(1),
            service: ServiceId::from_raw(2),
            service_name: "web".to_owned(),
            service_labels: BTreeMap::new(),
            slot: Slot::Replica(3),
            template: Arc::new(TaskTemplate {
                runtime: RuntimeSpec::Process(process),
                stop_grace_ms: 100,
                ..TaskTemplate::default()
            }),
            desired: DesiredState::Running,
            node_labels: BTreeMap::from([("zone".to_owned(), "a".to_owned())]),
            configs: BTreeMap::new(),
            addresses: BTreeMap::new(),
            confinement: None,
            trust: Default::default(),
            amendment: None,
        }
    }

    fn record(process: Program) -> Record {
        let (configs, devices) = (Configs::new(), Devices::new());
        Record {
            assignment: assignment(process),
            configs,
            ended: None,
            devices,
            ports: Vec::new(),
            restarts: None,
        }
    }

    fn here() -> Here<'static> {
        let dirs = FileDirs { configs: "/run/1.configs".to_owned(), secrets: "/run/s".to_owned() };
        Here { node: NodeId::from_raw(9), hostname: "here", dirs, is_proxied: false }
    }

    fn words(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn templates_have_the_values_of_the_task_and_its_node() {
        let process = Program {
            command: words(&["{{.Service.Name}}", "--at={{.Node.Hostname}}/{{.Node.Labels.zone}}"]),
            env: BTreeMap::from([(
                "NAME".to_owned(),
                "{{.Service.Name}}.{{.Task.Slot}}".to_owned(),
            )]),
            hostname: Some("{{.Service.Name}}-{{.Task.Slot}}".to_owned()),
            ..Program::default()
        };
        let node = NodeId::from_raw(9);
        let made = launch(&record(process), &here()).expect("valid");
        assert_eq!(made.command, words(&["web", "--at=here/a"]));
        assert_eq!(made.hostname.as_deref(), Some("web-3"));
        let env: BTreeMap<_, _> = made.env.into_iter().collect();
        assert_eq!(env["NAME"], "web.3");
        assert_eq!(env["SWARM_SERVICE_NAME"], "web");
        assert_eq!(env["SWARM_TASK_SLOT"], "3");
        assert_eq!(env["SWARM_NODE_ID"], node.to_string());
        assert_eq!(env["SWARM_TASK_ID"], TaskId::from_raw(1).to_string());
        assert_eq!(made.slot, 3);
    }

    #[test]
    fn a_task_in_a_network_has_a_host_name_of_its_own() {
        let name = |program: Program| launch(&record(program), &here()).expect("valid").hostname;
        let shop = NetworkReference {
            network: ObjectId::from_raw(1),
            name: "shop".to_owned(),
            aliases: Vec::new(),
            address: None,
        };
        let joined = Program { networks: vec![shop], ..Program::default() };
        assert_eq!(name(Program::default()), None);
        assert_eq!(name(joined.clone()).as_deref(), Some("web-3"));
        let hostname = Some("{{.Task.Slot}}.web".to_owned());
        assert_eq!(name(Program { hostname, ..joined }).as_deref(), Some("3.web"));
    }

    #[test]
    fn the_subpath_of_a_directory_that_containers_share_is_a_template() {
        let volume = VolumeSource {
            key: Some("cache".parse().expect("a name")),
            subpath: Some("{{.Task.Slot}}".to_owned()),
            ..VolumeSource::default()
        };
        let mut spec = ContainerSpec::default();
        let source = MountSource::Volume(volume);
        spec.program.mounts = vec![Mount { target: "/cache".to_owned(), source }];
        let assignment = assignment(Program::default());
        let made = expanded(&spec, assignment.service, &context(&assignment, &here()));
        let mount = &made.expect("valid").mounts[0];
        let Source::Bind { subpath, .. } = &mount.source else { panic!("{mount:?}") };
        assert_eq!(subpath.as_deref(), Some("3".as_ref()));
    }

    #[test]
    fn templates_have_the_directories_of_files() {
        let stored = |text: &str| template::stored(text);
        let env = BTreeMap::from([("KEY".to_owned(), stored("{{.Secrets}}/key"))]);
        let command = vec![stored("--config={{.Configs}}/web.conf")];
        let mut record = record(Program { command: command.clone(), env, ..Program::default() });
        let made = launch(&record, &here()).expect("valid");
        assert_eq!(made.command, ["--config=/run/1.configs/web.conf"]);
        assert!(made.env.contains(&("KEY".to_owned(), "/run/s/key".to_owned())), "{:?}", made.env);
        let spec = ContainerSpec { entrypoint: Some(command), ..ContainerSpec::default() };
        let template = Arc::make_mut(&mut record.assignment.template);
        template.runtime = RuntimeSpec::Container(Box::new(spec));
        let here = Here { dirs: FileDirs::in_container(), ..here() };
        let made = container(&record.assignment, &here).expect("valid").expect("a container");
        assert_eq!(made.entrypoint, Some(words(&["--config=/web.conf"])));
    }

    #[test]
    fn templates_in_commands_of_hooks_and_sidecars_are_expanded() {
        let command = words(&["tell", "{{.Service.Name}}.{{.Task.Slot}}"]);
        let process = Program {
            pre: Some(CompanionSpec::pre(command.clone(), 7).into()),
            post: Some(CompanionSpec::post(command.clone(), 7).into()),
            sidecars: vec![CompanionSpec::sidecar("tail".parse().expect("a valid name"), command)],
            ..Program::default()
        };
        let made = launch(&record(process), &here()).expect("valid");
        let expect = words(&["tell", "web.3"]);
        for hook in [made.pre, made.post] {
            assert_eq!(hook.map(|it| (it.command, it.timeout_ms)), Some((expect.clone(), 7)));
        }
        assert_eq!((made.sidecars[0].name.as_str(), &made.sidecars[0].command), ("tail", &expect));
    }

    #[test]
    fn templates_in_commands_of_probes_are_expanded() {
        let mut asked = assignment(Program::default());
        let words = words(&["check", "{{.Service.Name}}.{{.Task.Slot}}"]);
        let template = TaskTemplate {
            health: Some(Probe::new(Check::Command(words))),
            ready: Some(Probe::new(Check::Tcp { port: 80 })),
            ..TaskTemplate::clone(&asked.template)
        };
        asked.template = Arc::new(template);
        let made = probes(&asked, &here()).expect("valid");
        let check = made.health.map(|probe| probe.check);
        assert_eq!(check, Some(Check::Command(vec!["check".to_owned(), "web.3".to_owned()])));
        assert_eq!(made.ready, asked.template.ready);
    }

    #[test]
    fn variables_about_the_task_cannot_be_overwritten() {
        let env = BTreeMap::from([("SWARM_TASK_SLOT".to_owned(), "7".to_owned())]);
        let process = Program { env, ..Program::default() };
        let made = launch(&record(process), &here()).expect("valid");
        let slots: Vec<_> = made.env.iter().filter(|(key, _)| key == "SWARM_TASK_SLOT").collect();
        assert_eq!(slots.len(), 1);
        assert_eq!(slots[0].1, "3");
    }

    #[test]
    fn a_task_finds_its_devices_in_its_environment() {
        let devices = Devices::from([("camera".to_owned(), vec!["/dev/video1".to_owned()])]);
        let record = Record { devices, ..record(Program::default()) };
        let made = launch(&record, &here()).expect("valid");
        let told = ("SWARM_DEVICE_CAMERA".to_owned(), "/dev/video1".to_owned());
        assert!(made.env.contains(&told), "{:?}", made.env);
    }

    #[test]
    fn a_task_finds_its_ports_in_its_environment() {
        let port = |target, published| Port {
            protocol: Protocol::Tcp,
            target,
            published,
            mode: PublishMode::Host,
        };
        let told = |env: &[(&str, &str)]| {
            let env = env.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            let mut record = record(Program { env: env.collect(), ..Program::default() });
            let template = Arc::make_mut(&mut record.assignment.template);
            template.ports = vec![port(80, 8080), port(443, 8443), port(80, 8081)];
            let made = launch(&record, &here()).expect("valid");
            assert_eq!(made.ports, record.assignment.template.ports);
            let env: BTreeMap<_, _> = made.env.into_iter().collect();
            ["PORT", "SWARM_PORT_80", "SWARM_PORT_443"].map(|name| env[name].clone())
        };
        let mut chosen = record(Program::default());
        Arc::make_mut(&mut chosen.assignment.template).ports = vec![port(80, ANY)];
        chosen.ports = vec![port(80, 30_000)];
        let made = launch(&chosen, &here()).expect("valid");
        assert_eq!(made.ports, chosen.ports);
        assert!(made.env.contains(&("PORT".to_owned(), "30000".to_owned())));
        assert_eq!(told(&[]), ["8080", "8080", "8443"]);
        assert_eq!(told(&[("PORT", "7"), ("SWARM_PORT_443", "7")]), ["7", "8080", "8443"]);
        let made = launch(&record(Program::default()), &here());
        assert!(made.expect("valid").env.iter().all(|(name, _)| name != "PORT"));
    }

    #[test]
    fn configs_become_files_and_unknown_template_fields_are_refused() {
        let config = ObjectId::from_raw(5);
        let reference = ConfigReference {
            config,
            name: "conf".to_owned(),
            target: "etc/conf".to_owned(),
            uid: Some(1),
            gid: None,
            mode: 0o440,
            version: None,
        };
        let process = Program { configs: vec![reference], ..Program::default() };
        let configs = Configs::from([(config, Data::from(b"text".to_vec()))]);
        let made = launch(&Record { configs, ..record(process) }, &here()).expect("valid");
        let file = &made.configs[0];
        assert_eq!((file.path.as_str(), file.mode, file.uid), ("etc/conf", 0o440, Some(1)));
        assert_eq!(&file.content[..], b"text");
        let process = Program { command: words(&["{{.Nope}}"]), ..Program::default() };
        assert!(launch(&record(process), &here()).is_err());
    }
}

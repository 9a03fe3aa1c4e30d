//! `swarm service update`: changes a service.

use clap::{Arg, Args};
use serde_json::{Value, json};
use swarm_manifest::words;
use swarm_model::cluster::DefaultNetwork;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::update::{UpdatePhase, UpdateState};
use swarm_native::types::{ServiceEntry, Written};

use super::add_suffix::AddSuffix;
use super::autoscale_options::fits;
use super::container_options::container;
use super::list_options::{Lists, Removed};
use super::ps::warn_of_conflicts;
use super::scaling::rebase;
use super::spec_options::SpecOptions;
use super::{Expect, WaitOptions, path, wait_for_update};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::shared::dry_run::DryRun;
use crate::exit::{Exit, Failure};
use crate::output;

/// Maximum number of retries of a change. A change is retried if an update in progress has modified the service in
/// the meantime.
const STEPS_MAX: u32 = 5;

/// Change a service and wait until the change is rolled out
///
/// Replaces the affected tasks one by one: each new task has to run for --update-monitor before the next task is
/// replaced. The --update-... options change this behaviour. If new tasks fail, the service is rolled back or the
/// update pauses, and the command prints the reason and exits with 1. A new version of a job starts a new run;
/// other changes take effect with the job's next run. Name and mode cannot change. If another user changes the
/// service at the same moment, the command changes nothing and exits with 4.
///
/// An empty string or 0 removes a value. To resume a paused update, repeat the same command.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service update --env-add MODE=slow --env-rm OLD web\n  \
    swarm service update web -- /usr/bin/web --port 81\n  \
    swarm service update --args '--port 81' web\n  \
    swarm service update --pre '' web       # no hook before the program any more\n  \
    swarm service update --force web        # replace all tasks")]
pub(crate) struct Update {
    #[command(flatten)]
    pub(crate) options: ChangeOptions,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
}

// The changes to a service.
#[derive(Debug, Args)]
#[command(mut_args(keeps_value))]
pub(crate) struct ChangeOptions {
    /// Name or id
    service: String,
    /// Replace all tasks even if nothing changed
    #[arg(long)]
    force: bool,
    /// New arguments for the same program, split like in a shell
    #[arg(long, value_name = "ARGS", value_parser = arguments, conflicts_with = "command")]
    #[arg(allow_hyphen_values = true, help_heading = "Process")]
    args: Option<Arguments>,
    /// Use another image
    #[arg(long, value_name = "IMAGE", help_heading = "Container")]
    image: Option<String>,
    #[command(flatten)]
    options: SpecOptions,
    #[command(flatten)]
    added: AddSuffix<Lists>,
    #[command(flatten)]
    removed: Removed,
    /// New program and arguments, after --
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
}

/// Removes the default value from the help text of an option that is shared with `create`. In an update, omitting
/// an option keeps the current value.
fn keeps_value(option: Arg) -> Arg {
    let help = option.get_help().map(ToString::to_string).unwrap_or_default();
    match help.split_once(" [default: ") {
        Some((text, _)) => option.help(text.to_owned()),
        None => option,
    }
}

/// An option whose value is split into words.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Arguments(Vec<String>);

fn arguments(text: &str) -> Result<Arguments, String> {
    words::split(text).map(Arguments)
}

impl Update {
    /// Changes the service, prints its name, and waits until the change is complete.
    ///
    /// # Errors
    /// When an option is invalid, the node refuses, or the timeout expires.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let (entry, spec) = self.options.declared(client).await?;
        let mut guard = self.guard;
        write(client, global, &entry, &spec, &self.wait, &mut guard).await
    }
}

impl ChangeOptions {
    /// The current service and its new spec.
    ///
    /// # Errors
    /// When an option is invalid, or nothing is to be changed.
    pub(crate) async fn declared(
        mut self,
        client: &Client,
    ) -> Result<(ServiceEntry, ServiceSpec), Failure> {
        let entry: ServiceEntry = client.get(&path(&self.service), &[]).await?;
        let old = &entry.service.spec;
        self.removed.settle_nodes(client, &old.task_template.placement).await?;
        let files = std::mem::take(&mut self.added.0.files);
        let reference = self.service.clone();
        let mut spec = self.changed(old)?;
        files.apply(client, spec.task_template.runtime.program_mut()).await?;
        // Writing an unchanged spec resumes a paused update, so such a write is allowed while an update is paused
        // or in progress.
        let is_open = entry.service.update.as_ref().is_some_and(UpdateState::is_open);
        if spec == **old && !is_open {
            return Err(Failure::usage(format!(
                "nothing to change: service {reference} already has these settings; --force \
                 replaces its tasks, `swarm service update --help` shows all options"
            )));
        }
        Ok((entry, spec))
    }

    /// The spec after applying the options.
    fn changed(self, old: &ServiceSpec) -> Result<ServiceSpec, Failure> {
        let mut spec = old.clone();
        spec.task_template.force_update += u64::from(self.force);
        let replicas = self.options.replicas;
        self.removed.apply(&mut spec)?;
        self.options.apply(self.added.0, &mut spec)?;
        if let Some(replicas) = replicas {
            set_replicas(&mut spec, replicas)?;
        }
        if let Some(image) = self.image {
            container(&mut spec.task_template.runtime, "--image")?.image = image;
        }
        // `--args` keeps the first word of a host command, which is the program. A container's command has only
        // arguments, since the program is part of the image.
        let kept = usize::from(spec.task_template.runtime.container().is_none());
        let process = spec.task_template.runtime.program_mut();
        if let Some(Arguments(arguments)) = self.args {
            process.command.truncate(kept);
            process.command.extend(arguments);
        }
        if !self.command.is_empty() {
            process.command = self.command;
        }
        // The node chooses again, with the cluster's default. The choice here is needed for the validation.
        spec.task_template.choose_network(Some(&old.task_template), DefaultNetwork::Host);
        spec.declared().map_err(|error| Failure::usage(error.to_string()))
    }
}

/// Sets the number of replicas. For a job, sets the number of completions of its next run.
///
/// # Errors
/// When the service is global, or the number is outside the bounds of autoscaling.
pub(super) fn set_replicas(spec: &mut ServiceSpec, number: u32) -> Result<(), Failure> {
    match &mut spec.mode {
        ServiceMode::Replicated { replicas } => {
            *replicas = number;
            fits(spec, number)
        }
        ServiceMode::ReplicatedJob { completions, .. } => {
            *completions = number;
            Ok(())
        }
        ServiceMode::Global {} | ServiceMode::GlobalJob {} => {
            let name = &spec.name;
            let message = format!("service {name} is global: each suitable node runs one task");
            Err(Failure::usage(message))
        }
    }
}

/// Writes the new spec of `entry`, prints the name, and waits for the change to complete. Fails if another user
/// changed the service in the meantime. Advances `guard` (`--if-revision`) to the new revision even if the wait
/// fails.
///
/// # Errors
/// When the node refuses, or the timeout expires.
pub(super) async fn write(
    client: &Client,
    global: &Global,
    entry: &ServiceEntry,
    spec: &ServiceSpec,
    wait: &WaitOptions,
    guard: &mut Guard,
) -> Result<(), Failure> {
    let id = entry.service.id.to_string();
    let written = post(client, entry, spec, guard).await?;
    guard.follow(&written);
    output::line(spec.name.as_str())?;
    written.warnings.iter().for_each(|warning| output::warning(warning));
    if wait.detach {
        return Ok(());
    }
    // A change of the canary settings continues the existing update instead of starting a new update, so the
    // command waits for the existing update.
    let expect = match frees_a_canary(&entry.service, spec) {
        true => Expect::resumed(false),
        false => Expect::update(written.version),
    };
    wait_for_update(client, global, &id, wait, expect).await?;
    if !spec.task_template.ports.is_empty() {
        Box::pin(warn_of_conflicts(client, &id)).await;
    }
    Ok(())
}

/// Whether `service` has an active canary update, and `spec` changes the canary settings but not the task
/// template.
fn frees_a_canary(service: &Service, spec: &ServiceSpec) -> bool {
    let canary = |spec: &ServiceSpec| (spec.update.canary, spec.update.auto_promote);
    let has_one =
        |update: &UpdateState| update.phase == UpdatePhase::Rolling && update.canary.is_some();
    service.update.as_ref().is_some_and(has_one)
        && canary(&service.spec) != canary(spec)
        && service.spec.task_template == spec.task_template
}

/// Whether a user has started, paused or resumed an update since `before`.
fn was_steered(before: &Service, now: &Service) -> bool {
    let state = |service: &Service| {
        service.update.as_ref().map(|update| (update.id, update.phase == UpdatePhase::Paused))
    };
    state(before) != state(now)
}

/// Writes the new spec of `entry`. If the service has changed in the meantime only because an update made progress
/// or because of autoscaling, the change is applied again to the new state. Any other concurrent change causes a
/// conflict.
async fn post(
    client: &Client,
    entry: &ServiceEntry,
    spec: &ServiceSpec,
    guard: &Guard,
) -> Result<Written, Failure> {
    let reference = path(&entry.service.id.to_string());
    let target = format!("{reference}/update");
    let (mut service, mut spec) = (entry.service.clone(), spec.clone());
    let mut steps = 0;
    loop {
        let version = service.meta.version.to_string();
        let query = guard.query(&[("version", &version)]);
        let refused = match client.post(&target, &query, &body(&service.spec, &spec)).await {
            Err(failure) if failure.exit == Exit::Conflict => failure,
            other => return other,
        };
        let now: ServiceEntry = client.get(&reference, &[]).await?;
        if now.service.spec == service.spec {
            steps += 1;
            let same = now.service.meta.version == service.meta.version;
            if same || steps > STEPS_MAX || was_steered(&service, &now.service) {
                return Err(refused);
            }
        } else {
            spec = rebase(&service.spec, &now.service.spec, &spec).ok_or(refused)?;
        }
        service = now.service;
    }
}

/// The request that changes `old` to `spec`. The node keeps omitted failover settings and routes, so a reset has
/// to name them.
fn body(old: &ServiceSpec, spec: &ServiceSpec) -> Value {
    let mut body = json!(spec);
    if old.failover != spec.failover {
        body["Failover"] = json!(spec.failover);
    }
    if old.routes != spec.routes {
        body["Routes"] = json!(spec.routes);
    }
    body
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::commands::service::hook_options::sidecar;
    use clap::Parser as _;
    use swarm_model::name::Name;
    use swarm_model::probe::{Check, Probe};
    use swarm_model::service::Priority;

    fn old() -> ServiceSpec {
        serde_json::from_value(json!({
            "Name": "web", "Labels": {"a": "1"}, "Mode": {"Replicated": {"Replicas": 2}},
            "DependsOn": ["cache"],
            "TaskTemplate": {
                "Runtime": {"Process": {
                    "Command": ["/bin/web", "-p", "80"], "Env": {"A": "1", "B": "2"},
                    "User": "nobody", "Groups": ["audio"]
                }},
                "Resources": {"Limits": {"MemoryBytes": 67_108_864}},
                "Placement": {"Constraints": ["node.role==worker"]}
            }
        }))
        .expect("is a spec")
    }

    fn changed(options: &[&str]) -> Result<ServiceSpec, Failure> {
        let line = ["swarm", "service", "update", "web"].iter().chain(options);
        let cli = crate::args::Cli::try_parse_from(line).expect("is a command line");
        let crate::args::Command::Service(super::super::Service::Update(update)) = cli.command
        else {
            unreachable!("the line says service update")
        };
        update.options.changed(&old())
    }

    fn process(spec: &ServiceSpec) -> &swarm_model::runtime::Program {
        spec.task_template.runtime.program()
    }

    #[test]
    fn the_help_shows_no_defaults_of_create() {
        let help = |verb: &str| {
            let mut all = <crate::args::Cli as clap::CommandFactory>::command();
            let service = all.find_subcommand_mut("service").expect("is a noun");
            let verb = service.find_subcommand_mut(verb).expect("is a verb");
            verb.render_long_help().to_string()
        };
        assert!(help("create").contains("[default: SIGTERM]"));
        let help = help("update");
        assert_eq!(help.matches("[default: ").count(), 1, "{help}");
        assert!(help.contains("[default: 1s]"), "the default of --monitor must be shown: {help}");
    }

    #[test]
    fn every_option_of_create_can_be_changed() {
        let options = |verb: &str| -> BTreeSet<String> {
            let mut all = <crate::args::Cli as clap::CommandFactory>::command();
            let service = all.find_subcommand_mut("service").expect("is a noun");
            let verb = service.find_subcommand_mut(verb).expect("is a verb");
            verb.get_arguments().filter_map(|it| it.get_long().map(str::to_owned)).collect()
        };
        let update = options("update");
        for option in options("create") {
            // Name, mode and runtime cannot be changed. `--env-file` has no `-rm` option, since its variables are
            // removed one by one.
            let is_fixed = ["name", "mode", "runtime"].contains(&option.as_str());
            let can = |how: &str| update.contains(&format!("{option}{how}"));
            // `--mount-rm` removes all kinds of mounts.
            let goes = can("-rm") || ["env-file", "volume", "tmpfs"].contains(&option.as_str());
            assert!(is_fixed || can("") || can("-add") && goes, "--{option}");
        }
    }

    #[test]
    fn devices_are_requested_by_their_class() {
        let asked = ["--device-class-add", "camera=2", "--device-class-add", "gpu"];
        let spec = changed(&asked).expect("is valid");
        let generic = &spec.task_template.resources.reservations.generic;
        assert_eq!((generic["device/camera"], generic["device/gpu"]), (2, 1));
        assert_eq!(
            changed(&["--device-class-rm", "camera"]),
            Ok(old()),
            "an absent class is no error"
        );
        let both = ["--device-class-add", "gpu", "--device-class-rm", "gpu"];
        let spec = changed(&both).expect("is valid");
        assert_eq!(spec.task_template.resources.reservations.generic["device/gpu"], 1);
    }

    #[test]
    fn removing_an_absent_item_causes_a_warning() {
        let removed = [
            ("--label-rm x", "label x"),
            ("--depends-on-rm db", "dependency db"),
            ("--env-rm X", "environment variable X"),
            ("--group-rm x", "group x"),
            ("--config-rm x", "config x"),
            ("--sidecar-rm x", "sidecar x"),
            ("--publish-rm 80", "port 80/tcp"),
            ("--constraint-rm node.role==manager", "constraint node.role==manager"),
            ("--placement-pref-rm binpack", "placement preference binpack"),
            ("--generic-resource-rm x", "generic resource x"),
        ];
        for (options, what) in removed {
            output::notes::take();
            let options: Vec<_> = options.split(' ').chain(["--priority", "60"]).collect();
            assert_eq!(changed(&options), Ok(ServiceSpec { priority: Priority(60), ..old() }));
            assert_eq!(output::notes::take(), [format!("warning: {what} was not set")]);
        }
    }

    #[test]
    fn constraints_are_equal_if_they_match_the_same_nodes() {
        let constraints = |options: &[&str]| {
            let spec = changed(options).expect("is valid");
            let rules = spec.task_template.placement.constraints;
            rules.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(constraints(&["--constraint-rm", "node.role == Worker"]), [""; 0]);
        let again = constraints(&["--constraint-add", "node.role==WORKER"]);
        assert_eq!(again, ["node.role==worker"]);
        let other = constraints(&["--constraint-rm", "node.role!=worker"]);
        assert_eq!(other, ["node.role==worker"]);
    }

    #[test]
    fn without_options_nothing_changes() {
        assert_eq!(changed(&[]), Ok(old()));
    }

    #[test]
    fn lists_are_added_to_and_removed_from() {
        let spec = changed(&[
            "--env-add",
            "C=3",
            "--env-rm",
            "A",
            "--label-add",
            "b=2",
            "--label-rm",
            "a",
            "--group-add",
            "video",
            "--group-rm",
            "audio",
            "--constraint-rm",
            "node.role==worker",
            "--constraint-add",
            "node.labels.zone!=b",
            "--depends-on-add",
            "db",
            "--depends-on-rm",
            "cache",
        ])
        .expect("is valid");
        let names: Vec<_> = process(&spec).env.keys().map(String::as_str).collect();
        assert_eq!(names, ["B", "C"]);
        assert_eq!(process(&spec).groups, ["video"]);
        assert_eq!(spec.labels.keys().collect::<Vec<_>>(), ["b"]);
        let constraints = &spec.task_template.placement.constraints;
        assert_eq!(constraints.len(), 1);
        assert_eq!(constraints[0].to_string(), "node.labels.zone!=b");
        assert_eq!(spec.depends_on.iter().map(Name::as_str).collect::<Vec<_>>(), ["db"]);
        let failure = changed(&["--depends-on-add", "web"]).expect_err("refers to itself");
        assert_eq!(failure.exit, Exit::Usage);
    }

    #[test]
    fn placement_is_changed_part_by_part() {
        let spec = changed(&[
            "--generic-resource-add",
            "licence=2",
            "--generic-resource-add",
            "port=1",
            "--placement-pref-add",
            "binpack",
            "--placement-pref-add",
            "anti-affinity=service:db:20",
            "--constraint-add",
            "node.labels.cores>=4",
            "--priority",
            "70",
        ])
        .expect("is valid");
        let generic = &spec.task_template.resources.reservations.generic;
        assert_eq!(generic.values().copied().collect::<Vec<_>>(), [2, 1]);
        assert_eq!(spec.task_template.placement.preferences.len(), 2);
        assert_eq!(spec.task_template.placement.constraints.len(), 2);
        assert_eq!(spec.priority, Priority(70));
        let back = changed(&["--generic-resource-rm", "licence"]).expect("only causes a warning");
        assert_eq!(back, old());
        let failure = changed(&["--placement-pref-add", "affinity=service:web"]);
        assert_eq!(failure.expect_err("refers to itself").exit, Exit::Usage);
    }

    #[test]
    fn ports_are_added_replaced_and_removed() {
        let mut with = old();
        let port = |text: &str| swarm_options::publish::port(text).expect(text);
        let [web, dns] = ["80,target=80", "53,target=53,protocol=udp"]
            .map(|rest| port(&format!("mode=host,published={rest}")));
        with.task_template.ports = vec![web, dns];
        let upon = |options: &str| {
            let line = format!("swarm service update web {options}");
            let cli = crate::args::Cli::try_parse_from(line.split(' ')).expect(options);
            let crate::args::Command::Service(super::super::Service::Update(update)) = cli.command
            else {
                unreachable!("the line says service update")
            };
            let ports = update.options.changed(&with).expect("is valid").task_template.ports;
            ports.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(upon("--publish-rm 53/udp"), ["*:80->80/tcp"]);
        assert_eq!(upon("--publish-rm 53").len(), 2, "53 means 53/tcp and must not remove 53/udp");
        let again = upon("--publish-add mode=host,published=80,target=8080");
        assert_eq!(again, ["*:53->53/udp", "*:80->8080/tcp"]);
        let moved = upon("--publish-rm 80 --publish-add mode=host,published=81,target=80");
        assert_eq!(moved, ["*:53->53/udp", "*:81->80/tcp"]);
        let free = "--publish-rm 80 --publish-add mode=host,target=80";
        assert_eq!(upon(free), ["*:53->53/udp", "*:free->80/tcp"]);
    }

    #[test]
    fn rules_of_updates_are_changed_one_by_one() {
        let spec = changed(&["--update-parallelism", "4", "--rollback-monitor", "1s"]);
        let spec = spec.expect("is valid");
        assert_eq!((spec.update.parallelism, spec.update.monitor_ms), (4, 5000));
        assert_eq!((spec.rollback.parallelism, spec.rollback.monitor_ms), (1, 1000));
        assert_eq!(
            spec.task_template,
            old().task_template,
            "update rules must not change the template"
        );
    }

    #[test]
    fn autoscaling_is_changed_part_by_part_and_limits_replicas() {
        let upon = |old: &ServiceSpec, options: &str| {
            let line = format!("swarm service update web {options}");
            let cli = crate::args::Cli::try_parse_from(line.split(' ')).expect(options);
            let crate::args::Command::Service(super::super::Service::Update(update)) = cli.command
            else {
                unreachable!("the line says service update")
            };
            update.options.changed(old)
        };
        let number = |spec: &ServiceSpec| match spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            other => panic!("{other:?}"),
        };
        let scaled = upon(&old(), "--autoscale min=3,max=9,window=1m").expect("is valid");
        assert_eq!(number(&scaled), 3, "the 2 replicas must be raised to the minimum");
        let moved = upon(&scaled, "--autoscale max=12 --replicas 12").expect("is valid");
        let bounds = moved.autoscale.expect("is still scaled");
        assert_eq!((bounds.min, bounds.max, bounds.window_ms), (3, 12, 60_000));
        assert_eq!(number(&moved), 12);
        assert_eq!(number(&upon(&moved, "--autoscale max=5").expect("is valid")), 5);
        for (replicas, said) in [(13, "--autoscale max=13 web"), (1, "--autoscale min=1 web")] {
            let refused = upon(&moved, &format!("--replicas {replicas}")).expect_err("outside");
            assert_eq!(refused.exit, Exit::Usage);
            let refused = refused.to_string();
            assert!(refused.contains("between 3 and 12 tasks"), "{refused}");
            assert!(refused.contains(said) && refused.contains("--autoscale none"), "{refused}");
        }
        let off = upon(&moved, "--autoscale none --replicas 0").expect("is valid");
        assert_eq!((number(&off), off.autoscale), (0, None));
    }

    #[test]
    fn probes_are_changed_replaced_and_removed() {
        let probed = |options: &[&str], old: &ServiceSpec| {
            let line = [&["swarm", "service", "update"], options, &["web"]].concat();
            let cli = crate::args::Cli::try_parse_from(line).expect("parses");
            let crate::args::Command::Service(super::super::Service::Update(update)) = cli.command
            else {
                unreachable!("the line says service update")
            };
            update.options.changed(old)
        };
        let first = probed(&["--health-tcp", "80", "--drain-delay", "2s"], &old()).expect("valid");
        let faster = probed(&["--health-interval", "1s"], &first).expect("is valid");
        let probe = faster.task_template.health.as_ref().expect("is kept");
        assert_eq!((probe.interval_ms, probe.timeout_ms, probe.retries), (1000, 1000, 3));
        let mut of_stack = first.clone();
        of_stack.task_template.health.as_mut().expect("is set").docker_timing = true;
        let of_stack = probed(&["--health-interval", "1s"], &of_stack).expect("is valid");
        let probe = of_stack.task_template.health.as_ref().expect("is kept");
        assert_eq!((probe.interval_ms, probe.timeout_ms, probe.docker_timing), (1000, 5000, true));
        let other = probed(&["--health-cmd", "check me"], &faster).expect("is valid");
        let probe = other.task_template.health.as_ref().expect("is kept");
        let words = ["/bin/sh", "-c", "check me"].map(str::to_owned).to_vec();
        assert_eq!((&probe.check, probe.interval_ms), (&Check::Command(words), 1000));
        let back = ["--no-healthcheck", "--no-readycheck", "--drain-delay", "0"];
        assert_eq!(probed(&back, &other), Ok(old()));
        let waits = probed(&["--wait-for-ready"], &old()).expect("is valid");
        assert!(waits.task_template.wait_for_ready);
        assert_eq!(probed(&["--wait-for-ready=false"], &waits), Ok(old()));
        let refused = probed(&["--health-retries", "2"], &old()).expect_err("has no probe");
        assert_eq!(refused.exit, Exit::Usage);
        let anew = probed(&["--no-healthcheck", "--health-tcp", "8"], &other).expect("is valid");
        let probe = Probe::new(Check::Tcp { port: 8 });
        assert_eq!(
            anew.task_template.health,
            Some(probe),
            "the old probe's settings must be dropped"
        );
    }

    #[test]
    fn hooks_are_changed_and_removed() {
        let first = changed(&["--pre", "migrate", "--pre-timeout", "1m"]).expect("is valid");
        let hook = process(&first).pre.clone().expect("was given");
        assert_eq!(
            (&hook.command[..], hook.lifecycle.timeout_ms),
            (&["migrate".to_owned()][..], Some(60_000))
        );
        let line = ["swarm", "service", "update", "--pre", "migrate -v", "web"];
        let cli = crate::args::Cli::try_parse_from(line).expect("parses");
        let crate::args::Command::Service(super::super::Service::Update(update)) = cli.command
        else {
            unreachable!("the line says service update")
        };
        let other = update.options.changed(&first).expect("is valid");
        let hook = process(&other).pre.clone().expect("is kept");
        assert_eq!((hook.command.len(), hook.lifecycle.timeout_ms), (2, Some(60_000)));
        assert_eq!(changed(&["--pre", "", "--post", ""]), Ok(old()));
        let refused = changed(&["--post-timeout", "1s"]).expect_err("has no hook");
        assert_eq!(refused.exit, Exit::Usage);
    }

    #[test]
    fn sidecars_are_added_replaced_and_removed() {
        let mut with = old();
        let process = with.task_template.runtime.program_mut();
        process.sidecars = ["a=one", "b=two"].map(|text| sidecar(text).expect("is valid")).into();
        let line = ["swarm", "service", "update", "--sidecar-add", "a=three x", "--sidecar-rm"];
        let cli = crate::args::Cli::try_parse_from([&line[..], &["b", "web"]].concat());
        let crate::args::Command::Service(super::super::Service::Update(update)) =
            cli.expect("parses").command
        else {
            unreachable!("the line says service update")
        };
        let spec = update.options.changed(&with).expect("is valid");
        assert_eq!(self::process(&spec).sidecars, [sidecar("a=three x").expect("is valid")]);
    }

    #[test]
    fn args_keep_the_program_and_a_command_replaces_it() {
        let spec = changed(&["--args", "-p 81 'a b'"]).expect("is valid");
        assert_eq!(process(&spec).command, ["/bin/web", "-p", "81", "a b"]);
        let spec = changed(&["--", "/bin/other", "-x"]).expect("is valid");
        assert_eq!(process(&spec).command, ["/bin/other", "-x"]);
    }

    #[test]
    fn empty_values_and_zero_remove_settings() {
        let spec = changed(&["--user", "", "--limit-memory", "0"]).expect("is valid");
        assert_eq!(process(&spec).user, None);
        assert_eq!(spec.task_template.resources.limits.memory, None);
    }

    #[test]
    fn force_changes_the_template() {
        let spec = changed(&["--force"]).expect("is valid");
        assert_eq!(spec.task_template.force_update, 1);
    }

    #[test]
    fn options_of_jobs_are_refused_for_other_services() {
        for options in [["--max-concurrent", "2"], ["--job-deadline", "1s"], ["--keep-runs", "2"]] {
            let failure = changed(&options).expect_err("is not a job");
            assert_eq!(failure.exit, Exit::Usage);
        }
    }

    #[test]
    fn invalid_results_are_usage_errors() {
        let failure = changed(&["--workdir", "relative"]).expect_err("not absolute");
        assert_eq!(failure.exit, Exit::Usage);
    }

    #[test]
    fn a_request_names_the_failover_settings_that_it_resets() {
        let (plain, mut delayed) = (old(), old());
        delayed.failover.after_ms = Some(1000);
        assert_eq!(body(&delayed, &plain)["Failover"], json!(plain.failover));
        assert!(body(&plain, &plain).get("Failover").is_none(), "an older node refuses the field");
    }
}

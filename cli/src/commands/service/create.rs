//! `swarm service create`: creates a service.

use clap::{Args, ValueEnum};
use swarm_model::container::ContainerSpec;
use swarm_model::id::RequestId;
use swarm_model::name::Name;
use swarm_model::restart::RestartCondition;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::task_template::TaskTemplate;
use swarm_native::types::Written;

use super::list_options::Lists;
use super::ps::warn_of_conflicts;
use super::spec_options::SpecOptions;
use super::{WaitOptions, wait_until_running};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::shared::dry_run::DryRun;
use crate::exit::Failure;
use crate::output;

/// The runtime of the tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Runtime {
    /// A container from an image
    Container,
    /// A program of the host
    Process,
}

impl Runtime {
    /// Splits the words into the image, if the runtime needs one, and the command.
    fn split(self, words: Vec<String>) -> (Option<String>, Vec<String>) {
        match self {
            Self::Process => (None, words),
            Self::Container => {
                let mut words = words.into_iter();
                (words.next(), words.collect())
            }
        }
    }
}

/// The mode of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// The number of tasks in --replicas
    Replicated,
    /// One task on each suitable node
    Global,
    /// A job: --replicas tasks have to succeed in each run
    ReplicatedJob,
    /// A job: one task on each suitable node has to succeed in each run
    GlobalJob,
}

impl Mode {
    /// The mode with the number of replicas.
    ///
    /// # Errors
    /// When the mode does not take a number.
    fn of(self, replicas: Option<u32>) -> Result<ServiceMode, Failure> {
        let replicated = replicas.unwrap_or(1);
        let (mode, word) = match self {
            Self::Replicated => return Ok(ServiceMode::Replicated { replicas: replicated }),
            Self::ReplicatedJob => {
                let (completions, max_concurrent) = (replicated, 0);
                return Ok(ServiceMode::ReplicatedJob { completions, max_concurrent });
            }
            Self::Global => (ServiceMode::Global {}, "global"),
            Self::GlobalJob => (ServiceMode::GlobalJob {}, "global-job"),
        };
        if replicas.is_some() {
            return Err(Failure::usage(format!(
                "--replicas cannot be used with --mode {word}: each node runs one task"
            )));
        }
        Ok(mode)
    }
}

/// Create a service and wait until it runs
///
/// Waits until every task has run for --monitor, and says why tasks do not run. For a job, waits
/// until its first run is complete, and fails with exit code 1 if the run fails.
///
/// Commands, environment variables and the host name can contain templates: {{.Service.Name}},
/// {{.Task.Slot}}, {{.Task.ID}}, {{.Node.Hostname}}, {{.Node.ID}}, {{.Node.Labels.KEY}}, and
/// {{.Configs}} and {{.Secrets}} for the directories with these files. {{"{{"}} stands for two braces.
///
/// Each task has the environment variables SWARM_TASK_ID, SWARM_SERVICE_NAME, SWARM_TASK_SLOT and SWARM_NODE_ID.
/// Published ports add PORT and variables like SWARM_PORT_80. Devices add variables like SWARM_DEVICE_CAMERA.
/// Tasks of a job also have SWARM_TASK_RUN.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service create --name web --replicas 3 --publish 8080:80 nginx:1.27\n  \
    swarm service create --name db --mount type=bind,source=/srv/db,target=/var/lib/postgresql/data \\\n    \
    --env POSTGRES_PASSWORD_FILE=/run/password postgres:17\n  \
    swarm service create --name web --replicas 3 --runtime process -- /usr/bin/web --port 80\n  \
    swarm service create --name api --publish mode=host,published=8080,target=80 \\\n    \
    --runtime process -- /bin/sh -c 'exec /bin/api --port $PORT'\n  \
    swarm service create --name agent --mode global --runtime process -- /bin/agent\n  \
    swarm service create --name api --health-http /healthz:8080 --runtime process -- /bin/api\n  \
    swarm service create --autoscale min=2,max=10,cpu=70% --runtime process -- /usr/bin/web\n  \
    swarm service create --name shop --pre '/bin/migrate --all' --runtime process -- /bin/shop\n  \
    swarm service create --name shop --depends-on api --runtime process -- /bin/shop\n  \
    swarm service create --mode replicated-job --schedule '30 2 * * *' --timezone Europe/Berlin \\\n    \
    --runtime process -- /usr/bin/nightly\n  \
    swarm service create --mode replicated-job --replicas 20 --max-concurrent 4 \\\n    \
    --runtime process -- /usr/bin/render {{.Task.Slot}}\n  \
    swarm service create --name runner --constraint node.labels.zone==a \\\n    \
    --reserve-memory 64m --limit-memory 128m --env MODE=fast --runtime process -- /bin/runner")]
pub(crate) struct Create {
    #[command(flatten)]
    pub(crate) options: CreateOptions,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
}

// The options of a new service.
#[derive(Debug, Args)]
pub(crate) struct CreateOptions {
    /// Name of the service [default: made from the program's name]
    #[arg(long)]
    name: Option<Name>,
    /// Runtime of the tasks: a container from IMAGE, or a program of the host
    #[arg(long, value_enum, default_value = "container")]
    runtime: Runtime,
    /// How the number of tasks is determined
    #[arg(long, value_enum, default_value = "replicated", hide_possible_values = true)]
    #[arg(value_name = "replicated|global|replicated-job|global-job")]
    mode: Mode,
    #[command(flatten)]
    options: SpecOptions,
    #[command(flatten)]
    lists: Lists,
    /// Image, and a command that replaces the image's command; with --runtime process, a program and its arguments
    #[arg(required = true, trailing_var_arg = true, value_name = "IMAGE [CMD]")]
    pub(crate) words: Vec<String>,
}

impl Create {
    /// Creates the service, shows its id, and waits until it runs.
    ///
    /// # Errors
    /// When an option is invalid, the node refuses, or the timeout expires.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let wait = self.wait;
        let spec = self.options.declared(client).await?;
        let query = self.guard.query(&[]);
        let written: Written = client.post("/v1/services/create", &query, &spec).await?;
        output::line(&written.id)?;
        written.warnings.iter().for_each(|warning| output::warning(warning));
        if wait.detach {
            return Ok(());
        }
        wait_until_running(client, global, &written.id, &wait).await?;
        if !spec.task_template.ports.is_empty() {
            Box::pin(warn_of_conflicts(client, &written.id)).await;
        }
        Ok(())
    }
}

impl CreateOptions {
    /// The complete and valid spec, including configs and secrets.
    ///
    /// # Errors
    /// When an option is invalid, or a config or secret does not exist.
    pub(crate) async fn declared(mut self, client: &Client) -> Result<ServiceSpec, Failure> {
        let files = std::mem::take(&mut self.lists.files);
        let mut spec = self.spec()?;
        files.apply(client, spec.task_template.runtime.program_mut()).await?;
        spec.declared().map_err(|error| Failure::usage(error.to_string()))
    }

    /// The spec from the options, without configs and secrets.
    fn spec(self) -> Result<ServiceSpec, Failure> {
        let (image, command) = self.runtime.split(self.words);
        let name = match self.name {
            Some(name) => name,
            None => name_of(image.as_ref().or(command.first()))?,
        };
        let asked = self.options.replicas;
        let template = TaskTemplate { runtime: runtime(image, command)?, ..Default::default() };
        let mut spec = ServiceSpec::new(name, self.mode.of(asked)?, template);
        if spec.mode.is_job() {
            spec.task_template.restart_policy.condition = RestartCondition::OnFailure;
        }
        self.options.jobs.check_new()?;
        self.options.apply(self.lists, &mut spec)?;
        match (spec.mode, asked) {
            (ServiceMode::Replicated { replicas }, Some(asked)) if replicas != asked => {
                Err(Failure::usage("--replicas is outside of the min and max of --autoscale"))
            }
            _ => Ok(spec),
        }
    }
}

/// A container if there is an image, otherwise a host program.
///
/// # Errors
/// When the image is the path of a program.
fn runtime(image: Option<String>, command: Vec<String>) -> Result<RuntimeSpec, Failure> {
    let program = Program { command, ..Program::default() };
    let Some(image) = image else { return Ok(RuntimeSpec::Process(program)) };
    if image.starts_with(['/', '.']) {
        return Err(Failure::usage(format!(
            "{image} is a host program, not an image: add --runtime process"
        )));
    }
    let container = ContainerSpec { image, program, ..ContainerSpec::default() };
    Ok(RuntimeSpec::Container(Box::new(container)))
}

/// A name made from the program or image and six random characters.
fn name_of(word: Option<&String>) -> Result<Name, Failure> {
    let last = word.and_then(|word| word.rsplit('/').next());
    let program = last.and_then(|last| last.split([':', '@', '.']).next());
    let program = program.unwrap_or_default();
    let word: String = program.chars().filter(char::is_ascii_alphanumeric).take(40).collect();
    let word = if word.is_empty() { "service".to_owned() } else { word.to_lowercase() };
    let digits = RequestId::from_raw(rand::random()).to_string();
    format!("{word}-{}", &digits[digits.len() - 6..])
        .parse()
        .map_err(|error| Failure::usage(format!("give the service a --name: {error}")))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::commands::fake_node;
    use clap::Parser as _;
    use swarm_model::companion::CompanionSpec;
    use swarm_model::probe::{Check, Probe};
    use swarm_model::restart::Reschedule;
    use swarm_model::schedule::{CatchUp, Overlap};
    use swarm_model::service::Priority;
    use swarm_model::share::Share;
    use swarm_model::units::{Bytes, MilliCpu};
    use swarm_model::update::{FailureAction, Order, UpdatePolicy};

    fn spec(options: &str) -> Result<ServiceSpec, Failure> {
        spec_of(format!("swarm service create {options}").split_whitespace())
    }

    fn spec_of<'a>(words: impl Iterator<Item = &'a str>) -> Result<ServiceSpec, Failure> {
        let cli = crate::args::Cli::try_parse_from(words).expect("is a command line");
        let crate::args::Command::Service(super::super::Service::Create(create)) = cli.command
        else {
            unreachable!("the line says service create")
        };
        create.options.spec()
    }

    #[test]
    fn a_service_is_a_container_unless_it_says_process() {
        let made = spec("--read-only -v /srv:/data nginx:1.27 nginx -g off").expect("valid");
        let container = made.task_template.runtime.container().expect("is a container");
        assert_eq!((&*container.image, container.read_only), ("nginx:1.27", true));
        assert_eq!(container.program.command, ["nginx", "-g", "off"]);
        assert_eq!(container.program.mounts.len(), 1);
        assert!(made.name.as_str().starts_with("nginx-"), "{}", made.name);
        let host = spec("--runtime process -- /bin/web --port 80").expect("valid");
        assert_eq!(host.task_template.runtime.program().command, ["/bin/web", "--port", "80"]);
        let refused = |options: &str| spec(options).expect_err(options).message;
        assert!(refused("/bin/web").contains("--runtime process"));
        assert!(refused("--runtime process --read-only -- x").contains("--read-only is only"));
        assert!(refused("--runtime process --ulimit nofile=9 -- x").contains("--ulimit is only"));
    }

    #[tokio::test]
    async fn warnings_of_the_node_are_printed_with_and_without_detach() {
        for line in ["create --runtime process -- x", "update --force web", "scale web=0"] {
            for how in ["--detach", "--monitor 0s --quiet"] {
                let node = warning_node();
                let (verb, rest) = line.split_once(' ').expect("has options");
                output::notes::take();
                assert_eq!(node.run(&format!("service {verb} {how} {rest}")).await, Ok(()));
                let said = output::notes::take();
                let warned = said.iter().filter(|line| line.contains("warning: no node meets"));
                assert_eq!(warned.count(), 1, "{verb} {how}: {said:?}");
            }
        }
    }

    /// A fake node that returns a warning for each change. The node's service has two replicas at first, and no
    /// replicas after a change.
    fn warning_node() -> fake_node::FakeNode {
        let changed = AtomicBool::new(false);
        fake_node::FakeNode::new(move |request| match request.split_once(' ') {
            Some(("POST", _)) => {
                changed.store(true, Ordering::Relaxed);
                let mut written = fake_node::written(11);
                written["Warnings"] = serde_json::json!(["no node meets the constraints (x)"]);
                written
            }
            Some((_, target)) if target.contains("/progress?") => {
                fake_node::progress("done", "converged", "converged: 0 of 0 tasks run", &[])
            }
            _ => {
                let mut service = fake_node::service("Update", "Completed", "");
                let replicas = if changed.load(Ordering::Relaxed) { 0 } else { 2 };
                service["Spec"]["Mode"]["Replicated"]["Replicas"] = serde_json::json!(replicas);
                service
            }
        })
    }

    #[test]
    fn options_become_a_valid_spec() {
        let spec = spec(
            "--name web --replicas 3 --runtime process --env A=1 -e B=2 -l x=y \
             --constraint node.role==worker --placement-pref spread=node.labels.zone \
             --reserve-cpu 0.5 --limit-memory 64m --restart-delay 5s --restart-condition on-failure \
             --restart-max-attempts 4 --restart-window 10m --reschedule never --limit-cpu 1.5 --limit-pids 100 \
             --generic-resource licence=2 --generic-resource device/camera=1 \
             --priority 80 --placement-pref affinity=service:db:10 --placement-pref binpack \
             --stop-signal INT --stop-grace-period 1m --replicas-max-per-node 2 -u nobody -w /tmp \
             --depends-on db --depends-on cache -p mode=host,published=8080,target=80 \
             --publish mode=host,published=53,target=53,protocol=udp -- /bin/web --port 80",
        )
        .expect("is valid");
        assert_eq!(spec.validate(), Ok(()));
        assert_eq!(spec.mode, ServiceMode::Replicated { replicas: 3 });
        let template = &spec.task_template;
        let process = template.runtime.program();
        assert_eq!(process.command, ["/bin/web", "--port", "80"]);
        assert_eq!(process.env.len(), 2);
        assert_eq!(process.user.as_deref(), Some("nobody"));
        let restart = template.restart_policy;
        assert_eq!((restart.delay_ms, restart.max_attempts), (Some(5000), Some(4)));
        assert_eq!((restart.window_ms, restart.reschedule), (Some(600_000), Reschedule::Never));
        let limits = template.resources.limits;
        assert_eq!((limits.cpu, limits.pids), (Some(MilliCpu(1500)), Some(100)));
        assert_eq!(limits.memory, Some(Bytes(64 << 20)));
        assert_eq!(template.stop_grace_ms, 60_000);
        assert_eq!(template.stop_signal.number(), 2);
        assert_eq!(template.placement.max_replicas_per_node, 2);
        assert_eq!(template.placement.constraints.len(), 1);
        assert_eq!(template.placement.preferences.len(), 3);
        assert_eq!(spec.priority, Priority(80));
        assert_eq!(spec.depends_on.iter().map(Name::as_str).collect::<Vec<_>>(), ["db", "cache"]);
        let ports: Vec<_> = template.ports.iter().map(ToString::to_string).collect();
        assert_eq!(ports, ["*:8080->80/tcp", "*:53->53/udp"]);
        assert_eq!(template.resources.reservations.generic("licence"), 2);
        assert_eq!(template.resources.reservations.generic("device/camera"), 1);
    }

    #[test]
    fn namespaces_are_separated_by_commas() {
        let namespaces = |text: &str| {
            let spec = spec(&format!("{text} --runtime process -- /bin/web"))?;
            let process = spec.task_template.runtime.program().clone();
            Ok::<Vec<_>, Failure>(process.namespaces.into_iter().collect())
        };
        use swarm_model::runtime::Namespace;
        assert_eq!(
            namespaces("--isolate pid,net").ok(),
            Some(vec![Namespace::Pid, Namespace::Net])
        );
        assert_eq!(namespaces("--isolate none").ok(), Some(Vec::new()));
    }

    #[test]
    fn a_resource_that_is_requested_twice_is_refused() {
        let asked = |options: &str| spec(&format!("{options} --runtime process -- /bin/web"));
        let two = asked("--device-class camera=2 --generic-resource licence=1").expect("is valid");
        assert_eq!(two.task_template.resources.reservations.generic("device/camera"), 2);
        let twice = "--device-class camera --generic-resource device/camera=2";
        for options in [twice, "--generic-resource licence=1 --generic-resource licence=2"] {
            assert!(asked(options).is_err(), "{options}");
        }
    }

    #[test]
    fn rules_of_updates_are_set_one_by_one() {
        let spec = spec(
            "--runtime process --update-parallelism 3 --update-delay 2s --update-monitor 1m \
             --update-failure-action pause --update-max-failure-ratio 0.1 \
             --update-order stop-first --update-start-timeout 90s --canary 25% --auto-promote \
             --rollback-parallelism 0 \
             --rollback-failure-action continue --rollback-order start-first -- x",
        )
        .expect("is valid");
        assert_eq!(spec.validate(), Ok(()));
        let update = UpdatePolicy {
            parallelism: 3,
            delay_ms: 2000,
            monitor_ms: 60_000,
            failure_action: Some(FailureAction::Pause),
            max_failure_permille: 100,
            order: Some(Order::StopFirst),
            start_timeout_ms: 90_000,
            canary: Some(Share::Percent(25)),
            auto_promote: true,
            ..UpdatePolicy::default()
        };
        assert_eq!(spec.update, update);
        let rollback = UpdatePolicy {
            parallelism: 0,
            failure_action: Some(FailureAction::Continue),
            order: Some(Order::StartFirst),
            ..UpdatePolicy::default()
        };
        assert_eq!(spec.rollback, rollback);
    }

    #[test]
    fn probes_are_set_one_by_one() {
        let spec = spec(
            "--runtime process --health-http /healthz:8080 --health-interval 2s \
             --health-retries 5 --health-start-period 1m --ready-tcp 6379 --ready-timeout 200ms \
             --drain-delay 3s -- x",
        )
        .expect("is valid");
        assert_eq!(spec.validate(), Ok(()));
        let health = Probe {
            interval_ms: 2000,
            timeout_ms: 2000,
            retries: 5,
            start_period_ms: 60_000,
            ..Probe::new(Check::Http { path: "/healthz".to_owned(), port: 8080 })
        };
        assert_eq!(spec.task_template.health, Some(health));
        let ready = Probe { timeout_ms: 200, ..Probe::new(Check::Tcp { port: 6379 }) };
        assert_eq!(spec.task_template.ready, Some(ready));
        assert_eq!(spec.task_template.drain_delay_ms, 3000);
    }

    #[test]
    fn hooks_are_commands_with_time_limits() {
        let line = "swarm service create --runtime process --pre-timeout 1h --post";
        let words =
            line.split_whitespace().chain(["tell 'it ended'", "--pre", "a && b", "--", "x"]);
        let spec = spec_of(words).expect("is valid");
        assert_eq!(spec.validate(), Ok(()));
        let process = spec.task_template.runtime.program().clone();
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        assert_eq!(
            process.pre,
            Some(CompanionSpec::pre(words(&["/bin/sh", "-c", "a && b"]), 3_600_000).into())
        );
        assert_eq!(
            process.post,
            Some(CompanionSpec::post(words(&["tell", "it ended"]), 30_000).into())
        );
        let alone =
            spec_of(line.split_whitespace().take(7).chain(["--", "x"])).expect_err("no --pre");
        assert!(alone.to_string().contains("also give --pre"), "{alone}");
    }

    #[test]
    fn hooks_and_sidecars_may_have_images_of_their_own() {
        let line = "swarm service create --name web --pre migrate --pre-image flyway:9 --sidecar \
            proxy=run --sidecar-image proxy=envoy:1 --sidecar-image shipper=vector:2 nginx:1";
        let mut spec = spec_of(line.split_whitespace()).expect("is valid");
        assert_eq!(spec.validate(), Ok(()));
        let images: Vec<_> = spec.task_template.runtime.images().cloned().collect();
        assert_eq!(images, ["nginx:1", "flyway:9", "envoy:1", "vector:2"]);
        let program = spec.task_template.runtime.program();
        assert_eq!(
            program.sidecars[1].command,
            Vec::<String>::new(),
            "the image's command must be used"
        );
        assert_eq!(spec.task_template.runtime.images_mut().len(), 4);
        let host = "swarm service create --runtime process --pre a --pre-image b -- /bin/web";
        let host = spec_of(host.split_whitespace()).expect("fails only in validation");
        assert!(
            host.validate()
                .is_err_and(|error| error.reason.contains("only containers have images"))
        );
    }

    #[test]
    fn sidecars_have_names_and_commands() {
        let of = |sidecars: &[&str]| {
            let line = "swarm service create --runtime process".split_whitespace();
            let sidecars = sidecars.iter().flat_map(|sidecar| ["--sidecar", sidecar]);
            crate::args::Cli::try_parse_from(line.chain(sidecars).chain(["--", "x"]))
        };
        let spec = spec_of(
            "swarm service create --runtime process --sidecar proxy=/bin/proxy --sidecar"
                .split_whitespace()
                .chain(["tail=tail -F 'a b'", "--", "x"]),
        )
        .expect("is valid");
        assert_eq!(spec.validate(), Ok(()));
        let process = spec.task_template.runtime.program().clone();
        let sidecars = process.sidecars.iter().map(|it| (it.name.as_str(), it.command.len()));
        assert_eq!(sidecars.collect::<Vec<_>>(), [("proxy", 1), ("tail", 3)]);
        for wrong in ["proxy", "proxy=", "=x", "a b=x", "proxy='x"] {
            assert_eq!(of(&[wrong]).expect_err(wrong).exit_code(), 2, "{wrong}");
        }
        assert!(
            of(&["a=x", "a=y"]).is_ok(),
            "a duplicate name must parse; validation refuses it later"
        );
    }

    #[test]
    fn invalid_probe_options_are_refused_with_a_hint() {
        let refused = |options: &str, word: &str| {
            let spec = spec(&format!("{options} --runtime process -- x"));
            let message = match spec {
                Err(failure) => failure.to_string(),
                Ok(spec) => spec.validate().expect_err(options).to_string(),
            };
            assert!(message.contains(word), "{options}: {message}");
        };
        refused("--health-interval 5s", "give --health-cmd, --health-http or --health-tcp");
        refused("--ready-retries 5", "has no ready probe");
        refused("--health-tcp 80 --health-timeout 11s", "longer than the interval of 10000 ms");
        refused("--health-tcp 80 --health-timeout 0s", "must be above 0");
        refused("--health-tcp 80 --health-interval 0s", "from 100 ms to 24 h");
        refused("--health-cmd {{.Nope}}", "\".Nope\" is unknown");
        refused("--drain-delay 25h", "at most 24h");
    }

    #[test]
    fn a_start_timeout_of_zero_is_refused() {
        let spec = spec("--runtime process --update-start-timeout 0s -- x").expect("parses");
        assert_eq!(spec.validate().expect_err("is zero").field, "UpdateConfig.StartTimeoutMs");
    }

    #[test]
    fn a_service_without_a_name_is_named_after_its_program() {
        let spec = spec("--runtime process -- /usr/bin/my_web.sh").expect("is valid");
        assert!(spec.name.as_str().starts_with("myweb-"), "{}", spec.name);
    }

    #[test]
    fn global_services_take_no_replicas() {
        let failure = spec("--mode global --replicas 2 --runtime process -- x").expect_err("clash");
        assert_eq!(failure.exit, crate::exit::Exit::Usage);
    }

    #[test]
    fn an_autoscaled_service_starts_with_the_minimum_or_the_given_number() {
        let made = |options: &str| {
            let spec = spec(&format!("{options} --runtime process -- x"))?;
            assert_eq!(spec.validate(), Ok(()), "{options}");
            let ServiceMode::Replicated { replicas } = spec.mode else { panic!("{options}") };
            let scale = spec.autoscale.expect("--autoscale was given");
            Ok::<_, Failure>((replicas, scale.min, scale.max, scale.cpu_percent, scale.window_ms))
        };
        assert_eq!(made("--autoscale max=9"), Ok((1, 1, 9, 70, 300_000)));
        assert_eq!(made("--autoscale min=2,max=9,cpu=50%,window=1m"), Ok((2, 2, 9, 50, 60_000)));
        assert_eq!(made("--replicas 4 --autoscale min=2,max=9"), Ok((4, 2, 9, 70, 300_000)));
        for (options, said) in [
            ("--replicas 1 --autoscale min=2,max=9", "outside of the min and max"),
            ("--autoscale min=2", "needs max"),
            ("--mode global --autoscale max=2", "--mode replicated, not global"),
            ("--mode replicated-job --autoscale max=2", "not replicated-job"),
        ] {
            let refused = made(options).expect_err(options);
            assert_eq!(refused.exit, crate::exit::Exit::Usage);
            assert!(refused.to_string().contains(said), "{options}: {refused}");
        }
        let turned = spec("--autoscale min=5,max=2 --runtime process -- x").expect("parses");
        assert_eq!(turned.validate().expect_err("min above max").field, "Autoscale.Max");
    }

    #[test]
    fn a_service_has_no_affinity_to_itself() {
        let spec =
            spec("--name web --placement-pref affinity=service:web --runtime process -- /bin/web");
        let error = spec.expect("parses").validate().expect_err("affinity to itself");
        assert!(error.to_string().contains("its own tasks"), "{error}");
    }

    #[test]
    fn the_options_of_a_job_become_its_settings() {
        let spec = spec(
            "--mode replicated-job --replicas 20 --max-concurrent 4 --job-deadline 1h --keep-runs 3 \
             --restart-max-attempts 2 --runtime process -- x",
        )
        .expect("is a job");
        assert_eq!(spec.validate(), Ok(()));
        assert_eq!(spec.mode, ServiceMode::ReplicatedJob { completions: 20, max_concurrent: 4 });
        assert_eq!((spec.job.deadline_ms, spec.job.keep_runs), (Some(3_600_000), 3));
        let restart = spec.task_template.restart_policy;
        assert_eq!(restart.condition, RestartCondition::OnFailure);
        assert_eq!(restart.max_attempts, Some(2));
    }

    #[test]
    fn a_schedule_has_times_a_zone_and_rules() {
        let line = "swarm service create --mode global-job --timezone Europe/Berlin --overlap allow \
            --catch-up none --runtime process --schedule";
        let words = line.split_whitespace().chain(["0 3 * * mon-fri", "--", "x"]);
        let spec = spec_of(words).expect("is a job");
        let schedule = spec.schedule.expect("was given");
        assert_eq!(
            (schedule.cron.to_string(), schedule.time_zone.as_str()),
            ("0 3 * * mon-fri".to_owned(), "Europe/Berlin")
        );
        assert_eq!((schedule.overlap, schedule.catch_up), (Overlap::Allow, CatchUp::None));
        for (cron, said) in
            [("0 0 31 2 *", "is never due"), ("61 * * * *", "is not a valid minute")]
        {
            let words = line.split_whitespace().chain([cron, "--", "x"]);
            let error = crate::args::Cli::try_parse_from(words).expect_err(cron);
            assert!(error.to_string().contains(said), "{error}");
        }
    }

    #[test]
    fn a_new_job_with_an_empty_schedule_is_refused_and_does_not_run_at_once() {
        for empty in ["", " "] {
            let line = "swarm service create --mode replicated-job --runtime process --schedule";
            let words = line.split_whitespace().chain([empty, "--", "x"]);
            let failure = spec_of(words).expect_err("the schedule is empty");
            assert_eq!(failure.exit, crate::exit::Exit::Usage);
            assert!(failure.to_string().contains("--schedule is empty"), "{failure}");
        }
    }

    #[test]
    fn options_that_do_not_apply_to_jobs_are_refused_with_a_reason() {
        for (options, said) in [
            ("--max-concurrent 2", "requires --mode replicated-job, not replicated"),
            ("--mode global-job --max-concurrent 2", "not global-job"),
            ("--mode global-job --replicas 2", "--replicas cannot be used with --mode global-job"),
            ("--job-deadline 1s", "--job-deadline applies only to jobs"),
            ("--mode global --keep-runs 2", "--keep-runs applies only to jobs"),
            ("--mode replicated-job --restart-condition any", "never started again"),
            ("--mode replicated-job --update-parallelism 2", "its tasks are not replaced"),
            ("--mode global-job --rollback-delay 2s", "its tasks are not replaced"),
            ("--schedule @daily", "--schedule applies only to jobs"),
            ("--mode global-job --timezone UTC", "--timezone requires --schedule"),
            ("--mode global-job --catch-up all", "--catch-up requires --schedule"),
        ] {
            let failure = spec(&format!("{options} --runtime process -- x")).expect_err(options);
            assert_eq!(failure.exit, crate::exit::Exit::Usage);
            assert!(failure.to_string().contains(said), "{options}: {failure}");
        }
        let none = spec("--mode replicated-job --replicas 0 --runtime process -- x");
        let error = none.expect("parses").validate().expect_err("a job needs a task");
        assert!(error.to_string().contains("must be from 1 to"), "{error}");
    }

    #[test]
    fn wrong_values_are_refused_by_the_parser() {
        for options in [
            "--runtime process",
            "--runtime vm -- x",
            "--runtime process --replicas -1 -- x",
            "--runtime process --constraint color=red -- x",
            "--runtime process --limit-memory lots -- x",
            "--runtime process --stop-signal SIGNOPE -- x",
            "--runtime process --name -x- -- x",
            "--runtime process --hostname xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx -- x",
            "--runtime process --priority 101 -- x",
            "--runtime process --placement-pref affinity=service:db:0 -- x",
            "--runtime process --placement-pref affinity=service:db:101 -- x",
            "--runtime process --placement-pref packed -- x",
            "--runtime process --constraint node.labels.cores>many -- x",
            "--runtime process --generic-resource licence=0 -- x",
            "--runtime process --generic-resource licence -- x",
            "--runtime process --update-failure-action explode -- x",
            "--runtime process --rollback-failure-action rollback -- x",
            "--runtime process --update-max-failure-ratio 1.5 -- x",
            "--runtime process --update-order sideways -- x",
            "--runtime process --update-parallelism -1 -- x",
            "--runtime process --update-monitor soon -- x",
            "--runtime process --min-available 101% -- x",
            "--runtime process --min-available half -- x",
            "--runtime process --min-available -1 -- x",
            "--runtime process --autoscale max=few -- x",
            "--runtime process --autoscale memory=70% -- x",
            "--runtime process --health-cmd a --health-http :80 -- x",
            "--runtime process --health-http :80 --health-tcp 80 -- x",
            "--runtime process --ready-cmd a --ready-tcp 80 -- x",
            "--runtime process --health-tcp 0 -- x",
            "--runtime process --health-http healthz:80 -- x",
            "--runtime process --health-http /healthz -- x",
            "--runtime process --health-tcp 80 --health-retries 0 -- x",
            "--runtime process --publish http -- x",
            "--runtime process --mode job -- x",
            "--runtime process --mode global-job --schedule @never -- x",
            "--runtime process --mode global-job --schedule @daily --overlap both -- x",
            "--runtime process --mode global-job --schedule @daily --catch-up some -- x",
            "--runtime process --mode replicated-job --max-concurrent many -- x",
            "--runtime process --mode replicated-job --job-deadline soon -- x",
        ] {
            let line = format!("swarm service create {options}");
            let error = crate::args::Cli::try_parse_from(line.split_whitespace());
            assert_eq!(error.expect_err(options).exit_code(), 2, "{options}");
        }
    }
}

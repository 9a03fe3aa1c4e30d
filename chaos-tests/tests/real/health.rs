//! Health probes with real daemons. Healthy tasks run, unhealthy ones are restarted, and no probe outlives its
//! timeout, its task or its daemon.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::invariants::{programs, removed_services_are_gone};
use swarm_chaos::real::{Cluster, Swarm, processes, spec, wait_until};
use swarm_model::id::TaskId;
use swarm_model::probe::{Check, HealthState, Probe};
use swarm_model::service::ServiceSpec;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{FailureAction, Order, UpdatePolicy};
use swarm_native::types::{TaskEntry, Written};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{SOON, create, runs, sees, turns_back};

/// Number of tests that count sleeping processes.
const TESTS: u32 = 2;

/// A probe with short intervals, which makes the tests faster.
fn often(check: Check) -> Probe {
    let probe = Probe::new(check);
    Probe { interval_ms: 300, timeout_ms: 300, retries: 3, start_interval_ms: 100, ..probe }
}

fn shell(text: &str) -> Check {
    Check::Command(["/bin/sh", "-c", text].map(str::to_owned).to_vec())
}

/// A service with one program that keeps running, and a health probe.
fn probed(probe: Probe) -> Result<ServiceSpec> {
    let mut spec = spec::service("web", 1, &spec::STAYS)?;
    spec.task_template.health = Some(probe);
    Ok(spec)
}

fn says(entry: &TaskEntry, word: &str) -> bool {
    entry.task.status.health.as_ref().is_some_and(|health| health.message.contains(word))
}

/// An HTTP server that reports success while a given file exists.
const SERVER: &str = r#"use IO::Socket::INET; $SIG{PIPE} = "IGNORE"; my ($at, $well) = @ARGV;
    my $l = IO::Socket::INET->new(LocalAddr => $at, Listen => 9, ReuseAddr => 1) or die $!;
    while (my $c = $l->accept) { sysread $c, my $asked, 4096; my $how = -e $well ? "204 No Content" :
        "503 Service Unavailable"; syswrite $c, "HTTP/1.1 $how\r\n\r\n"; close $c }"#;
/// Number of tests that use [`SERVER`].
const SERVERS: u32 = 4;

/// A port of 127.0.0.1 for one test. `test` is the test's number, and must be less than [`SERVERS`]. The port is
/// below the kernel's ephemeral port range.
fn own_port(test: u32) -> Result<u16> {
    ensure!(test < SERVERS, "the test number is too high: increase SERVERS");
    Ok(u16::try_from(10_000 + std::process::id() % 5000 * SERVERS + test)?)
}

/// Returns a service that runs [`SERVER`] on `port` with the probe `check`. Also returns the path of the file that
/// the server checks for.
fn server(cluster: &Cluster, port: u16, check: Check) -> Result<(ServiceSpec, PathBuf)> {
    let (at, well) = (format!("127.0.0.1:{port}"), cluster.scratch().join("well"));
    let command = ["/usr/bin/perl", "-e", SERVER, &at, &well.display().to_string()];
    let mut spec = spec::service("web", 1, &command)?;
    spec.task_template.health = Some(often(check));
    Ok((spec, well))
}

#[test(needs(PERL))]
async fn a_task_counts_as_running_once_healthy_and_is_replaced_when_unhealthy() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let port = own_port(0)?;
    let check = Check::Http { path: "/healthz".to_owned(), port };
    let (mut spec, well) = server(&cluster, port, check)?;
    // The start period is long enough for the test to see the task before it is healthy.
    spec.task_template.health.as_mut().context("the task has no health probe")?.start_period_ms =
        60_000;
    create(&cluster, &spec).await?;
    let waits = sees(&cluster, "the task waits for its first successful probe", |it| {
        says(it, "503 Service")
    })
    .await?;
    ensure!(waits.task.status.state == ObservedState::Starting, "{:?}", waits.task.status);
    fs::write(&well, "")?;
    let first = sees(&cluster, "the task runs", runs).await?.task;
    let health = first.status.health.as_ref().context("the task has no health status")?;
    ensure!((health.status, health.ready) == (HealthState::Healthy, true), "{health:?}");
    fs::remove_file(&well)?;
    let unhealthy = |it: &TaskEntry| it.task.status.error.starts_with("unhealthy: GET /heal");
    let failed = sees(&cluster, "the task is unhealthy", unhealthy).await?.task;
    ensure!(failed.status.state == ObservedState::Failed, "{:?}", failed.status);
    fs::write(&well, "")?;
    sees(&cluster, "another task runs", |it| it.task.id != first.id && runs(it)).await?;
    ensure!(programs(&cluster, "web")?.len() == 1, "the unhealthy task still runs");
    Ok(())
}

#[test]
async fn a_probe_ignores_ports_of_other_programs() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let other = TcpListener::bind("127.0.0.1:0").await?;
    let port = other.local_addr()?.port();
    create(&cluster, &probed(often(Check::Tcp { port }))?).await?;
    let silent = format!("unhealthy: the task does not listen on port {port} (3 times in a row)");
    sees(&cluster, "the task is unhealthy", |it| it.task.status.error == silent).await?;
    Ok(())
}

/// Runs [`SERVER`] on `port` with the probe `check`. Then updates it, start-first, to a version that never
/// listens, and waits for a rollback whose reason contains `word`. Returns the running task before and after.
async fn update_to_deaf_version(port: u16, check: Check, word: &str) -> Result<(TaskId, TaskId)> {
    let cluster = Cluster::start(1, 0).await?;
    let (mut spec, well) = server(&cluster, port, check)?;
    spec.update = UpdatePolicy {
        monitor_ms: 500,
        order: Some(Order::StartFirst),
        failure_action: Some(FailureAction::Rollback),
        ..UpdatePolicy::default()
    };
    spec.rollback = UpdatePolicy { failure_action: None, ..spec.update };
    fs::write(&well, "")?;
    create(&cluster, &spec).await?;
    let first = sees(&cluster, "the task runs", runs).await?.task.id;
    let mut deaf = spec.clone();
    let stays = spec::service("web", 1, &spec::STAYS)?;
    deaf.task_template.runtime = stays.task_template.runtime;
    turns_back(&cluster, &spec, &deaf, word).await?;
    let last = sees(&cluster, "the task runs", runs).await?.task.id;
    TcpStream::connect(("127.0.0.1", port)).await.context("the old version does not listen")?;
    Ok((first, last))
}

#[test(needs(PERL))]
async fn a_version_that_never_listens_is_rolled_back_although_the_old_one_has_the_port()
-> Result<()> {
    let port = own_port(1)?;
    let check = Check::Http { path: "/".to_owned(), port };
    let silent = format!("the task does not listen on port {port}");
    let (first, last) = update_to_deaf_version(port, check, &silent).await?;
    ensure!(last == first, "the old task was stopped");
    Ok(())
}

#[test(needs(PERL))]
async fn a_version_is_rolled_back_if_only_the_old_task_answers_its_health_command() -> Result<()> {
    let port = own_port(3)?;
    let connect = format!(": </dev/tcp/127.0.0.1/{port}");
    let command = ["/bin/bash", "-c", &connect];
    let check = Check::Command(command.map(str::to_owned).to_vec());
    // The reason is left open: on a busy machine, the command may time out instead of exiting.
    let (first, last) = update_to_deaf_version(port, check, "unhealthy: ").await?;
    // The command succeeds while the old task runs, so the new task fails only after the old one has stopped.
    ensure!(last != first, "the old task never answered the new task's probe");
    Ok(())
}

#[test(needs(PERL))]
async fn health_and_readiness_have_separate_probes() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let ready = cluster.scratch().join("ready");
    let port = own_port(2)?;
    let (mut spec, _never) = server(&cluster, port, Check::Tcp { port })?;
    spec.task_template.ready = Some(often(shell(&format!("test -e {}", ready.display()))));
    spec.task_template.drain_delay_ms = 1500;
    create(&cluster, &spec).await?;
    let waits =
        sees(&cluster, "the task runs and is not ready", |it| runs(it) && says(it, "exit code"));
    let waits = waits.await?.task;
    ensure!(!waits.status.is_ready(), "{:?}", waits.status);
    fs::write(&ready, "")?;
    let is_ready = |it: &TaskEntry| it.task.status.is_ready();
    let task = sees(&cluster, "the task is ready", is_ready).await?.task;
    ensure!(task.id == waits.id, "the task was restarted");
    // When a task is stopped, it first becomes not ready and only then gets the signal.
    cluster
        .client(0)
        .post::<Written>("/v1/services/web/update", &{
            let mut none = spec.clone();
            none.mode = swarm_model::service::ServiceMode::Replicated { replicas: 0 };
            none
        })
        .await?;
    let mut drained = false;
    wait_until("the task has ended", SOON, async || {
        let runs = programs(&cluster, "web").ok()?;
        let target = format!("/v1/tasks/{}", task.id);
        if let Ok(entry) = cluster.client(0).get::<TaskEntry>(&target).await {
            drained |= !runs.is_empty() && says(&entry, "draining");
        }
        runs.is_empty().then_some(())
    })
    .await?;
    ensure!(drained, "the task was stopped without being drained");
    Ok(())
}

/// The number of processes on this machine that run `sleep` with the argument `seconds`.
fn sleepers(seconds: &str) -> Result<usize> {
    let expect = format!("sleep\0{seconds}\0");
    let lines = fs::read_dir("/proc")?.flatten().map(|entry| entry.path().join("cmdline"));
    let lines = lines.map(|path| fs::read(path).unwrap_or_default());
    Ok(lines.filter(|line| line.ends_with(expect.as_bytes())).count())
}

async fn until_sleepers(seconds: &str, what: &str, like: impl Fn(usize) -> bool) -> Result<()> {
    let like = async || sleepers(seconds).ok().filter(|count| like(*count)).map(drop);
    wait_until(what, SOON, like).await
}

/// A probe that succeeds until the file exists, and then hangs together with its child processes.
fn hangs_when(file: &Path, seconds: &str) -> Check {
    let file = file.display();
    shell(&format!(
        "test -e {file} || exit 0; (setsid sleep {seconds} & sleep {seconds}) & \
         trap '' TERM; sleep {seconds}"
    ))
}

/// A sleep duration that no other process on this machine uses. Each test has its own number.
fn own_seconds(test: u32) -> String {
    assert!(test < TESTS, "the test number is too high: increase TESTS");
    format!("{}", 4_000_000_000 - TESTS * std::process::id() - test)
}

#[test]
async fn a_hanging_probe_leaves_no_processes_after_any_kill() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (file, seconds) = (cluster.scratch().join("hang"), own_seconds(0));
    let hanging = hangs_when(&file, &seconds);
    let slow = Probe { interval_ms: 1000, timeout_ms: 700, retries: 1000, ..Probe::new(hanging) };
    create(&cluster, &probed(slow)?).await?;
    let first = sees(&cluster, "the task runs", runs).await?.task;
    let before = programs(&cluster, "web")?;
    fs::write(&file, "")?;
    for _ in 0..3 {
        until_sleepers(&seconds, "the probe hangs", |count| count == 3).await?;
        until_sleepers(&seconds, "the probe was killed", |count| count == 0).await?;
    }
    // The daemon is killed during a probe.
    until_sleepers(&seconds, "the probe hangs", |count| count == 3).await?;
    cluster.node(0).kill()?;
    until_sleepers(&seconds, "the probe ended with its daemon", |count| count == 0).await?;
    ensure!(programs(&cluster, "web")? == before, "the task changed when its daemon was killed");
    fs::remove_file(&file)?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    let adopted = |it: &TaskEntry| runs(it) && it.task.status.message == "adopted";
    let adopted = sees(&cluster, "the task was adopted and is probed again", adopted).await?.task;
    ensure!(adopted.id == first.id, "the task was restarted");
    ensure!(programs(&cluster, "web")? == before, "the task was restarted");
    // The task is stopped during a probe.
    fs::write(&file, "")?;
    until_sleepers(&seconds, "the probe hangs", |count| count == 3).await?;
    cluster.client(0).delete("/v1/services/web").await?;
    removed_services_are_gone(&cluster, "web").await?;
    until_sleepers(&seconds, "the probe ended with its task", |count| count == 0).await
}

#[test]
async fn an_unhealthy_task_is_stopped_with_all_its_processes() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (file, seconds) = (cluster.scratch().join("ill"), own_seconds(1));
    let script = format!("trap '' TERM; setsid sleep {seconds} & while :; do sleep 1; done");
    let mut spec = probed(often(shell(&format!("test ! -e {}", file.display()))))?;
    let program = spec::service("web", 1, &["/bin/sh", "-c", &script])?;
    spec.task_template.runtime = program.task_template.runtime;
    spec.task_template.stop_grace_ms = 300;
    spec.task_template.restart_policy.delay_ms = Some(60_000);
    create(&cluster, &spec).await?;
    sees(&cluster, "the task runs", runs).await?;
    until_sleepers(&seconds, "the task has started its own process", |count| count == 1).await?;
    fs::write(&file, "")?;
    let failed =
        |it: &TaskEntry| it.task.status.error == "unhealthy: exit code 1 (3 times in a row)";
    sees(&cluster, "the task is unhealthy", failed).await?;
    until_sleepers(&seconds, "all processes of the task have ended", |count| count == 0).await
}

#[test]
async fn a_version_that_never_becomes_healthy_is_rolled_back_while_the_old_one_runs() -> Result<()>
{
    let cluster = Cluster::start(1, 0).await?;
    let mut spec = probed(often(shell("exit 0")))?;
    spec.update = UpdatePolicy {
        monitor_ms: 500,
        failure_action: Some(FailureAction::Rollback),
        start_timeout_ms: 3000,
        ..UpdatePolicy::default()
    };
    spec.rollback = UpdatePolicy { failure_action: None, ..spec.update };
    create(&cluster, &spec).await?;
    let first: TaskId = sees(&cluster, "the task runs", runs).await?.task.id;
    // There are two cases. In the first case, the probe marks the task as unhealthy before the start timeout. In
    // the second case, the probe has a long start period, so the task only fails when the start timeout expires.
    let forgiving = Probe { start_period_ms: 3_600_000, ..often(shell("exit 7")) };
    for (probe, word) in
        [(often(shell("exit 7")), "unhealthy: exit code 7"), (forgiving, "not running in time")]
    {
        let mut bad = spec.clone();
        bad.task_template.health = Some(probe);
        turns_back(&cluster, &spec, &bad, word).await?;
        let now = sees(&cluster, "the task runs", runs).await?.task;
        ensure!(now.id == first, "the old task was stopped");
    }
    Ok(())
}

#[test]
async fn contradictory_probes_are_refused_by_command_line_and_api() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = &cluster.nodes()[0].dir;
    for (options, word) in [
        ("--health-cmd true --health-tcp 80", "cannot be used with"),
        ("--health-http /healthz", "PATH:PORT"),
        ("--health-tcp 0", "is not a port"),
        ("--health-retries 3", "give --health-cmd"),
        ("--health-tcp 80 --health-timeout 20s", "longer than the interval"),
    ] {
        let line = format!("service create {options} --runtime process -- /bin/true");
        let words: Vec<_> = line.split_whitespace().collect();
        let output = Swarm::at(dir, &words).run().await?;
        crate::support::fails(&output, 2, word)?;
    }
    let wrong = probed(Probe { timeout_ms: 301, ..often(Check::Tcp { port: 80 }) })?;
    let refused = cluster.client(0).post::<Written>("/v1/services/create", &wrong).await;
    crate::support::refused(refused, "invalid", "TaskTemplate.HealthCheck.TimeoutMs")?;
    ensure!(processes::of_node(dir)?.len() == 1, "a refused service has a process");
    Ok(())
}

#[test]
async fn a_user_sees_why_a_task_does_not_run_yet() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = &cluster.nodes()[0].dir;
    let create = "service create --name web --health-tcp 1 --timeout 2s --runtime process -- \
                  /bin/sleep 86400";
    let words: Vec<_> = create.split_whitespace().collect();
    let output = Swarm::at(dir, &words).run().await?;
    crate::support::fails(&output, 124, "web.1: not healthy yet on ")?;
    let said = |line: &'static str| async move {
        let words: Vec<_> = line.split(' ').collect();
        Swarm::at(dir, &words).run().await?.ok()
    };
    let ps = said("service ps web").await?;
    ensure!(ps.contains("Starting") && ps.contains("the task does not listen on port 1"), "{ps}");
    let explained = said("service explain web").await?;
    ensure!(explained.contains("UNREADY TASK"), "{explained}");
    let tasks: Vec<TaskEntry> = cluster.client(0).get("/v1/tasks").await?;
    let health = tasks[0].task.status.health.as_ref().context("the task has no health status")?;
    ensure!((health.status, health.ready) == (HealthState::Starting, false), "{health:?}");
    // `exec` works before the task is healthy.
    ensure!(
        said("exec web.1 echo here").await? == "here\n",
        "exec does not work before the task is healthy"
    );
    // Without the probe, the task counts as running.
    let update = said("service update --no-healthcheck web").await?;
    ensure!(update.contains("web"), "{update}");
    sees(&cluster, "the task runs", runs).await?;
    Ok(())
}

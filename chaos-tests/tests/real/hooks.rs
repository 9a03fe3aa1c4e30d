//! Tests of hooks and sidecars with real daemons. A pre hook runs before a task's program, and a post hook runs
//! after it. Some tests kill the daemon while a hook or sidecar runs. A failed pre hook causes a rollback, and
//! sidecars live as long as their task.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::invariants::{no_orphans, programs, removed_services_are_gone, sidecars};
use swarm_chaos::real::{Cluster, Output, Swarm, processes, spec, wait_until};
use swarm_model::companion::CompanionSpec;
use swarm_model::lifecycle::PRE_RUNS;
use swarm_model::service::ServiceSpec;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{FailureAction, UpdatePolicy};
use swarm_native::types::TaskEntry;

use crate::support::{SOON, create, fails, runs, sees, turns_back};

fn shell(script: &str) -> Option<Vec<String>> {
    let command = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
    Some(command)
}

/// A service with one program that keeps running, and hooks.
fn hooked(pre: Option<Vec<String>>, post: Option<Vec<String>>) -> Result<ServiceSpec> {
    let mut spec = spec::service("web", 1, &spec::STAYS)?;
    let process = spec.task_template.runtime.program_mut();
    process.pre = pre.map(|it| CompanionSpec::pre(it, 60_000).into());
    process.post = post.map(|it| CompanionSpec::post(it, 60_000).into());
    Ok(spec)
}

fn waits(entry: &TaskEntry) -> bool {
    let status = &entry.task.status;
    (status.state, status.message.as_str()) == (ObservedState::Starting, PRE_RUNS)
}

async fn swarm(cluster: &Cluster, words: &[&str]) -> Result<Output> {
    Swarm::at(&cluster.nodes()[0].dir, words).run().await
}

#[test]
async fn a_version_whose_hook_fails_is_rolled_back_while_the_old_one_runs() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let mut spec = hooked(shell("true"), None)?;
    spec.update = UpdatePolicy {
        monitor_ms: 500,
        failure_action: Some(FailureAction::Rollback),
        ..UpdatePolicy::default()
    };
    spec.rollback = UpdatePolicy { failure_action: None, ..spec.update };
    create(&cluster, &spec).await?;
    let first = sees(&cluster, "the task runs", runs).await?.task.id;
    let mut bad = hooked(shell("sleep 0.2; exit 9"), None)?;
    (bad.update, bad.rollback) = (spec.update, spec.rollback);
    turns_back(&cluster, &spec, &bad, "exit 9\" failed: exit code 9").await?;
    ensure!(
        sees(&cluster, "the task runs", runs).await?.task.id == first,
        "the old task was stopped"
    );
    ensure!(programs(&cluster, "web")?.len() == 1, "the service has more than one program");
    Ok(())
}

/// A hook that creates a file when it starts, and exits once a second file exists. Returns the hook and both
/// paths.
fn gate(cluster: &Cluster) -> (Option<Vec<String>>, PathBuf, PathBuf) {
    let [begun, go] = ["begun", "go"].map(|name| cluster.scratch().join(name));
    let script = format!(
        "echo x >> {}; while ! [ -e {} ]; do sleep 0.05; done",
        begun.display(),
        go.display()
    );
    (shell(&script), begun, go)
}

#[test]
async fn a_start_is_completed_although_the_daemon_is_killed_during_a_hook() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (pre, begun, go) = gate(&cluster);
    create(&cluster, &hooked(pre, None)?).await?;
    let first = sees(&cluster, "the pre hook runs", waits).await?.task.id;
    // Wait for the hook itself, not for the task's status. The status is written before the hook starts, so a
    // daemon that is killed between the two steps would start the hook only after its restart.
    wait_until("the pre hook has begun", SOON, async || begun.exists().then_some(())).await?;
    for _ in 0..2 {
        cluster.node(0).kill()?;
        cluster.node(0).restart()?;
        cluster.node(0).serving().await?;
    }
    let same = |it: &TaskEntry| waits(it) && it.task.id == first;
    sees(&cluster, "the pre hook still runs", same).await?;
    // The hook exits and the program starts while the daemon is down.
    cluster.node(0).kill()?;
    fs::write(&go, "")?;
    let started =
        async || programs(&cluster, "web").ok().filter(|all| all.len() == 1 && is_own(all));
    let before = wait_until("the program runs without a daemon", SOON, started).await?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    let same = |it: &TaskEntry| runs(it) && it.task.id == first;
    sees(&cluster, "the task runs", same).await?;
    ensure!(programs(&cluster, "web")? == before, "the program was started again");
    ensure!(fs::read_to_string(&begun)? == "x\n", "the hook ran again");
    cluster.client(0).delete("/v1/services/web").await?;
    removed_services_are_gone(&cluster, "web").await
}

/// Whether the running program is the service's main program rather than a hook.
fn is_own(all: &[swarm_chaos::invariants::Program]) -> bool {
    let command = |pid: i32| fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    all.iter().all(|program| command(program.pid).starts_with(b"/bin/sleep\086400"))
}

#[test]
async fn removing_a_service_stops_its_pre_hook_and_runs_its_post_hook() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (pre, _, go) = gate(&cluster);
    let over = cluster.scratch().join("over");
    let post = shell(&format!("echo $SWARM_EXIT_SIGNAL > {}", over.display()));
    let spec = hooked(pre, post)?;
    create(&cluster, &spec).await?;
    sees(&cluster, "the pre hook runs", waits).await?;
    cluster.client(0).delete("/v1/services/web").await?;
    removed_services_are_gone(&cluster, "web").await?;
    ensure!(!over.exists(), "the post hook ran, but no program had run before");
    fs::write(&go, "")?;
    create(&cluster, &spec).await?;
    sees(&cluster, "the task runs", runs).await?;
    cluster.client(0).delete("/v1/services/web").await?;
    // The post hook runs after the program has exited and all its processes are gone.
    let told = async || fs::read_to_string(&over).ok().filter(|text| text == "15\n").map(drop);
    wait_until("the post hook knows how the program ended", SOON, told).await?;
    removed_services_are_gone(&cluster, "web").await
}

#[test]
async fn a_user_sees_hooks_that_run_or_are_invalid() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let create = async |name: &str, options: &[&str]| {
        let words = ["service", "create", "--name", name, "--timeout", "5s"];
        let program = ["--runtime", "process", "--", "/bin/sleep", "86400"];
        swarm(&cluster, &[&words, options, &program].concat()).await
    };
    let slow = create("slow", &["--pre", "sleep 1000"]).await?;
    fails(&slow, 124, "slow.1: its pre hook runs on ")?;
    let shown = swarm(&cluster, &["service", "ps", "slow"]).await?.ok()?;
    ensure!(shown.contains("Starting") && shown.contains("(its pre hook runs)"), "{shown}");
    let inside = swarm(&cluster, &["exec", "slow.1", "true"]).await?;
    fails(&inside, 1, "does not run yet: its pre hook is running")?;
    let missing = create("missing", &["--post", "/no/such/hook --now"]).await?;
    fails(&missing, 1, "every suitable node has rejected it: ")?;
    ensure!(missing.stderr.contains("program /no/such/hook not found"), "{}", missing.stderr);
    let once = ["--pre", "exit 3", "--restart-condition", "none"];
    let failed = create("failing", &once).await?;
    fails(&failed, 1, "pre hook \"/bin/sh -c exit 3\" failed: exit code 3")?;
    Ok(())
}

#[test]
async fn a_task_of_a_job_is_complete_after_its_hooks_even_if_the_post_hook_fails() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let create = "service create --name job --mode replicated-job --pre true --post false \
                  --sidecar=s=/bin/cat --runtime process -- /bin/true";
    let words: Vec<_> = create.split_whitespace().collect();
    swarm(&cluster, &words).await?.ok()?;
    let shown = swarm(&cluster, &["service", "ps", "job", "--no-trunc"]).await?.ok()?;
    let line = shown.lines().nth(1).context("the job has no task")?;
    ensure!(line.contains("Complete"), "{shown}");
    ensure!(line.contains("its post hook failed: exit code 1"), "{shown}");
    Ok(())
}

#[test]
async fn sidecars_run_without_the_daemon_and_end_with_the_task() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let words = [
        "service",
        "create",
        "--name",
        "web",
        "--sidecar",
        "tail=/bin/sleep 90000",
        "--sidecar",
        "proxy=/bin/sleep 90001",
        "--runtime",
        "process",
        "--",
        "/bin/sleep",
        "86400",
    ];
    swarm(&cluster, &words).await?.ok()?;
    let own = programs(&cluster, "web")?;
    let before = sidecars(&cluster, "web")?;
    ensure!((own.len(), before.len()) == (1, 2), "{own:?} {before:?}");
    let top = swarm(&cluster, &["top", "web"]).await?.ok()?;
    ensure!(top.contains("sleep 90000") && top.contains("sleep 86400"), "{top}");
    // A sidecar exits while the daemon is down, and is restarted anyway.
    cluster.node(0).kill()?;
    processes::signal(before[0].pid, rustix::process::Signal::KILL)?;
    let again = async || {
        let now = sidecars(&cluster, "web").ok()?;
        (now.len() == 2 && now != before).then_some(now)
    };
    let after = wait_until("the sidecar runs again", SOON, again).await?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    cluster.converged(0, "web", SOON).await?;
    no_orphans(&cluster, 0, "web", SOON).await?;
    ensure!(programs(&cluster, "web")? == own, "the program was affected");
    ensure!(sidecars(&cluster, "web")? == after, "the sidecars were affected");
    let update = ["service", "update", "--sidecar-rm", "proxy", "--update-monitor", "100ms", "web"];
    swarm(&cluster, &update).await?.ok()?;
    let one = async || sidecars(&cluster, "web").ok().filter(|all| all.len() == 1).map(drop);
    wait_until("only one sidecar is left", SOON, one).await?;
    cluster.client(0).delete("/v1/services/web").await?;
    removed_services_are_gone(&cluster, "web").await
}

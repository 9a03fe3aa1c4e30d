//! Runs shell scripts that start their own cluster: the `console` blocks of the manual, and the scenarios in
//! `documents/`. A scenario checks more of a topic than its guide shows; `shown_session.rs` runs the guides.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Block, processes};
use tokio::process::Command;
use tokio::time::timeout;

use crate::pages::page;

/// Time for all commands of a script on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

/// The lines in the console blocks of a page.
fn commands(page: &str) -> String {
    let mut runs = false;
    let mut script = String::new();
    for line in page.lines() {
        match (line, runs) {
            ("```console", _) => runs = true,
            (line, true) if line.starts_with("```") => runs = false,
            (line, true) => script.extend([line, "\n"]),
            (_, false) => {}
        }
    }
    script
}

#[test]
async fn the_scenario_of_placement_passes() -> Result<()> {
    let expected = [
        r#"{"device/camera":1,"licence":2}"#,
        "insufficient licence, needs 1",
        "anti-affinity=node.labels.zone==south:20",
        "I see through /dev/zero",
        "too few devices of class camera, needs 1",
        "exit 2: a reservation of 0 is refused",
        "made room for vital.1, which has a higher priority",
        "; it was preempted by vital.1",
    ];
    scenario_says("placement", &expected).await
}

#[test]
async fn the_scenario_of_updates_passes() -> Result<()> {
    let expected = [
        "service web was rolled back: ",
        " of 3 tasks failed; slot ",
        "exit 1: the new version failed",
        "rollback_completed: ",
        "updating web is paused: ",
        "exit 1: it waits for you",
        "3/3 (paused)",
        "held back by --min-available 100%: 3 running, at least 3 required",
        "update of web: paused, ",
        "the canary runs: 1 of 3 tasks are updated; `swarm service promote web` updates",
        "update of web: canary, 1 of 3 tasks are up to date",
        "\ncanary\n",
        "exit 4: no canary waits",
        "rolled back to ",
        "+ TaskTemplate.Runtime.Process.Command: [",
        "exit 3: the history has no such version",
        "I am task 1 of member\n",
    ];
    scenario_says("updates", &expected).await
}

#[test]
async fn the_scenario_of_health_passes() -> Result<()> {
    let expected = [
        "not restarted: its restarts are used up (at most 2)",
        "not healthy yet on ",
        "exit 1: it never was healthy",
        "the task does not listen on port 1",
        "unhealthy: exit code 1 (3 times in a row)",
    ];
    scenario_says("health", &expected).await
}

#[test]
async fn the_scenario_of_hooks_passes() -> Result<()> {
    let expected = [
        "pre hook \"/bin/sh -c exit 3\" failed: exit code 3",
        "exit 1: the old version goes on",
        "preparing 1\n",
        "ended by signal 15\n",
        "[swarm] sidecar bad ended with exit code 7; it is started again in 200ms",
        "/bin/sleep 33000",
    ];
    scenario_says("hooks", &expected).await
}

#[test]
async fn the_page_on_log_shipping_shows_what_happens() -> Result<()> {
    page_says("operate/log-shipping", &["Connection refused", ":3101\"", "\"LostLines\": 0"]).await
}

#[test]
async fn the_scenario_of_secrets_passes() -> Result<()> {
    let expected = ["it has 9 bytes\n", "it has 8 bytes\n", "exit 4: a service uses it"];
    scenario_says("secrets", &expected).await
}

#[test]
async fn the_scenario_of_scaling_passes() -> Result<()> {
    let expected = [
        "scaling of worker: 3 tasks (1 to 3, at 50% of their CPU) since ",
        "% of their CPU, the target is 50%",
        "no more than 1 needed in 3 s",
        "exit 2: the bounds are still there",
    ];
    scenario_says("scaling", &expected).await
}

#[test]
async fn the_scenario_of_services_passes() -> Result<()> {
    let expected = [
        "I would listen at 8080\n",
        "*:8080->80/tcp",
        "1 node: port 8080/tcp in use",
        "exit 2: only tasks in networks have ports on all nodes",
        "80       many.2   ",
        "3 servers\n",
        "\nhello\n",
        "the dependency db does not exist",
        "One more task of front waits for service db: none of its tasks is running.",
        "never start: db → front → db",
        ": neither could start",
    ];
    scenario_says("services", &expected).await
}

#[test]
async fn the_scenario_of_tasks_passes() -> Result<()> {
    let expected = [
        "web 1 is red\n",
        "/usr\nblue\n",
        "BEES\n",
        "exit 3\n",
        "exit 127\n",
        "program no-such-program not found",
        ": Failed, exit code 3; its output",
        "exit 4\n",
        "so long\n",
        "web.1 runs /bin/sleep 10000\n",
        "public/css:\nmain.css\n",
        "red\nhello\n",
        "site/link was left out: it is a link to /etc/passwd",
        "etc/passwd: no such file",
    ];
    scenario_says("tasks", &expected).await
}

#[test]
async fn the_scenario_of_plans_passes() -> Result<()> {
    let expected = [
        "service web: 4 replaced, in 2 batches, 0 unchanged; update: completed",
        "To make exactly this change:\nswarm service update --if-revision ",
        "swarm service scale --if-revision ",
        "exit 4: the plan does not hold any more",
        "6/6",
        "insufficient licence, needs 1",
        "exit 1: not all of it fits",
        "node update --if-revision ",
        "4 of its tasks on the old node, 0 on the new one",
        "moving 2 tasks: see",
    ];
    scenario_says("plan", &expected).await
}

#[test]
async fn the_scenario_of_files_passes() -> Result<()> {
    let expected = [
        "config shop.conf created\nservice shop created\n",
        "config shop.conf unchanged\nservice shop unchanged\n",
        "typo.yaml, line 10: Services[shop].TaskTemplate.Runtime.Process: there is no field \"Comand\"; did \
         you mean Command?",
        "exit 2: a typo",
        "service shop updated\n  - Mode.Replicated.Replicas: 2\n  + Mode.Replicated.Replicas: 3\n",
        "To make exactly this change:\nswarm apply --if-revision ",
        "exit 4: not the planned file",
        "config shop.conf updated\nservice shop updated\n",
        "greeting = good evening",
        "service shop removed\nconfig shop.conf removed\n",
        "secret door created\nservice door created\n",
        "secret door unchanged\nservice door unchanged\n",
        "secret door updated\nservice door updated\n  - TaskTemplate.Runtime.Process.Secrets",
        "secret door updated\nservice door updated\n8 bytes\n",
        " mine   replicated   ",
    ];
    scenario_says("apply", &expected).await
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn the_scenario_of_compose_files_passes() -> Result<()> {
    let expected = [
        "service shop_web created",
        "hello from the shop\nswordfish",
        "config shop_page updated\n",
        "To make exactly this change:\nswarm stack deploy --if-revision ",
        "good evening from the shop",
        "typo.yaml, line 4: service web: there is no key comand: did you mean command?",
        "exit 2: a typo",
        "shop_default",
        "service shop_web removed",
        "shop_data",
    ];
    scenario_says("compose", &expected).await
}

#[test(needs(BUSYBOX))]
async fn the_page_on_networks_without_root_shows_what_happens() -> Result<()> {
    page_says("operate/rootless", &["hello from the shop\n"]).await
}

#[test]
async fn the_scenario_of_jobs_passes() -> Result<()> {
    let expected = [
        "20/20",
        "batch.run1.7",
        "part 3 of 3",
        "run 1 of broken failed, 0 of 2 succeeded",
        "its restarts are used up (at most 1)",
        "exit 1: no use",
        "(failed)",
        "its deadline has passed, and 1 of 1 tasks have not succeeded",
        "exit 1: too slow",
        "run 4 of batch is still active",
        "exit 4: one at a time",
        "4 stopped 0/5",
        "3 complete 20/20",
        "0/1 (next in ",
        "is never due: none of its months has such a day",
        "exit 2: no such day",
        "no time zone \"Europe/Berln\"; similar names: Europe/Berlin",
        ": no such zone",
    ];
    scenario_says("jobs", &expected).await
}

#[test(needs(CONTAINERS))]
async fn the_scenario_of_images_passes() -> Result<()> {
    let expected = [
        "REPOSITORY   TAG   IMAGE ID",
        "hello from app 1\n",
        "exit 4: it is needed",
        "Untagged: app:2\n",
        "Loaded image: team/app:1\n",
        "Total reclaimed space: ",
    ];
    scenario_says("images", &expected).await
}

#[test(needs(CONTAINERS, DOCKER))]
async fn the_scenario_of_builds_passes() -> Result<()> {
    let expected = [
        "HELLO FROM THE BUILD 1\n",
        "stdin:2: RUN cat /missing: exit code 1",
        "exit 1: a step has failed",
        "[3] cached",
        "| the token has 10 bytes",
        "HELLO FROM THE BUILD 3\n",
        "service shop_web unchanged",
    ];
    scenario_says("build", &expected).await
}

#[test(needs(CONTAINERS))]
async fn the_scenario_of_containers_passes() -> Result<()> {
    let expected = [
        "hello from port 80\nhello from port 80\n",
        "kept\n",
        "Read-only file system",
        "uid=1000",
        "\nlo\n",
    ];
    scenario_says("containers", &expected).await
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn the_scenario_of_networks_passes() -> Result<()> {
    scenario_says("networks", &["hello from the shop\n", "exit 4", "shop"]).await
}

#[test(needs(CONTAINERS))]
async fn the_scenario_of_volumes_passes() -> Result<()> {
    let expected = [
        " 999 ",
        "of the image\nstart\nstart\n",
        "volume data is on ",
        "db.1 cannot move, and only a deadline stops it",
        "exit 4: a task uses it",
        "exit 4: it is in use",
    ];
    scenario_says("volumes", &expected).await
}

#[test(needs(CURL))]
async fn the_page_on_the_api_shows_what_happens() -> Result<()> {
    page_says("reference/api", &[r#""Name":"motd""#, r#""Revision":"#, r#""Action":"create""#])
        .await
}

#[test(needs(SITE, NFT))]
async fn the_examples_with_real_images_work_with_stand_ins() -> Result<()> {
    let scratch = tempfile::Builder::new().prefix("swarm-").tempdir()?;
    let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/examples"));
    script.arg(swarm_chaos::real::swarm()?).env("TMPDIR", scratch.path());
    output_of(&mut script, scratch.path()).await?;
    Ok(())
}

/// Runs the commands of a page. Their output has to contain all of `expected`.
async fn page_says(name: &str, expected: &[&str]) -> Result<()> {
    let topic = name.rsplit('/').next().unwrap_or(name);
    script_says(topic, &commands(&page(&format!("docs/{name}.md"))?), expected).await
}

/// Runs a scenario of `documents/`. Its output has to contain all of `expected`.
async fn scenario_says(topic: &str, expected: &[&str]) -> Result<()> {
    let path = format!("{}/tests/real/documents/{topic}.sh", env!("CARGO_MANIFEST_DIR"));
    script_says(topic, &fs::read_to_string(&path).context(path)?, expected).await
}

async fn script_says(topic: &str, script: &str, expected: &[&str]) -> Result<()> {
    let said = run_script(topic, script).await?;
    let missing = expected.iter().find(|expected| !said.contains(**expected));
    ensure!(missing.is_none(), "the output lacks {missing:?}: {said}");
    Ok(())
}

/// Runs a script and returns its output. Its addresses and its directory `/tmp/TOPIC` are replaced with ones that no
/// other test uses.
async fn run_script(topic: &str, script: &str) -> Result<String> {
    let scratch = tempfile::Builder::new().prefix("swarm-").tempdir()?;
    let block = Block::take();
    let mut script = script.replace(&format!("/tmp/{topic}"), &scratch.path().to_string_lossy());
    for number in 0..3 {
        let own = block.ip(number)?.to_string();
        script = script.replace(&format!("127.0.0.{}", number + 1), &own);
    }
    let swarm = swarm_chaos::real::swarm()?;
    let folder = swarm.parent().context("the program is not in a folder")?;
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = Command::new("/bin/bash");
    shell.args(["-euo", "pipefail", "-c", &script]);
    shell.env("PATH", format!("{}:{path}", folder.display()));
    output_of(&mut shell, scratch.path()).await
}

/// Runs a script that must succeed, and returns its output. Kills any processes that the script leaves running in
/// `scratch`.
async fn output_of(script: &mut Command, scratch: &Path) -> Result<String> {
    let run = script.stdin(Stdio::null()).kill_on_drop(true).output();
    let ended = timeout(PATIENCE, run).await;
    let left = processes::kill_all(scratch);
    let output = ended.context("the script takes too long")??;
    left?;
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    ensure!(output.status.success(), "{}: {said}", output.status);
    Ok(said.into_owned())
}

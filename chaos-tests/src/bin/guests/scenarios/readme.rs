//! Follows docs/install.md from "Install" to "Remove a node" on three guests, as a user with `sudo`.
//!
//! The commands come from the file. Only the architecture, the token and the address are replaced.

use super::{all_nodes_are_ready, await_page};
use crate::command::{Output, Result, ensure};
use crate::guest::{Guest, PACKAGE};
use crate::lan::GATEWAY;
use crate::trial::Trial;
use crate::wait;

const PAGE: &str = include_str!("../../../../../docs/install.md");

/// Creates the two release files, under the names that `packaging/build` gives them.
const UNPACK: &str = r#"version=$(dpkg-deb --field download Version)
    dpkg-deb --fsys-tarfile download | tar -xO ./usr/bin/swarm >"swarm-${version%-*}-x86_64"
    mv download "swarm-node_${version}_amd64.deb""#;

pub(super) fn run(trial: &Trial<'_>) -> Result {
    let guests = [Guest::booted(trial, 1)?, Guest::booted(trial, 2)?, Guest::booted(trial, 3)?];
    for guest in &guests {
        enter(guest, &format!("curl -fsS -o download http://{GATEWAY}/{PACKAGE}; {UNPACK}"))?;
    }
    let [first, second, third] = &guests;

    let [package, program] = commands("Install")?;
    enter(first, &package.replace("arm64", "amd64"))?;
    enter(second, &package.replace("arm64", "amd64"))?;
    enter(third, &program.replace("arm64", "x86_64"))?;
    trial.check("nothing runs yet", first.attempt("pgrep -x swarm").and_then(Output::failed));

    let [init, join, list] = commands("Make a cluster of three machines")?;
    let shown = enter(first, init)?;
    let mut words = shown.text.split("To add a manager").skip(1).flat_map(str::split_whitespace);
    let token = words.find(|word| word.starts_with("SWMTKN-1-"));
    let token = token.ok_or_else(|| format!("expected a token from {shown}"))?;
    let join = join.replace("SWMTKN-1-...", token).replace("10.0.0.1", &first.address());
    let is_shown = shown.has(join.trim_start_matches("sudo "));
    trial.check("init shows the join command, and no warning", is_shown.and_then(no_warning));
    for guest in [second, third] {
        trial.check("join shows no warning", no_warning(enter(guest, &join)?));
        enter(guest, list)?.has(&format!("guest{}", guest.number))?;
    }
    trial.check("three managers are ready", three_managers(first));
    let enabled = guests.iter().try_for_each(|it| it.run("systemctl is-enabled swarm").map(drop));
    trial.check("each node has a unit", enabled);

    run_a_service(trial, &guests)?;

    let [leave] = commands("Remove a node")?;
    enter(third, leave)?;
    trial.check("the third node has left", all_nodes_are_ready(first, 2));
    enter(first, leave)?;
    enter(second, leave).err().ok_or("the last node left without --force")?;
    enter(second, &format!("{leave} --force"))?;
    trial.check("nothing stays behind", guests.iter().try_for_each(nothing_stays));
    Ok(())
}

/// The commands may run on any machine, so they take turns.
fn run_a_service(trial: &Trial<'_>, guests: &[Guest<'_>; 3]) -> Result {
    let [first, second, third] = guests;
    let serve = |page: &str| guests.iter().try_for_each(|it| await_page(trial, it, 8080, page));
    let [create, tasks, logs, update, scale, remove] = commands("Run a service")?;
    trial.check("create shows no warning", no_warning(enter(second, create)?));
    trial.check("port 8080 of each machine answers", serve("nginx:1.27"));
    trial.check("ps shows three tasks", counts(&enter(third, tasks)?, "nginx:1.27", 3));
    let logged = wait::until(|| counts(&enter(first, logs)?, "serving nginx:1.27", 3));
    trial.check("logs shows the output of all tasks", logged);
    enter(third, update)?;
    trial.check("the new image answers", serve("nginx:1.28"));
    enter(first, scale)?;
    trial.check("two tasks remain", second.await_output("swarm service ls", " 2/2 "));
    trial.check("a machine without a task answers, too", serve("nginx:1.28"));
    enter(second, remove)?;
    let is_closed = |guest: &Guest<'_>| {
        ensure!(trial.lan.fetch(guest.number, 8080).is_err(), "guest{} answers", guest.number);
        Ok(())
    };
    trial.check("the port is closed", wait::until(|| guests.iter().try_for_each(is_closed)));
    Ok(())
}

/// The lines of all code blocks in a section, without comments.
fn commands<const N: usize>(heading: &str) -> Result<[&'static str; N]> {
    let section = PAGE.split("\n## ").find(|it| it.lines().next() == Some(heading));
    let blocks = section.ok_or(format!("docs/install.md has no section {heading}"))?.split("```");
    let lines = blocks.skip(1).step_by(2).flat_map(|block| block.trim().lines());
    let lines: Vec<&str> =
        lines.map(|it| it.split_once(" #").map_or(it, |it| it.0).trim()).collect();
    lines.try_into().map_err(|all| format!("expected {N} commands in {heading}: {all:?}").into())
}

fn enter(guest: &Guest<'_>, command: &str) -> Result<Output> {
    guest.attempt_as_user(command)?.succeeded()
}

fn no_warning(output: Output) -> Result<Output> {
    output.lacks("warning")
}

fn counts(output: &Output, part: &str, times: usize) -> Result {
    ensure!(
        output.text.matches(part).count() >= times,
        "expected {times} × {part:?} from {output}"
    );
    Ok(())
}

fn three_managers(guest: &Guest<'_>) -> Result {
    all_nodes_are_ready(guest, 3)?;
    let states = "swarm node ls --format '{{.ManagerStatus}}' | sort | xargs";
    guest.await_output(states, "Leader Reachable Reachable").map(drop)
}

fn nothing_stays(guest: &Guest<'_>) -> Result {
    wait::until(|| {
        let programs = guest.run("ps -e -o comm")?.lacks("swarm")?.lacks("data-plane")?;
        programs.lacks("task-supervisor")?.lacks("httpd")?;
        guest.attempt("systemctl is-enabled swarm")?.failed()?;
        guest.run("ip link; cat /proc/mounts")?.lacks("swarm").map(drop)
    })
}

//! Shutdowns, reboots and power cuts of a manager and a worker whose tasks are in a network.

use super::{PAGE_OF_TASK, all_nodes_are_ready, await_page};
use crate::command::{Output, Result};
use crate::guest::Guest;
use crate::lan::{GATEWAY, PAGE};
use crate::trial::Trial;

/// The manager has the default data directory, and the worker has another one.
const WORKER_DIR: &str = "/srv/node";

pub(super) fn run(trial: &Trial<'_>) -> Result {
    let (mut manager, mut worker) = (Guest::installed(trial, 1)?, Guest::installed(trial, 2)?);
    manager.run("swarm init")?;
    let token = manager.run("swarm join-token -q worker")?.text;
    worker.run(&format!(
        "swarm --data-dir {WORKER_DIR} join --token {token} {}",
        manager.address()
    ))?;
    create_services(&manager)?;
    all_is_up(trial, "after the setup", &manager, &worker);

    let console = worker.shut_down()?;
    trial.lan.isolate(manager.number)?;
    trial.lan.isolate(worker.number)?;
    worker.boot("")?;
    trial.check("the worker stopped its tasks in order", was_orderly(&worker, console, WORKER_DIR));
    let alone = await_page(trial, &worker, 8080, PAGE_OF_TASK);
    trial.check("the worker serves its port without a leader", alone);
    trial.lan.plug(worker.number)?;
    all_is_up(trial, "after the worker's reboot", &manager, &worker);

    manager.cut_power();
    worker.cut_power();
    manager.power_on("")?;
    worker.boot("")?;
    manager.await_boot()?;
    all_is_up(trial, "after a power cut", &manager, &worker);

    let console = manager.shut_down()?;
    manager.boot("")?;
    let orderly = was_orderly(&manager, console, "/var/lib/swarm");
    trial.check("the manager stopped its tasks in order", orderly);
    all_is_up(trial, "after the manager's reboot", &manager, &worker);
    Ok(())
}

/// After SIGTERM, the task of `web` needs three seconds, the network and the disk.
fn create_services(manager: &Guest<'_>) -> Result {
    let farewell = format!("sleep 3; wget -qO /data/farewell http://{GATEWAY}/; exit");
    let web = format!("trap '{farewell}' TERM; httpd -f -h /www & wait");
    let create = "swarm service create --network shop --restart-max-attempts 1";
    manager.run("swarm network create shop")?;
    manager.run(&format!(
        "{create} --name web --mode global --publish 8080:80 -v /var/tmp:/data --stop-grace-period 60s \
         busybox sh -c \"{web}\""
    ))?;
    let pinned = "--name pinned --constraint node.role==manager --publish 8081:80 nginx:1.27";
    manager.run(&format!("{create} {pinned}")).map(drop)
}

fn all_is_up(trial: &Trial<'_>, when: &str, manager: &Guest<'_>, worker: &Guest<'_>) {
    let guests = [manager, worker];
    // The worker forwards port 8081 through the network to the manager.
    let ports = guests.iter().try_for_each(|guest| {
        await_page(trial, guest, 8080, PAGE_OF_TASK)?;
        await_page(trial, guest, 8081, "nginx:1.27")
    });
    trial.check(&format!("{when}, all published ports answer"), ports);
    let tasks = all_nodes_are_ready(manager, 2).and_then(|()| {
        let list = "swarm service ls --format '{{.Name}}={{.Replicas}}' | sort | xargs";
        manager.await_output(list, "pinned=1/1 web=2/2")?;
        manager.run("swarm service ps --no-trunc web pinned")?.lacks("used up")?.lacks("Failed")
    });
    trial.check(&format!("{when}, all tasks run, and none has failed"), tasks);
    let planes = guests.iter().try_for_each(|it| it.run("pgrep -cx data-plane")?.is("1").map(drop));
    trial.check(&format!("{when}, each node has one data plane"), planes);
}

/// Checks the previous shutdown, during which the guest's console showed `console`.
fn was_orderly(guest: &Guest<'_>, console: Output, data_dir: &str) -> Result {
    console.has("Power down")?.lacks("Waiting for process")?.lacks("Failed unmounting")?;
    let journal = guest.run("journalctl --boot -1 --unit 'swarm*'")?;
    journal.has("Stopped swarm")?.lacks("timed out")?.lacks("remains running")?;
    let log = guest.run(&format!("cat {data_dir}/daemon.log"))?;
    log.has("the machine is shutting down")?.has("all tasks have ended")?;
    guest.run("cat /var/tmp/farewell")?.is(PAGE).map(drop)
}

//! The list of scenarios, and the steps that several of them share. Each scenario starts with new guests.

mod docker;
mod enrolment;
mod firewalls;
mod limits;
mod mirrors;
mod power;
mod readme;
mod resolvers;
mod shares;

use crate::command::Result;
use crate::guest::Guest;
use crate::lan::{GATEWAY, PAGE};
use crate::trial::Trial;
use crate::wait;

/// A story on one or more guests. It returns an error if it cannot continue.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) run: fn(&Trial<'_>) -> Result,
}

pub(crate) static ALL: [Scenario; 11] = [
    Scenario { name: "readme", about: "the installation on three machines", run: readme::run },
    Scenario { name: "limits", about: "cgroup v2, seccomp and AppArmor", run: limits::run },
    Scenario { name: "power", about: "shutdowns, reboots and a power cut", run: power::run },
    Scenario { name: "docker", about: "a node beside Docker", run: docker::run },
    Scenario { name: "ufw", about: "two nodes behind ufw", run: firewalls::ufw },
    Scenario { name: "firewalld", about: "two nodes behind firewalld", run: firewalls::firewalld },
    Scenario {
        name: "network-manager",
        about: "a late DHCP lease",
        run: resolvers::network_manager,
    },
    Scenario { name: "resolved", about: "port 53 and search domains", run: resolvers::resolved },
    Scenario { name: "shares", about: "volumes on NFS and CIFS", run: shares::run },
    Scenario {
        name: "mirrors",
        about: "a mirrored volume with 512 MiB of memory",
        run: mirrors::run,
    },
    Scenario { name: "enrolment", about: "the first boot of a flashed box", run: enrolment::run },
];

/// The page that the image `busybox` serves.
const PAGE_OF_TASK: &str = "busybox:latest";

/// Waits until a client outside of the guests gets `page` from a port.
fn await_page(trial: &Trial<'_>, guest: &Guest<'_>, port: u16, page: &str) -> Result {
    wait::until(|| trial.lan.fetch(guest.number, port)?.is(page)).map(drop)
}

/// Tries one connection from a service's task to the router.
fn reaches_the_outside(manager: &Guest<'_>, service: &str) -> Result {
    let fetch = format!("swarm exec {service} timeout 10 wget -qO- http://{GATEWAY}/");
    manager.run(&fetch)?.is(PAGE).map(drop)
}

fn all_nodes_are_ready(manager: &Guest<'_>, count: usize) -> Result {
    let expected = vec!["Ready"; count].join("\n");
    wait::until(|| manager.run("swarm node ls --format '{{.Status}}'")?.is(&expected)).map(drop)
}

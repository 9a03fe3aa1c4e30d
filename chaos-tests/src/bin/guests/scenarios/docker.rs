//! A node beside Docker's engine, which makes the machine drop forwarded packets. Neither needs any action.

use super::{PAGE_OF_TASK, await_page, reaches_the_outside};
use crate::command::Result;
use crate::guest::Guest;
use crate::trial::Trial;
use crate::wait;

const CREATE: &str = "swarm service create --name web --publish 8080:80 busybox";
const INIT: &str = "swarm init --default-network isolated";

pub(super) fn run(trial: &Trial<'_>) -> Result {
    let mut guest = Guest::installed(trial, 1)?;
    guest.run(INIT)?;
    guest.run(CREATE)?;
    await_page(trial, &guest, 8080, PAGE_OF_TASK)?;

    guest.run("systemctl enable --now docker")?;
    guest.run("docker run -d --restart always --stop-timeout 1 -p 9090:80 nginx:1.27")?;
    trial.check("both work when Docker starts after the node", both_work(trial, &guest));
    guest.run("systemctl restart docker")?;
    trial.check("both work after a restart of Docker", both_work(trial, &guest));
    guest.reboot()?;
    trial.check("both work after a reboot", both_work(trial, &guest));

    guest.run("swarm leave --force")?;
    let removed = wait::until(|| guest.run("iptables -S")?.lacks("swarm"));
    trial.check("the node removes its rules when it leaves", removed);
    trial.check("init shows no warning", guest.run(INIT)?.lacks("warning"));
    trial.check("create shows no warning", guest.run(CREATE)?.lacks("warning"));
    trial.check("both work when the node starts after Docker", both_work(trial, &guest));
    Ok(())
}

fn both_work(trial: &Trial<'_>, guest: &Guest<'_>) -> Result {
    guest.await_output("iptables -S FORWARD", "-P FORWARD DROP")?;
    await_page(trial, guest, 9090, "nginx:1.27")?;
    await_page(trial, guest, 8080, PAGE_OF_TASK)?;
    wait::until(|| reaches_the_outside(guest, "web"))?;
    guest.attempt("swarm doctor")?.has("allows container traffic")?;
    guest.run("swarm status")?.lacks("Docker").map(drop)
}

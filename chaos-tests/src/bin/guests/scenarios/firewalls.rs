//! Two nodes behind ufw or firewalld. The administrator opens the cluster port, and then follows the advice.

use super::{PAGE_OF_TASK, await_page, reaches_the_outside};
use crate::command::{Output, Result, ensure};
use crate::guest::Guest;
use crate::trial::Trial;
use crate::wait;

struct Firewall {
    /// Starts the firewall for good, with SSH and the cluster port open.
    enable: &'static str,
    reload: &'static str,
    /// What the node has to say about the traffic of containers in networks.
    effect: &'static str,
    /// Whether the published ports of such containers are open without a rule.
    leaves_ports_open: bool,
    /// The start of the command that allows this traffic.
    allow_networks: &'static str,
    /// The start of the command that opens port 8090 of the host.
    allow_port: &'static str,
}

pub(super) fn ufw(trial: &Trial<'_>) -> Result {
    let firewall = Firewall {
        enable: "ufw allow 22/tcp; ufw allow 2377/udp; ufw --force enable; systemctl enable ufw",
        reload: "ufw reload",
        effect: "ufw drops packets",
        leaves_ports_open: false,
        allow_networks: "ufw route allow",
        allow_port: "ufw allow 8090/tcp",
    };
    firewall.run(trial)
}

pub(super) fn firewalld(trial: &Trial<'_>) -> Result {
    let firewall = Firewall {
        enable: "firewall-offline-cmd --add-port=2377/udp; systemctl enable --now firewalld; \
                 until firewall-cmd --state; do sleep 1; done",
        reload: "firewall-cmd --reload",
        effect: "firewalld refuses connections from containers",
        leaves_ports_open: true,
        allow_networks: "firewall-cmd --permanent --zone=trusted",
        allow_port: "firewall-cmd --permanent --add-port=8090/tcp",
    };
    firewall.run(trial)
}

/// Runs a command of the firewall. A slow firewalld misses the time limit of D-Bus, but completes its reload.
fn apply(guest: &Guest<'_>, command: &str) -> Result {
    let output = guest.attempt(command)?;
    if output.text.contains("Did not receive a reply") {
        return guest.await_output("firewall-cmd --state", "running").map(drop);
    }
    output.succeeded().map(drop)
}

impl Firewall {
    fn run(&self, trial: &Trial<'_>) -> Result {
        let (mut first, second) = (Guest::installed(trial, 1)?, Guest::installed(trial, 2)?);
        first.run(self.enable)?;
        second.run(self.enable)?;
        let init = first.run("swarm init --default-network isolated")?.has(self.effect)?;
        let token = first.run("swarm join-token -q worker")?.text;
        let join = second.run(&format!("swarm join --token {token} {}", first.address()))?;
        let join = join.has(self.effect)?;
        let remedy = init.remedy(self.allow_networks)?;
        let advises = |output: Output| output.has(self.effect)?.has(remedy);

        let create = "swarm service create --constraint node.role==manager --name";
        let web = first.run(&format!("{create} web --publish 8080:80 busybox"))?;
        trial.check("create repeats the advice of init", advises(web));
        trial.check("doctor repeats it", advises(first.attempt("swarm doctor")?));
        trial.check("status repeats it", advises(first.run("swarm status")?));
        let port = "--network host --publish mode=host,published=8090,target=80";
        let direct = first.run(&format!("{create} direct {port} nginx:1.27"))?;
        trial.check("the firewall has the effect that they name", self.blocks(trial, &first));

        apply(&first, remedy)?;
        apply(&second, join.remedy(self.allow_networks)?)?;
        apply(&first, direct.remedy(self.allow_port)?)?;
        trial.check("the advice works", self.is_open(trial, &first, &second));
        apply(&first, self.reload)?;
        trial.check("it outlasts a reload", self.is_open(trial, &first, &second));
        first.reboot()?;
        trial.check("it outlasts a reboot", self.is_open(trial, &first, &second));
        Ok(())
    }

    fn blocks(&self, trial: &Trial<'_>, guest: &Guest<'_>) -> Result {
        guest.await_output("swarm exec web wget -qO- http://127.0.0.1/", PAGE_OF_TASK)?;
        guest.await_output("curl -fsS localhost:8090", "nginx:1.27")?;
        if self.leaves_ports_open {
            await_page(trial, guest, 8080, PAGE_OF_TASK)?;
        } else {
            ensure!(trial.lan.fetch(guest.number, 8080).is_err(), "port 8080 is open");
        }
        ensure!(trial.lan.fetch(guest.number, 8090).is_err(), "port 8090 is open");
        ensure!(reaches_the_outside(guest, "web").is_err(), "the container reaches the outside");
        Ok(())
    }

    /// All tasks run on `first`.
    fn is_open(&self, trial: &Trial<'_>, first: &Guest<'_>, second: &Guest<'_>) -> Result {
        await_page(trial, first, 8080, PAGE_OF_TASK)?;
        await_page(trial, second, 8080, PAGE_OF_TASK)?;
        await_page(trial, first, 8090, "nginx:1.27")?;
        wait::until(|| reaches_the_outside(first, "web"))?;
        first.attempt("swarm doctor")?.has("allows container traffic")?.has(self.allow_port)?;
        first.run("swarm status")?.lacks(self.effect).map(drop)
    }
}

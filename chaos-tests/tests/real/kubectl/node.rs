//! The fixture: a manager named `one` with the images `app:1` and `app:2`, in a network without a way out.

use std::ops::Deref;

use anyhow::Result;
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, busybox};

use super::shell::Shell;

/// A node and a shell on its machine. The data directory is `n0` in the shell's home directory.
pub(super) struct Node {
    // Dropped before the network namespace.
    cluster: Cluster,
    shell: Shell,
    released: Option<String>,
    _site: Site,
}

/// Runs a test on a new node whose port for kubectl is closed.
pub(super) fn with_closed_node(test: impl FnOnce(&mut Node) -> Result<()>) -> Result<()> {
    test(&mut Node::of_program(None)?)
}

/// The same as [`with_closed_node`], but kubectl can use the node.
pub(super) fn with_node(test: fn(&mut Node) -> Result<()>) -> Result<()> {
    with_closed_node(|node| {
        node.run("umask 077; swarm kubeconfig >.kube/config")?;
        test(node)
    })
}

impl Node {
    /// Starts the manager `one`. With `released`, daemons run that program until [`Self::upgrade`].
    pub(super) fn of_program(released: Option<String>) -> Result<Self> {
        let (site, cluster) = (Site::build(1)?, Cluster::empty()?);
        let shell = Shell::new(cluster.scratch(), &site.network("0"))?;
        let mut node = Self { cluster, shell, released, _site: site };
        node.start_daemon("init --foreground --name one --advertise-addr 127.0.0.1:2377")?;
        // The program `app` prints its variable WORD, and serves it on port 8080.
        let app = "echo $WORD | busybox tee /index.html; exec busybox httpd -f -p 8080 -h /";
        busybox(node.cluster.scratch(), "app", app)?;
        node.run("for name in tar stty wget; do ln -s busybox app/bin/$name; done")?;
        node.run("tar -C app -cf app.tar .")?;
        node.soon_says("swarm node ls", "Ready")?;
        node.run("swarm image import app.tar app:1; swarm image tag app:1 app:2")?;
        Ok(node)
    }

    /// Starts the managers `one`, `two` and `three` at 10.66.0.1 to 10.66.0.3, without images. 10.66.0.4 is a machine
    /// outside of the cluster. `on NUMBER COMMAND` runs a command on a machine, counted from 0.
    pub(super) fn on_three_machines() -> Result<Self> {
        let (site, mut cluster) = (Site::build(4)?, Cluster::empty()?);
        let shell = Shell::new(cluster.scratch(), &site.network("0"))?;
        let (mut verb, enter) =
            ("init".to_owned(), format!("--net=/run/netns/{}", site.network("")));
        for (at, name) in ["one", "two", "three"].into_iter().enumerate() {
            let daemon = cluster.add_place()?;
            daemon.wrap(vec!["nsenter".to_owned(), format!("{enter}{at}")]);
            daemon.spawn(
                &format!("{verb} --foreground --name {name}").split(' ').collect::<Vec<_>>(),
            )?;
            shell.block_on(daemon.serving())?;
            shell.soon_says("swarm node ls", &format!("{name} .*Ready"))?;
            verb = format!(
                "join --token {} 10.66.0.1",
                shell.run("swarm join-token --quiet manager")?
            );
        }
        swarm_testing::write_program(
            shell.path("bin/on"),
            format!("#!/bin/bash\nexec nsenter {enter}$1 \"${{@:2}}\""),
        )?;
        shell.run("umask 077; swarm kubeconfig >.kube/config")?;
        Ok(Self { cluster, shell, released: None, _site: site })
    }

    /// Ends the daemon with this number with SIGTERM.
    pub(super) fn stop_daemon(&mut self, number: usize) -> Result<()> {
        self.shell.block_on(self.cluster.node(number).stop()).map(drop)
    }

    fn start_daemon(&mut self, arguments: &str) -> Result<()> {
        let daemon = self.cluster.add_place()?;
        let mut wrapper = self.shell.wrapper();
        if let Some(program) = &self.released {
            wrapper.extend(
                ["sh", "-c", r#"shift; exec "$0" "$@""#, program.as_str()].map(String::from),
            );
        }
        daemon.wrap(wrapper);
        daemon.spawn(&arguments.split(' ').collect::<Vec<_>>())?;
        self.shell.block_on(daemon.serving())
    }

    /// Adds the worker `two` on the same machine, with the data directory `n1`.
    pub(super) fn add_worker(&mut self) -> Result<()> {
        self.add_worker_named("two")
    }

    /// The same as [`Self::add_worker`], with another host name.
    pub(super) fn add_worker_named(&mut self, name: &str) -> Result<()> {
        let token = self.run("swarm join-token --quiet worker")?;
        let own =
            format!("--name {name} --advertise-addr 127.0.0.1:2378 --listen-addr 127.0.0.1:2378");
        self.start_daemon(&format!("join --foreground {own} --token {token} 127.0.0.1:2377"))?;
        self.soon_says("swarm --data-dir n1 node ls", &format!("{name} .*Ready"))
    }

    /// Ends the manager's daemon with SIGTERM.
    pub(super) fn stop(&mut self) -> Result<()> {
        self.shell.block_on(self.cluster.node(0).stop()).map(drop)
    }

    /// Starts the manager's daemon again.
    pub(super) fn restart(&mut self) -> Result<()> {
        self.cluster.node(0).restart()?;
        self.shell.block_on(self.cluster.node(0).serving())
    }

    /// Restarts the manager's daemon, which from then on finds the directory `name` at the path `target`.
    pub(super) fn restart_with_mount(&mut self, name: &str, target: &str) -> Result<()> {
        self.stop()?;
        let mount = format!("mount --bind {} {target} && exec \"$@\"", self.path(name).display());
        let own = ["unshare", "--mount", "sh", "-c", &mount, "sh"].map(str::to_owned);
        self.cluster.node(0).wrap([self.shell.wrapper(), own.to_vec()].concat());
        self.restart()
    }

    /// Restarts the daemon with this number as the current program.
    pub(super) fn upgrade(&mut self, number: usize) -> Result<()> {
        self.stop_daemon(number)?;
        let daemon = self.cluster.node(number);
        daemon.wrap(self.shell.wrapper());
        daemon.restart()?;
        self.shell.block_on(daemon.serving())
    }

    /// Kills the daemon with this number and its tasks, and starts the daemon as after a boot of its machine.
    pub(super) fn reboot(&mut self, number: usize) -> Result<()> {
        self.cluster.node(number).lose_machine()?;
        let memory = swarm_file::memory::memory_dir(&self.path(&format!("n{number}")));
        let mounts = format!("findmnt -rno TARGET | {{ grep '^{}/' || :; }}", memory.display());
        self.run(&format!("{mounts} | sort -r | xargs -r umount -l"))?;
        std::fs::remove_dir_all(memory)?;
        self.run("cat /proc/sys/kernel/random/uuid >boot_id")?;
        let booted = crate::reboots::booted(&self.path("boot_id").display().to_string());
        let daemon = self.cluster.node(number);
        daemon.wrap([self.shell.wrapper(), booted].concat());
        daemon.restart()?;
        self.shell.block_on(daemon.serving())
    }

    /// Builds an image whose default command serves "I am NAME" on port 80.
    pub(super) fn stand_in(&self, name: &str) -> Result<()> {
        self.run(&format!(r#"source "$SCRIPTS/examples.sh"; stand_in {name}"#)).map(drop)
    }

    /// Applies a manifest with kubectl, and requires the pattern in the output.
    pub(super) fn apply(&self, manifest: &str, pattern: &str) -> Result<()> {
        // Older versions of kubectl take a file that begins with a brace for JSON.
        self.write("applied.yaml", format!("---\n{manifest}"))?;
        self.says("kubectl apply -f applied.yaml", pattern)
    }

    /// Patches an object with kubectl.
    pub(super) fn patch(&self, object: &str, patch: &str) -> Result<()> {
        self.says(&format!("kubectl patch {object} -p '{patch}'"), " patched$")
    }

    /// Deletes objects with kubectl, which waits until they are gone.
    pub(super) fn delete(&self, objects: &str) -> Result<()> {
        self.says(&format!("kubectl delete --timeout 60s {objects}"), "deleted")
    }

    /// Waits for a condition with kubectl.
    pub(super) fn wait_for(&self, condition: &str, objects: &str) -> Result<()> {
        let line = format!("kubectl wait --timeout 60s --for condition={condition} {objects}");
        self.says(&line, "condition met")
    }

    /// Waits for the end of a rollout with kubectl.
    pub(super) fn rolled_out(&self, workload: &str) -> Result<()> {
        let line = format!("kubectl rollout status --timeout 60s {workload}");
        self.says(&line, "successfully rolled out|complete")
    }

    /// Waits until `swarm` lists no object of a kind.
    pub(super) fn has_no_native(&self, noun: &str) -> Result<()> {
        self.soon_says(&format!("swarm {noun} ls --quiet | xargs"), "^$")
    }
}

impl Deref for Node {
    type Target = Shell;

    fn deref(&self) -> &Shell {
        &self.shell
    }
}

//! Volumes on a file server with Linux's NFS server and Samba, used by a manager and a worker.

use super::all_nodes_are_ready;
use crate::command::Result;
use crate::guest::Guest;
use crate::trial::Trial;
use crate::wait;

/// The short lease lets other clients open the files of a lost node soon.
const SERVE: &str = r"mkdir -m 777 /srv/nfs4 /srv/nfs3 /srv/cifs
    echo '/srv/nfs4 *(rw,no_subtree_check,no_root_squash)' >/etc/exports
    echo '/srv/nfs3 *(rw,no_subtree_check,root_squash)' >>/etc/exports
    printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf
    printf '[global]\ndisable spoolss=yes\n[cifs]\npath=/srv/cifs\nread only=no\n' >/etc/samba/smb.conf
    printf 'secret\nsecret\n' | smbpasswd -s -a user
    systemctl start rpcbind nfs-server smbd";
/// A rule of iptables.
const SILENCE: &str = "INPUT -p tcp --dport 2049 -j DROP";
/// Like a service of `writer`. The server gives its root no privileges.
const STACK: &str = r#"
services:
  writer:
    image: busybox
    command: [sh, -c, "trap exit TERM; hostname >/www/nfs3-$$(hostname); sleep 9999 & wait"]
    hostname: "{{.Node.Hostname}}"
    network_mode: none
    volumes: ["nfs3:/www"]
    deploy: {mode: global}
volumes:
  nfs3:
    driver_opts: {type: nfs, o: "addr=SERVER,rw,nolock", device: ":/srv/nfs3"}
"#;
/// The directories on the server.
const SHARES: [&str; 3] = ["nfs4", "nfs3", "cifs"];

pub(super) fn run(trial: &Trial<'_>) -> Result {
    let server = Guest::booted(trial, 3)?;
    server.run(SERVE)?;
    let (manager, mut worker) = (Guest::installed(trial, 1)?, Guest::installed(trial, 2)?);
    manager.run("swarm init")?;
    let token = manager.run("swarm join-token -q worker")?.text;
    worker.run(&format!("swarm join --token {token} {}", manager.address()))?;
    all_nodes_are_ready(&manager, 2)?;
    create_volumes(&manager, &server.address())?;

    trial.check("a task waits for a silent server", waits_for_the_server(&manager, &server));
    let stack = STACK.replace("SERVER", &server.address());
    manager
        .run(&format!("echo '{stack}' >compose.yaml; swarm stack deploy -c compose.yaml old"))?;
    manager.run(&writer("cifs", "cifs", "--mode global"))?;
    for share in SHARES {
        let files = format!("{share}-guest1 {share}-guest2 index.html");
        let claim = format!("{share} has the files of the image and of both nodes");
        trial.check(&claim, wait::until(|| has_files(&server, share, &files)));
    }
    trial.check("a wrong password is refused, and not shown", is_refused(&manager, &server));
    trial.check("a tmpfs has its size", tmpfs_is_mounted(&manager));
    trial.check(
        "a task waits for a share that its host lacks",
        waits_for_the_host(&manager, &server),
    );
    manager.run("swarm service rm nfs4 cifs; swarm stack rm old")?;
    trial.check(
        "no mount outlasts its tasks",
        [&manager, &worker].into_iter().try_for_each(is_unmounted),
    );
    trial.check("a task moves when its node is lost", task_moves(&manager, &mut worker, &server));

    manager.run("swarm volume rm cifs; swarm leave --force")?;
    let kept = SHARES.iter().try_for_each(|share| {
        server.run(&format!("cat /srv/{share}/{share}-guest1"))?.is("guest1").map(drop)
    });
    trial.check(
        "volume rm and leave keep the server's files",
        kept.and_then(|()| is_unmounted(&manager)),
    );
    Ok(())
}

fn create_volumes(manager: &Guest<'_>, server: &str) -> Result {
    let docker = "docker -H unix:///var/lib/swarm/docker.sock volume create -o type=nfs";
    manager.run(&format!("{docker} -o o=addr={server},rw,vers=4 -o device=:/srv/nfs4 nfs4"))?;
    manager.run(&cifs_volume("cifs", server, "secret")).map(drop)
}

fn cifs_volume(name: &str, server: &str, password: &str) -> String {
    let options = format!("-o o=username=user,password={password} -o device=//{server}/cifs");
    format!("swarm volume create -o type=cifs {options} {name}")
}

/// The command for a service whose tasks each write the file `NAME-NODE`. The image has `index.html` there.
fn writer(name: &str, volume: &str, options: &str) -> String {
    format!(
        "swarm service create -d --name {name} --network none --hostname '{{{{.Node.Hostname}}}}' {options} \
         -v {volume}:/www busybox sh -c 'trap exit TERM; hostname >/www/{name}-$(hostname); sleep 9999 & wait'"
    )
}

fn has_files(server: &Guest<'_>, share: &str, files: &str) -> Result {
    let mut files: Vec<&str> = files.split(' ').collect();
    files.sort_unstable();
    server.run(&format!("LC_ALL=C ls -A /srv/{share}"))?.is(&files.join("\n")).map(drop)
}

/// Leaves the service `nfs4` running.
fn waits_for_the_server(manager: &Guest<'_>, server: &Guest<'_>) -> Result {
    const TASKS: &str = "swarm service ps --no-trunc nfs4";
    server.run(&format!("iptables -I {SILENCE}"))?;
    manager.run(&writer("nfs4", "nfs4", "--mode global --restart-max-attempts 1"))?;
    let waiting = manager.await_output(TASKS, "does not answer");
    server.run(&format!("iptables -D {SILENCE}"))?;
    waiting?;
    manager.await_output("swarm service ls", " 2/2")?;
    manager.run(TASKS)?.lacks("Rejected")?.lacks("Failed").map(drop)
}

fn is_refused(manager: &Guest<'_>, server: &Guest<'_>) -> Result {
    const PASSWORD: &str = "not-the-password";
    manager.run(&cifs_volume("locked", &server.address(), PASSWORD))?;
    manager.run(&writer("locked", "locked", "--constraint node.role==manager"))?;
    let tasks = manager.await_output("swarm service ps --no-trunc locked", "Rejected");
    manager.run("swarm service rm locked")?;
    tasks?.has("denied")?.lacks(PASSWORD)?;
    manager.run("cat /var/lib/swarm/daemon.log")?.lacks(PASSWORD).map(drop)
}

fn tmpfs_is_mounted(manager: &Guest<'_>) -> Result {
    let docker = "docker -H unix:///var/lib/swarm/docker.sock";
    manager
        .run(&format!("{docker} volume create -o type=tmpfs -o o=size=5m -o device=tmpfs cache"))?;
    let mounts = format!(
        "{docker} run --rm --network none -v cache:/cache busybox grep /cache /proc/mounts"
    );
    manager.run(&mounts)?.has("tmpfs")?.has("size=5120k").map(drop)
}

/// A volume is bound to a share that the host mounts, and the host has only the bare mount point at the next start.
fn waits_for_the_host(manager: &Guest<'_>, server: &Guest<'_>) -> Result {
    let mount = format!("mount -t nfs4 {}:/srv/nfs4 /mnt", server.address());
    manager
        .run(&format!("{mount}; swarm volume create -o type=none -o o=bind -o device=/mnt nas"))?;
    manager.run(&writer("nas", "nas", "--constraint node.role==manager"))?;
    server.await_output("cat /srv/nfs4/nas-guest1", "guest1")?;
    manager.run("swarm service scale nas=0; umount /mnt; swarm service scale -d nas=1")?;
    manager.await_output("swarm service ps --no-trunc nas", "have vanished")?;
    manager.run(&mount)?;
    manager.await_output("swarm exec nas cat /www/nfs4-guest2", "guest2")?;
    manager.run("swarm service rm nas").map(drop)
}

fn is_unmounted(guest: &Guest<'_>) -> Result {
    wait::until(|| guest.run("cat /proc/mounts")?.lacks("/run/swarm-volumes/")).map(drop)
}

fn task_moves(manager: &Guest<'_>, worker: &mut Guest<'_>, server: &Guest<'_>) -> Result {
    manager.run("swarm node update --availability pause guest1")?;
    manager.run(&writer("mover", "nfs4", ""))?;
    server.await_output("cat /srv/nfs4/mover-guest2", "guest2")?;
    manager.run("swarm node update --availability active guest1")?;

    // The task outlives its daemon, and its lease keeps the successor waiting.
    worker.run("systemctl stop swarm")?;
    manager.await_output("swarm service ps --no-trunc mover", "still writes to the share")?;
    server.run("ls /srv/nfs4")?.lacks("mover-guest1")?;
    worker.cut_power();
    manager
        .await_output("swarm exec mover cat /www/mover-guest1 /www/mover-guest2", "guest1\nguest2")
        .map(drop)
}

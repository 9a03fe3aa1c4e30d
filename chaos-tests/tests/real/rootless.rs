//! Tests networks on nodes whose daemons do not run as root. The tasks are programs of the host, not containers.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Signal, geteuid};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, Swarm, processes, swarm, wait_until};
use swarm_model::node::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::networks::run;
use crate::support::SOON;

/// The user of the daemons if the test runs as root.
const NOBODY: u32 = 65534;
/// A server that listens on the address and port in its arguments. It reads a request until EOF, then responds
/// with its slot, the client's address and the request's length.
const SERVER: &str = r#"use IO::Socket::INET; $SIG{CHLD} = "IGNORE";
    my $l = IO::Socket::INET->new(LocalAddr => "$ARGV[0]:$ARGV[1]", Listen => 99) or die $!;
    while (1) { my $c = $l->accept or next; if (!fork) { my $from = $c->peerhost; local $/;
        my $length = length <$c>; print $c "$ENV{SWARM_TASK_SLOT} $from $length"; exit } }"#;
/// A client that sends two bytes and prints the response. Its argument is either the server's address or the name
/// of a variable that contains the address.
const CLIENT: &str = r#"use IO::Socket::INET;
    my $c = IO::Socket::INET->new(PeerAddr => $ENV{$ARGV[0]} // $ARGV[0], Timeout => 2) or die $!;
    print $c "hi"; $c->shutdown(1); print <$c>"#;

/// Starts the next node without root, in the network namespace `network` if there is one. `words` are the
/// arguments of `swarm`. Returns the node's data directory.
async fn start(cluster: &mut Cluster, network: Option<String>, words: &[&str]) -> Result<PathBuf> {
    let program = cluster.scratch().join("swarm");
    fs::set_permissions(cluster.scratch(), Permissions::from_mode(0o755))?;
    let node = cluster.add_place()?;
    let (addr, mut words) = (node.addr.to_string(), words.to_vec());
    if network.is_none() {
        words.extend(["--listen-addr", &addr, "--advertise-addr", &addr]);
    }
    if geteuid().is_root() {
        // The unprivileged user may have no access to cargo's target directory, so the daemons run a hard link or
        // a copy of the binary.
        if !program.exists() && fs::hard_link(swarm()?, &program).is_err() {
            swarm_testing::write_program(&program, fs::read(swarm()?)?)?;
        }
        fs::create_dir(&node.dir)?;
        chown(&node.dir, Some(NOBODY), Some(NOBODY))?;
        let enter = network.map(|it| format!("nsenter --net=/run/netns/{it}")).unwrap_or_default();
        let user = format!("setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups");
        let script = format!(r#"shift; cd /; exec {enter} {user} "$0" "$@""#);
        node.wrap(vec!["sh".to_owned(), "-c".to_owned(), script, program.display().to_string()]);
    }
    node.spawn(&words)?;
    node.serving().await?;
    Ok(node.dir.clone())
}

/// Creates a service in the network `shop` whose tasks listen on `port` at `address`.
async fn create(dir: &Path, options: &str, address: &str, port: &str) -> Result<()> {
    let line = format!(
        "service create {options} --network shop --health-tcp {port} --health-start-interval 200ms \
         --monitor 0s --runtime process -- /usr/bin/perl -e"
    );
    let words: Vec<&str> = line.split(' ').chain([SERVER, address, port]).collect();
    Swarm::at(dir, &words).run().await?.ok().map(drop)
}

/// Sends `length` bytes and closes the sending side. Returns the slot of the task that answers.
async fn ask(at: SocketAddr, length: usize) -> Result<String> {
    let mut connection = TcpStream::connect(at).await?;
    connection.write_all(&vec![b'x'; length]).await?;
    connection.shutdown().await?;
    let mut answer = String::new();
    timeout(SOON, connection.read_to_string(&mut answer)).await??;
    ensure!(answer.ends_with(&format!(" {length}")), "the answer is {answer:?}");
    Ok(answer.split(' ').next().unwrap_or_default().to_owned())
}

/// Waits until both tasks have answered at `at`.
async fn both_answer(at: SocketAddr) -> Result<()> {
    let mut slots = BTreeSet::new();
    wait_until(&format!("both tasks answer at {at}"), SOON, async || {
        slots.extend(ask(at, 300_000).await);
        (slots.len() == 2).then_some(())
    })
    .await
}

/// Waits until the client in `task` gets a response from `to`, and returns the response.
async fn answer(dir: &Path, task: &str, to: &str) -> Result<String> {
    let command = Swarm::at(dir, &["exec", task, "perl", "-e", CLIENT, to]);
    wait_until(&format!("{task} reaches {to}"), SOON, async || {
        Some(command.run().await.ok()?.stdout).filter(|answer| answer.ends_with(" 2"))
    })
    .await
}

#[test(needs(PERL))]
async fn programs_reach_each_other_without_root_and_without_a_leader() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = start(&mut cluster, None, &["init", "--foreground"]).await?;
    let (token, manager) = (cluster.token(Role::Worker).await?, cluster.node(0).addr.to_string());
    for _worker in 0..2 {
        start(&mut cluster, None, &["join", "--foreground", "--token", &token, &manager]).await?;
    }
    cluster.settled().await?;
    run(&dir, "network create shop").await?;
    let on_workers = "--constraint node.role==worker";
    let api = format!("--name api --replicas 2 {on_workers} --publish 7070:7070");
    create(&dir, &api, "{{.Task.Address}}", "7070").await?;
    let stranger = TcpListener::bind("127.0.0.1:0").await?;
    let other = stranger.local_addr()?.port();
    let front = format!("--name front {on_workers} --label swarm.ports=7070,{other}");
    create(&dir, &front, "{{.Task.Address}}", "7070").await?;

    let memory = run(&dir, "top --tasks front --format {{.Memory}}").await?;
    ensure!(memory.trim().parse::<u64>()? > 0, "a task without a cgroup has no sample");

    // A task has environment variables for the services that existed when the task started. The task also has a
    // file that lists all services.
    answer(&dir, "front.1", "SWARM_ENDPOINT_API_7070").await?;
    let file = run(&dir, "exec api.1 printenv SWARM_ENDPOINTS_FILE").await?;
    let lines = wait_until("the file lists both services", SOON, async || {
        fs::read_to_string(file.trim()).ok().filter(|lines| lines.contains("front:7070 127."))
    });
    let lines = lines.await?;
    let endpoint = |name: &str| -> Result<SocketAddr> {
        let found = lines.lines().find_map(|line| line.strip_prefix(name));
        Ok(found.with_context(|| format!("no {name}in {lines}"))?.parse()?)
    };
    both_answer(endpoint("api:7070 ")?).await?;
    let foreign = endpoint(&format!("front:{other} "))?;
    tokio::select! {
        biased;
        _accepted = stranger.accept() => bail!("a declared port leads to another program"),
        asked = ask(foreign, 1) => ensure!(asked.is_err(), "got an answer: {asked:?}"),
    }
    let published = SocketAddr::new(cluster.node(0).addr.ip(), 7070);
    both_answer(published).await?;

    // A task that is stopping gets no new connections, so no connection fails during an update.
    let update = run(
        &dir,
        "service update --force --update-order start-first --update-monitor 0s --monitor 0s api",
    );
    let mut update = std::pin::pin!(update);
    loop {
        tokio::select! {
            biased;
            done = &mut update => break done.map(drop)?,
            asked = ask(published, 1) => drop(asked.context("a request during the update")?),
        }
    }
    let api = run(&dir, "exec front.1 printenv SWARM_ENDPOINT_API_7070").await?.trim().parse()?;
    both_answer(api).await?;
    // The only manager is gone.
    cluster.node(0).kill()?;
    both_answer(api).await
}

/// Whether a socket of this test, with both options that share addresses, can listen at `at`.
fn can_take(at: SocketAddr) -> Result<bool> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    // Only as root is the test another user than the daemon.
    socket.set_reuseport(geteuid().is_root())?;
    Ok(socket.bind(at).is_ok() && socket.listen(1).is_ok())
}

#[test(needs(PERL))]
async fn nobody_takes_an_endpoint_while_its_task_runs() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = start(&mut cluster, None, &["init", "--foreground"]).await?;
    cluster.settled().await?;
    run(&dir, "network create shop").await?;
    for name in ["api", "front"] {
        let options = format!("--name {name} --label swarm.ports=7070");
        create(&dir, &options, "{{.Task.Address}}", "7070").await?;
    }
    let variable = "SWARM_ENDPOINT_API_7070";
    let at = run(&dir, &format!("exec front.1 printenv {variable}")).await?.trim().parse()?;

    cluster.node(0).kill()?;
    ensure!(!can_take(at)?, "the endpoint is free while the daemon is down");
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    answer(&dir, "front.1", variable).await?;

    run(&dir, "service rm api").await?;
    let is_closed = async || TcpStream::connect(at).await.is_err().then_some(());
    wait_until("the daemon closes the endpoint", SOON, is_closed).await?;
    ensure!(!can_take(at)?, "the endpoint of a removed service is free");

    run(&dir, "service rm front").await?;
    wait_until("the holder exits after the last task", SOON, async || {
        let has_ended = cluster.nodes()[0].task_processes().ok()?.is_empty();
        (has_ended && can_take(at).ok()?).then_some(())
    })
    .await
}

#[test(needs(PERL))]
async fn a_killed_endpoint_holder_is_replaced() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = start(&mut cluster, None, &["init", "--foreground"]).await?;
    cluster.settled().await?;
    run(&dir, "network create shop").await?;
    create(&dir, "--name api --label swarm.ports=7070", "{{.Task.Address}}", "7070").await?;
    let at = run(&dir, "exec api.1 printenv SWARM_ENDPOINT_API_7070").await?.trim().parse()?;
    let holder = || {
        let all = cluster.nodes()[0].task_processes().ok()?;
        all.iter().find(|it| it.command.contains("endpoint-holder")).map(|it| it.pid)
    };
    let killed = holder().context("no holder")?;

    processes::signal(killed, Signal::KILL)?;
    wait_until("another holder runs", SOON, async || holder().filter(|it| *it != killed)).await?;
    let log = fs::read_to_string(cluster.node(0).log_file())?;
    ensure!(log.matches("the endpoint holder has exited").count() == 1, "{log}");

    // The proxy has finished its request to the holder when it gives a new task its endpoints.
    create(&dir, "--name front", "{{.Task.Address}}", "7070").await?;
    cluster.node(0).kill()?;
    ensure!(!can_take(at)?, "the endpoint is free while the daemon is down");
    Ok(())
}

#[test]
async fn a_node_without_root_rejects_a_container_and_says_what_helps() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = start(&mut cluster, None, &["init", "--foreground"]).await?;
    cluster.settled().await?;
    // The node rejects the task before it looks for the image, so the image need not exist.
    let image = format!("127.0.0.1:1/app@sha256:{}", "a".repeat(64));
    run(&dir, &format!("service create -d --name web {image}")).await?;
    let advice = "only root can mount an image: run the daemon as root, or use --runtime process";
    wait_until("`service ps` says what helps", SOON, async || {
        run(&dir, "service ps --no-trunc web").await.ok()?.contains(advice).then_some(())
    })
    .await
}

#[test(needs(NETWORKS, MACHINES, PERL))]
async fn nodes_with_and_without_root_reach_each_other() -> Result<()> {
    let site = Site::build(2)?;
    let mut cluster = Cluster::empty()?;
    site.start(&mut cluster, None).await?;
    let (dir, token) = (cluster.node(0).dir.clone(), cluster.token(Role::Worker).await?);
    let join = ["join", "--foreground", "--token", &token, "10.66.0.1"];
    start(&mut cluster, Some(site.network("1")), &join).await?;
    cluster.settled().await?;
    run(&dir, "network create shop --subnet 10.9.0.0/24").await?;
    let root = "--constraint engine.labels.swarm.rootless!=true";
    create(&dir, &format!("--name web {root} --label swarm.ports=80"), "0.0.0.0", "80").await?;
    create(&dir, &format!("--name own {root} --label swarm.ports=81"), "127.0.0.1", "81").await?;
    let api = "--name api --constraint engine.labels.swarm.rootless==true --publish 7070:7070";
    create(&dir, api, "{{.Task.Address}}", "7070").await?;

    for to in ["api:7070", "api.1:7070", "10.66.0.1:7070", "10.66.0.2:7070"] {
        answer(&dir, "web.1", to).await?;
    }
    // Programs trust clients that connect from a loopback address, so connections through the proxy must not come
    // from such an address.
    let seen = answer(&dir, "api.1", "SWARM_ENDPOINT_WEB_80").await?;
    ensure!(seen.starts_with("1 10.9.0."), "{seen}");
    let own = run(&dir, "exec api.1 printenv SWARM_ENDPOINT_OWN_81").await?;
    let asked = Swarm::at(&dir, &["exec", "api.1", "perl", "-e", CLIENT, own.trim()]).run().await?;
    ensure!(asked.stdout.is_empty(), "a loopback port of a task answers: {asked:?}");

    // A restarted daemon with root recreates its stand-ins: the network namespaces that represent the tasks of
    // nodes without root (see docs/design/proxy.md).
    cluster.node(0).kill()?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    answer(&dir, "web.1", "api:7070").await.map(drop)
}

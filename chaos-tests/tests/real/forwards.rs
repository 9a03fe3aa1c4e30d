//! Forwarded connections to the ports of tasks on all nodes: how the connections close, and which errors are
//! reported if a connection fails.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use swarm_chaos::real::{Cluster, Swarm, spec, wait_until};
use swarm_model::runtime::Namespace;
use swarm_model::service::ServiceSpec;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_native::types::Written;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Child;

use crate::support::{SOON, fails};

/// A server that sends its slot number and then echoes its input until EOF. Each slot listens on its own address.
const ECHO: &str = r#"use IO::Socket::INET; $SIG{CHLD} = "IGNORE"; my $slot = $ENV{SWARM_TASK_SLOT};
    my $l = IO::Socket::INET->new(LocalAddr => "127.9.$ARGV[0].$slot", LocalPort => 7070,
        Listen => 9, ReuseAddr => 1) or die $!;
    while (my $c = $l->accept) { if (!fork) { syswrite $c, $slot; my $part;
        while (sysread $c, $part, 65536) { syswrite $c, $part } syswrite $c, "."; exit } close $c }"#;

/// A service that runs [`ECHO`]. `net` is part of the service's addresses, so that tests do not conflict.
fn echo(replicas: u32, net: &str) -> Result<ServiceSpec> {
    spec::service("echo", replicas, &["/usr/bin/perl", "-e", ECHO, net])
}

async fn running(spec: ServiceSpec) -> Result<(Cluster, PathBuf)> {
    let cluster = Cluster::start(2, 0).await?;
    cluster.client(0).post::<Written>("/v1/services/create", &spec).await?;
    cluster.converged(0, "echo", SOON).await?;
    let asked = cluster.nodes()[0].dir.clone();
    Ok((cluster, asked))
}

/// Starts `swarm forward` to the service or task `to`, on the node whose directory is `asked`. Returns the process
/// and its listening address.
async fn forward(asked: &Path, to: &str) -> Result<(Child, String)> {
    let mut child = Swarm::at(asked, &["forward", to, "0:7070"]).start()?;
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().context("no stdout")?).read_line(&mut line).await?;
    let at =
        line.split_whitespace().nth(1).with_context(|| format!("the command printed {line:?}"))?;
    Ok((child, at.to_owned()))
}

/// Connects to `at` repeatedly until a task answers. Returns the connection and the task's slot.
async fn connect(at: &str) -> Result<(TcpStream, char)> {
    wait_until("a task sends its slot number", SOON, async || {
        let mut connection = TcpStream::connect(at).await.ok()?;
        let slot = connection.read_u8().await.ok()?;
        Some((connection, char::from(slot)))
    })
    .await
}

#[test(needs(PERL))]
async fn connections_go_to_each_task_in_turn_and_can_be_half_closed() -> Result<()> {
    let (_cluster, asked) = running(echo(2, "1")?).await?;
    let (mut command, at) = forward(&asked, "echo").await?;
    let mut slots = Vec::new();
    for _turn in 0..4 {
        let (connection, slot) = connect(&at).await?;
        slots.push(slot);
        let (mut reading, mut writing) = connection.into_split();
        let much = vec![b'x'; 5 << 20];
        let send = async {
            writing.write_all(&much).await?;
            writing.shutdown().await
        };
        let mut back = Vec::new();
        let (sent, read) = tokio::join!(send, reading.read_to_end(&mut back));
        sent?;
        read?;
        // Output that the task sends after it has read EOF must also arrive.
        ensure!(back.len() == much.len() + 1 && back.ends_with(b"x."), "got {} bytes", back.len());
    }
    ensure!(slots.contains(&'1') && slots.contains(&'2'), "only {slots:?} were reached");
    let port = at.rsplit_once(':').context("the address has no port")?.1;
    let taken = Swarm::at(&asked, &["forward", "echo", &format!("{port}:7070")]).run().await?;
    fails(&taken, 4, "cannot listen on 127.0.0.1:")?;
    // Ctrl-C ends the command and its connections.
    let (mut open, _slot) = connect(&at).await?;
    let pid = i32::try_from(command.id().context("the command has ended")?)?;
    kill_process(Pid::from_raw(pid).context("invalid process id")?, Signal::INT)?;
    tokio::time::timeout(SOON, command.wait()).await.context("Ctrl-C has no effect")??;
    ensure!(matches!(open.read(&mut [0; 9]).await, Ok(0) | Err(_)), "the connection is still open");
    ensure!(TcpStream::connect(&at).await.is_err(), "{at} still accepts connections");
    Ok(())
}

#[test(needs(PERL))]
async fn connections_end_with_their_task_and_new_ones_reach_another() -> Result<()> {
    let (cluster, asked) = running(echo(2, "2")?).await?;
    let (_command, at) = forward(&asked, "echo").await?;
    let (mut open, slot) = connect(&at).await?;
    let task: Task = cluster.client(0).get(&format!("/v1/tasks/echo.{slot}")).await?;
    let pid = i32::try_from(task.status.pid.context("the task has no process")?)?;
    kill_process(Pid::from_raw(pid).context("invalid process id")?, Signal::KILL)?;
    let mut rest = Vec::new();
    drop(
        tokio::time::timeout(SOON, open.read_to_end(&mut rest))
            .await
            .context("the connection is still open")?,
    );
    let (_connection, _slot) = connect(&at).await?;
    Ok(())
}

#[test(needs(PERL))]
async fn a_stopping_task_gets_no_new_connection() -> Result<()> {
    let deaf = "trap '' TERM; exec /usr/bin/perl -e \"$0\" \"$1\"";
    let mut spec = spec::service("echo", 2, &["/bin/sh", "-c", deaf, ECHO, "5"])?;
    spec.task_template.stop_grace_ms = 60_000;
    let (cluster, asked) = running(spec).await?;
    let (_command, at) = forward(&asked, "echo").await?;
    wait_until("the second task answers", SOON, async || {
        connect(&at).await.ok().filter(|(_, slot)| *slot == '2')
    })
    .await?;
    Swarm::at(&asked, &["service", "scale", "--detach", "echo=1"]).run().await?.ok()?;
    let stopping = wait_until("the second task is told to stop", SOON, async || {
        let task: Task = cluster.client(0).get("/v1/tasks/echo.2").await.ok()?;
        (task.desired > DesiredState::Running).then_some(task)
    })
    .await?;
    for _connection in 0..6 {
        ensure!(connect(&at).await?.1 == '1', "a stopping task got a new connection");
    }
    let task: Task = cluster.client(0).get(&format!("/v1/tasks/{}", stopping.id)).await?;
    ensure!(task.status.state == ObservedState::Running, "the task has ended: {:?}", task.status);
    Ok(())
}

#[test(needs(PERL))]
async fn a_port_without_a_listener_is_reported() -> Result<()> {
    let (_cluster, asked) = running(echo(1, "3")?).await?;
    let (_command, own) = forward(&asked, "echo").await?;
    connect(&own).await?;
    let mut child = Swarm::at(&asked, &["forward", "echo.1", "0:7071"]).start()?;
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().context("no stdout")?).read_line(&mut line).await?;
    let at = line.split_whitespace().nth(1).context("no address was printed")?;
    let mut connection = TcpStream::connect(at).await?;
    ensure!(matches!(connection.read(&mut [0; 9]).await, Ok(0) | Err(_)), "got an answer");
    let mut said = String::new();
    BufReader::new(child.stderr.as_mut().context("no stderr")?).read_line(&mut said).await?;
    ensure!(said.contains("does not listen on port 7071"), "the command printed {said}");
    // Ports of other programs on the same machine are not reachable through the task.
    let other = TcpListener::bind("127.0.0.1:0").await?;
    let port = other.local_addr()?.port();
    let mut child = Swarm::at(&asked, &["forward", "echo.1", &format!("0:{port}")]).start()?;
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().context("no stdout")?).read_line(&mut line).await?;
    let at = line.split_whitespace().nth(1).context("no address was printed")?;
    let mut connection = TcpStream::connect(at).await?;
    ensure!(
        matches!(connection.read(&mut [0; 9]).await, Ok(0) | Err(_)),
        "the port of another program was reached"
    );
    let mut said = String::new();
    BufReader::new(child.stderr.as_mut().context("no stderr")?).read_line(&mut said).await?;
    let refusal = format!("does not listen on port {port}, only on 7070");
    ensure!(said.contains(&refusal), "the command printed {said}");
    fails(&Swarm::at(&asked, &["forward", "nothing", "0:1"]).run().await?, 3, "nothing")
}

#[test(needs(ROOT, PERL))]
async fn a_task_is_reached_in_its_own_network() -> Result<()> {
    let mut spec = echo(1, "4")?;
    let process = spec.task_template.runtime.program_mut();
    process.namespaces = [Namespace::Net].into();
    let (_cluster, asked) = running(spec).await?;
    let (_command, at) = forward(&asked, "echo").await?;
    assert_eq!(connect(&at).await?.1, '1');
    Ok(())
}

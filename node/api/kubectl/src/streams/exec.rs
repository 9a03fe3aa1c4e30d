//! `exec`, which runs a program in a pod, and `attach`, which connects to the program of a container.

use std::time::Duration;

use futures::future::pending;
use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use swarm_gate::remote::request::{EnterAsk, Reach, ReachError};
use swarm_model::id::TaskId;
use swarm_native::{ExecSpec, SessionInput, SessionOutput};
use swarm_runtime::Entrance;
use swarm_runtime::chunk::{Chunk, Ended, Size};
use tokio::time::timeout;

use super::LOST;
use super::console::{self, Console, Wanted};
use super::handshake::{self, Protocol};
use super::link::Transport;
use crate::call::Call;
use crate::logs::{self, Lines};
use crate::node::Node;
use crate::pods::{Container, Located};
use crate::reply::{Error, Reply};
use crate::resource::Target;

/// The supported protocols. Version 5 is version 4 plus a signal for the end of the input. SPDY can signal the end
/// of the input in any version.
const PROTOCOLS: [Protocol; 5] = [
    (Transport::WebSocket, "v5.channel.k8s.io"),
    (Transport::WebSocket, "v4.channel.k8s.io"),
    (Transport::Spdy, "v4.channel.k8s.io"),
    (Transport::WebSocket, "channel.k8s.io"),
    (Transport::WebSocket, ""),
];
/// How long the start of a program waits for the size of the client's terminal.
const FIRST_SIZE: Duration = Duration::from_millis(500);
const NO_INPUT: &str = "a container takes input only with `stdin: true`: use `kubectl exec -it`";

/// Runs a program in a container of a pod.
///
/// # Errors
/// When the pod is not running, has no such container, or is closed to the caller.
pub(crate) async fn exec(call: &Call, target: &Target) -> Result<Reply, Error> {
    let pod = Located::require(&call.node, target).await?;
    let container = pod.container(call.get("container"))?.name().map(str::to_owned);
    let (task, node, wanted) = (pod.running()?, call.node.clone(), Wanted::of(call)?);
    let spec = ExecSpec {
        command: call.all("command"),
        terminal: wanted.tty.then(Size::default),
        input: wanted.stdin,
        container,
        ..ExecSpec::default()
    };
    if spec.command.is_empty() {
        return Err(Error::bad("you must specify at least one command"));
    }
    let protocol = handshake::choose(call, &PROTOCOLS)?;
    check_entry(&node, task).await?;
    handshake::accept(call, protocol, move |from| {
        console::serve(from, protocol, wanted, move |it| run(it, node, task, spec).boxed()).boxed()
    })
}

/// Refuses a caller before the upgrade, as Kubernetes does. Up to version 1.33, kubectl can miss a message that
/// directly follows the upgrade. The session itself starts later, so that a failed upgrade runs no program.
async fn check_entry(node: &Node, task: TaskId) -> Result<(), Error> {
    let ask = Reach::Enter(EnterAsk { task, entrance: Entrance::Console });
    node.0.backend().check_reach(&ask).await.map_err(|error| match error {
        ReachError::Forbidden { reason } => Error::new(StatusCode::FORBIDDEN, reason),
        ReachError::Unreachable { reason } => Error::new(StatusCode::SERVICE_UNAVAILABLE, reason),
    })
}

async fn run(
    console: &mut Console,
    node: Node,
    task: TaskId,
    mut spec: ExecSpec,
) -> Result<u8, Error> {
    // Many programs read the size of their terminal only once, when they start.
    let mut first = None;
    if spec.terminal.is_some() {
        first = timeout(FIRST_SIZE, console.input.recv()).await.ok().flatten();
    }
    if let Some(Chunk::Resize(size)) = first {
        (spec.terminal, first) = (Some(size), None);
    }
    let session = node.0.operations(Error::from).exec(&task.to_string(), spec).await?.connect()?;
    let Ended { code, message } = relay(console, first, session).await?;
    if !message.is_empty() {
        console.screen.note(&message).await;
    }
    Ok(code)
}

/// Relays data between a client and an `exec` or `attach` session of the native API, until the session ends.
/// `first` is a chunk that was already read from the client, and is sent before the remaining input.
async fn relay(
    Console { input, screen }: &mut Console,
    first: Option<Chunk>,
    (mut to, mut from): (SessionInput, SessionOutput),
) -> Result<Ended, Error> {
    let feed = async {
        let mut chunks = futures::stream::iter(first)
            .chain(futures::stream::poll_fn(|context| input.poll_recv(context)));
        while let Some(chunk) = chunks.next().await {
            // Ignore a failed send: the program may have exited, and its last output still has to be relayed.
            to.send(&chunk).await.ok();
        }
        pending().await
    };
    let show = async {
        loop {
            match from.next().await.ok().flatten().ok_or_else(|| Error::internal(LOST))? {
                Chunk::Output(bytes) => screen.stdout(&bytes).await,
                Chunk::Errors(bytes) => screen.stderr(&bytes).await,
                Chunk::Ended(ended) => return Ok(ended),
                _ => {}
            }
        }
    };
    tokio::select! {
        result = show => result,
        result = feed => result,
    }
}

/// Connects a client to a container's program if the client wants to send input and the container accepts input.
/// In all other cases, shows the new lines of the container's log, and fails as soon as the client sends input.
///
/// # Errors
/// When the container does not exist or is not running, or when the client wants to send input through a terminal
/// but the container's stdin is closed.
pub(crate) async fn attach(call: &Call, target: &Target) -> Result<Reply, Error> {
    let pod = Located::require(&call.node, target).await?;
    let (container, wanted) = (pod.container(call.get("container"))?, Wanted::of(call)?);
    let is_set = |name: &str| {
        (container == Container::First || pod.task.template.pod().is_some())
            && pod.spec_of(&container)[name] == true
    };
    let protocol = handshake::choose(call, &PROTOCOLS)?;
    if wanted.stdin && is_set("stdin") {
        let (task, node, name) =
            (pod.running()?, call.node.clone(), container.name().map(str::to_owned));
        check_entry(&node, task).await?;
        return handshake::accept(call, protocol, move |from| {
            console::serve(from, protocol, wanted, move |it| join(it, node, task, name).boxed())
                .boxed()
        });
    }
    if wanted.stdin && (wanted.tty || is_set("tty")) {
        return Err(Error::bad(NO_INPUT));
    }
    let query = logs::Query { follow: true, tail: Some(0), ..Default::default() };
    let lines = logs::read(&call.node, &pod, &container, query).await?;
    handshake::accept(call, protocol, move |from| {
        console::serve(from, protocol, wanted, move |it| follow(it, lines).boxed()).boxed()
    })
}

/// Attaches a client to the task's program. As in Kubernetes, the result is not the program's exit code: kubectl
/// reads that code from the pod.
async fn join(
    console: &mut Console,
    node: Node,
    task: TaskId,
    container: Option<String>,
) -> Result<u8, Error> {
    let session = node
        .0
        .operations(Error::from)
        .attach_to_task(&task.to_string(), container.as_deref())
        .await?
        .connect()?;
    match relay(console, None, session).await? {
        Ended { code: 0, .. } => Ok(0),
        Ended { message, .. } => Err(Error::bad(message)),
    }
}

async fn follow(Console { input, screen }: &mut Console, mut lines: Lines) -> Result<u8, Error> {
    let show = async {
        while let Some(line) = lines.next().await {
            match line.is_stderr {
                true => screen.stderr(&line.text).await,
                false => screen.stdout(&line.text).await,
            }
        }
    };
    let typed = async { while !matches!(input.recv().await, Some(Chunk::Input(_)) | None) {} };
    tokio::select! {
        () = show => Ok(0),
        () = typed => Err(Error::bad(NO_INPUT)),
    }
}

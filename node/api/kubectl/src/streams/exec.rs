//! `exec`, which runs a program in a pod, and `attach`, which shows the output of a container.

use std::time::Duration;

use futures::future::pending;
use futures::{FutureExt as _, StreamExt as _};
use swarm_model::id::TaskId;
use swarm_node::api::ExecSpec;
use swarm_runtime::chunk::{Chunk, Ended, Size};
use tokio::time::timeout;

use super::console::{self, Console, Wanted};
use super::handshake::{self, Protocol};
use super::link::Transport;
use super::session::{self, LOST};
use crate::call::Call;
use crate::logs::{self, Lines};
use crate::node::Node;
use crate::pods::{Container, Located};
use crate::reply::{Error, Reply};
use crate::resource::Target;

/// Version 5 adds the end of the input to version 4. SPDY has that anyway.
const PROTOCOLS: [Protocol; 3] = [
    (Transport::WebSocket, "v5.channel.k8s.io"),
    (Transport::WebSocket, "v4.channel.k8s.io"),
    (Transport::Spdy, "v4.channel.k8s.io"),
];
/// How long the start of a program waits for the size of the client's terminal.
const FIRST_SIZE: Duration = Duration::from_millis(500);
const NO_INPUT: &str = "the containers of a pod take no input: start the pod with a command like \
    `sleep infinity`, and use `kubectl exec -it`";

/// Runs a program in the first container of a pod.
///
/// # Errors
/// When the pod does not run, or the request is for another container.
pub(crate) async fn exec(call: &Call, target: &Target) -> Result<Reply, Error> {
    let pod = Located::read(&call.node, target).await?.ok_or_else(|| target.not_found())?;
    if pod.container(call.get("container"))? != Container::First {
        return Err(Error::bad(format!(
            "programs only run in the first container of a pod: use `-c {}`",
            pod.first_name()
        )));
    }
    let (task, node, wanted) = (pod.running()?, call.node.clone(), Wanted::of(call)?);
    let spec = ExecSpec {
        command: call.all("command"),
        terminal: wanted.tty.then(Size::default),
        input: wanted.stdin,
        ..ExecSpec::default()
    };
    if spec.command.is_empty() {
        return Err(Error::bad("you must specify at least one command"));
    }
    let protocol = handshake::choose(call, &PROTOCOLS)?;
    handshake::accept(call, protocol, move |from| {
        console::serve(from, protocol.0, wanted, move |it| run(it, node, task, spec).boxed())
            .boxed()
    })
}

async fn run(
    Console { input, screen }: &mut Console,
    node: Node,
    task: TaskId,
    mut spec: ExecSpec,
) -> Result<u8, Error> {
    // Many programs read the size of their terminal only once, when they start.
    let mut first = None;
    if spec.terminal.is_some() {
        first = timeout(FIRST_SIZE, input.recv()).await.ok().flatten();
    }
    if let Some(Chunk::Resize(size)) = first {
        (spec.terminal, first) = (Some(size), None);
    }
    let body = serde_json::to_vec(&spec).map_err(Error::internal)?;
    let path = format!("/v1/tasks/{task}/exec");
    let (mut to, mut from) = session::open(&node, &path, body.into()).await?;
    let feed = async {
        let mut chunks = futures::stream::iter(first)
            .chain(futures::stream::poll_fn(|context| input.poll_recv(context)));
        while let Some(chunk) = chunks.next().await {
            // If the program has ended, its last output is still on its way.
            to.send(&chunk).await.ok();
        }
        pending().await
    };
    let show = async {
        loop {
            match from.next().await.ok().flatten().ok_or_else(|| Error::internal(LOST))? {
                Chunk::Output(bytes) => screen.stdout(&bytes).await,
                Chunk::Errors(bytes) => screen.stderr(&bytes).await,
                Chunk::Ended(Ended { code, message }) => {
                    if !message.is_empty() {
                        screen.note(&message).await;
                    }
                    return Ok(code);
                }
                _ => {}
            }
        }
    };
    tokio::select! {
        result = show => result,
        result = feed => result,
    }
}

/// Shows the new lines of a container until it ends. The session fails as soon as the client sends input.
///
/// # Errors
/// When the container does not exist, or the client wants to type on a terminal.
pub(crate) async fn attach(call: &Call, target: &Target) -> Result<Reply, Error> {
    let pod = Located::read(&call.node, target).await?.ok_or_else(|| target.not_found())?;
    let (container, wanted) = (pod.container(call.get("container"))?, Wanted::of(call)?);
    let is_set = |name: &str| {
        container == Container::First && pod.object["spec"]["containers"][0][name] == true
    };
    if wanted.stdin && (wanted.tty || is_set("tty")) {
        return Err(Error::bad(NO_INPUT));
    }
    let protocol = handshake::choose(call, &PROTOCOLS)?;
    // `kubectl run -i` sets `stdinOnce`, and attaches when the program has already started.
    let is_whole = is_set("stdinOnce");
    let query = logs::Query { follow: true, tail: (!is_whole).then_some(0), ..Default::default() };
    let lines = logs::read(&call.node, &pod, &container, query).await?;
    handshake::accept(call, protocol, move |from| {
        console::serve(from, protocol.0, wanted, move |it| follow(it, lines).boxed()).boxed()
    })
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

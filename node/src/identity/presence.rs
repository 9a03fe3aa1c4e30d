//! Gives a task its identity before it starts, and keeps its tokens and listeners working while it runs.

use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_access::Caller;
use swarm_agent::identities::{Identities, NoIdentities, Presence};
use swarm_gate::identity::arrival::{Arrival, INSIDE, on_host};
use swarm_gate::identity::token::{self, LIFETIME, TokenOrder};
use swarm_model::access::Grantee;
use swarm_model::access::identity::{IdentitySpec, Projected, TokenMount};
use swarm_model::actor::Signed;
use swarm_model::container::{ContainerSpec, Network};
use swarm_model::id::TaskId;
use swarm_model::view::View;
use swarm_net::ca::certificate_pem;
use swarm_runtime::Launch;
use swarm_runtime::blocking::Blocking;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::files::{self, Files};
use super::{signing, tunnel};
use crate::core::Core;
use crate::identity::part::TaskAccess;

/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(2);
/// Time for the replica to catch up with a manager.
const REPLICATION: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct OfNode(Arc<TaskAccess>);

struct Keeper {
    access: Arc<TaskAccess>,
    task: TaskId,
    spec: IdentitySpec,
    files: Files,
    /// Where the task reaches the APIs; `None` without a network.
    address: Option<SocketAddrV4>,
}

type Listeners = (Option<Arc<TcpListener>>, Option<UnixListener>);

/// The source of identities for the agent.
pub(crate) fn identities(access: &Arc<TaskAccess>) -> Arc<dyn Identities> {
    match access.work {
        Blocking::Threads => Arc::new(OfNode(access.clone())),
        Blocking::Inline => Arc::new(NoIdentities),
    }
}

impl OfNode {
    fn keeper(&self, task: TaskId, container: &ContainerSpec) -> Option<Keeper> {
        let (spec, access) = (container.identity.clone()?, self.0.clone());
        let address = match container.network {
            _ if !container.program.networks.is_empty() => Some(INSIDE),
            Some(Network::Host) | None => Some(on_host(access.id)),
            Some(Network::None) => None,
        };
        Some(Keeper { files: Files::of(&access.data_dir, task), access, task, spec, address })
    }

    async fn add_to(
        &self,
        container: &ContainerSpec,
        launch: &mut Launch,
    ) -> Result<Option<Presence>, String> {
        let Some(keeper) = self.keeper(launch.task, container) else { return Ok(None) };
        let Keeper { access, task, spec, files, address } = &keeper;
        let find = |view: &View| token::account(view, Signed::Task(*task));
        let view = keeper.view_with(|view| find(view).is_some()).await;
        let account = find(&view);
        let stored = account.as_ref().and_then(|it| view.access.account_named(it));
        let needs_token = match spec.token {
            TokenMount::Always => true,
            TokenMount::IfGranted => {
                stored.is_some_and(|it| {
                    view.access.grants_of(Grantee::Account(it.id)).next().is_some()
                }) || account.as_ref().is_some_and(|it| {
                    !view.access.shared_grants(&view.namespaces, it, &[]).is_empty()
                })
            }
            TokenMount::Never => false,
        };
        let has_token =
            needs_token || spec.token == TokenMount::IfGranted && container.pod.is_some();
        // A token that opens nothing must not keep a pod from starting. The keeper makes up for a failure.
        let is_optional = !needs_token && !spec.api_socket && spec.projections.is_empty();
        if is_optional && (!has_token || account.is_none()) {
            return Ok(None);
        }
        let namespace =
            account.and_then(|it| it.namespace).ok_or("this node does not know its account yet")?;
        files
            .create(spec, &namespace, has_token)
            .map_err(|error| format!("cannot create the files of its account: {error}"))?;
        let listeners = if is_optional { keeper.listen().ok() } else { Some(keeper.listen()?) };
        let number = match keeper.renew().await {
            Ok(number) => Some(number),
            Err(_) if is_optional => None,
            // A node that is cut off still starts its tasks. They get their tokens when a manager is back.
            Err(_)
                if access
                    .leader()
                    .is_none_or(|it| it != access.id && !access.heard().contains(&it)) =>
            {
                None
            }
            Err(why) => return Err(format!("it has no token yet: {why}")),
        };
        files.mount(container, launch);
        address.iter().for_each(|it| files::advertise(*it, launch));
        Ok(Some(keeper.spawn(listeners, number)))
    }
}

impl Identities for OfNode {
    fn provide<'a>(
        &'a self,
        container: &'a ContainerSpec,
        launch: &'a mut Launch,
    ) -> BoxFuture<'a, Result<Option<Presence>, String>> {
        self.add_to(container, launch).boxed()
    }

    fn adopt(&self, task: TaskId, container: &ContainerSpec) -> Option<Presence> {
        Some(self.keeper(task, container).filter(|it| it.files.exist())?.spawn(None, None))
    }

    fn forget(&self, task: TaskId, container: &ContainerSpec) {
        self.keeper(task, container).inspect(|it| it.files.remove());
    }
}

impl Keeper {
    fn spawn(self, listeners: Option<Listeners>, number: Option<u64>) -> Presence {
        let tasks = self.access.tasks.clone();
        let stop = tasks.token().child_token();
        let work = async move { tokio::join!(self.serve(listeners), self.keep_fresh(number)) };
        tasks.spawn(
            "identity of a task",
            stop.clone().run_until_cancelled_owned(work.boxed()).map(drop),
        );
        stop.drop_guard()
    }

    /// The newest view, after a short wait for `is_wanted`.
    async fn view_with(&self, is_wanted: impl Fn(&View) -> bool) -> Arc<View> {
        let mut views = self.access.consensus.views();
        timeout(self.access.stretch(REPLICATION), views.wait_for(|it| is_wanted(it)).map(drop))
            .await
            .ok();
        self.access.consensus.view()
    }

    fn listen(&self) -> Result<Listeners, String> {
        let port = self.address.map(|at| {
            self.access
                .entrances
                .listener(self.access.id, at)
                .map_err(|error| format!("cannot serve the API at {at}: {error}"))
        });
        let (port, socket) = (port.transpose()?, self.spec.api_socket.then(|| self.files.listen()));
        Ok((
            port,
            socket.transpose().map_err(|error| format!("cannot create its API socket: {error}"))?,
        ))
    }

    async fn serve(&self, listeners: Option<Listeners>) {
        let (is_adopted, mut opened) =
            (listeners.is_none(), listeners.map_or_else(|| self.listen(), Ok));
        if let Err(error) = &opened {
            tracing::warn!(task_id = %self.task, error, "the task cannot reach the API yet");
        }
        while opened.is_err() {
            sleep(RETRY).await;
            opened = self.listen();
        }
        let (port, socket) = opened.unwrap_or_default();
        let of_port = async {
            while let Some(port) = &port {
                match port.accept().await {
                    Ok((client, from)) => tunnel::accept(&self.access, client, from.ip()),
                    Err(_no_descriptors) => sleep(RETRY).await,
                }
            }
        };
        let of_socket = async {
            while let Some(socket) = &socket {
                if self.accept(socket).await.is_none() {
                    sleep(RETRY).await;
                }
            }
        };
        let remount = async {
            if is_adopted && socket.is_some() {
                swarm_runtime::sockets::remount(
                    self.access.runtimes.clone(),
                    vec![self.files.socket()],
                )
                .await;
            }
        };
        tokio::join!(of_port, of_socket, remount);
    }

    async fn accept(&self, socket: &UnixListener) -> Option<()> {
        let ((client, _unnamed), signed) = (socket.accept().await.ok()?, Signed::Task(self.task));
        let account = token::account(&self.access.consensus.view(), signed)?;
        let share = self.access.entrances.share(account.namespace.clone())?;
        self.access
            .entrances
            .announce(Arrival::Socket(client, Caller::signed(&account, signed), share))
            .await
            .then_some(())
    }

    /// Renews the files when the CA is newer than `number`, and before a token expires.
    async fn keep_fresh(&self, mut number: Option<u64>) {
        let expires =
            self.spec.projections.iter().any(|it| matches!(it.content, Projected::TokenFor(_)));
        let mut numbers =
            self.access.entrances.authority.get_or_init(|| follow_authority(&self.access)).clone();
        loop {
            if number.is_some() {
                let newer = numbers.wait_for(|it| *it > number).map(|it| it.is_ok());
                tokio::select! {
                    is_open = newer => if !is_open { return },
                    () = sleep(LIFETIME / 2), if expires => {}
                }
            }
            number = self.renew().await.ok();
            sleep(RETRY).await;
        }
    }

    /// Writes the tokens and the CA, and returns the number of the oldest CA that has signed one.
    async fn renew(&self) -> Result<u64, String> {
        let order = |audiences| TokenOrder { signed: Signed::Task(self.task), audiences };
        let (own, mut oldest) = signing::order(&self.access, &order(Vec::new())).await?;
        let view = self
            .view_with(|view| token::authority(view).is_some_and(|it| it.number >= oldest))
            .await;
        let authority = token::authority(&view).ok_or("the API's CA has not reached this node")?;
        for (path, content) in self.files.contents(&self.spec) {
            let (text, number) = match content {
                Projected::Token => (own.clone(), oldest),
                Projected::TokenFor(audience) => {
                    signing::order(&self.access, &order(vec![audience])).await?
                }
                Projected::Authority => (certificate_pem(&authority.certificate), authority.number),
            };
            files::write(&path, &text).map_err(|error| error.to_string())?;
            oldest = oldest.min(number);
        }
        Ok(oldest)
    }
}

/// Publishes the number of the API's CA, so that a revision does not wake each keeper.
fn follow_authority(core: &Core) -> watch::Receiver<Option<u64>> {
    let ((sender, numbers), mut views) =
        (watch::channel(None::<u64>), core.consensus.cluster_views());
    let follow = async move {
        loop {
            let number = token::authority(&views.newest()).map(|it| it.number);
            sender.send_if_modified(|known| std::mem::replace(known, number) != number);
            if views.changed().await.is_err() {
                return;
            }
        }
    };
    core.tasks
        .spawn("CA of the API", core.tasks.token().run_until_cancelled_owned(follow).map(drop));
    numbers
}

//! `swarm upgrade --all`: sends the new program over the mesh to one node after the other.
//!
//! Workers come first, so that a broken program does not reach a manager. The leader comes last, so that the
//! leadership moves only once. Each node has to be ready again before the next node is upgraded, and a failure
//! aborts the upgrade.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use swarm_gate::remote::request::{UpgradeAsk, UpgradeState};
use swarm_manifest::duration;
use swarm_model::id::{NodeId, RequestId};
use swarm_model::node::{Reachability, Role};
use swarm_model::release::Release;
use swarm_native::types::{ImageBlob, ManagerStatus, NodeEntry};
use swarm_net::clock::RandomIds;
use swarm_runtime::chunk::Ended;
use tokio::time::{Instant, sleep};

use super::binary::{Binary, release_name};
use crate::client::{Client, Source};
use crate::exit::{Exit, Failure};
use crate::hosting::upgrade::{LEEWAY, lasting_danger};
use crate::output::progress::Progress;
use crate::output::{self, line};

/// Pause between two checks.
const LOOK_PAUSE: Duration = Duration::from_millis(300);

/// The first version that can receive a program from another node.
const FIRST: Release = Release(0, 4);

/// An upgrade of all nodes.
#[derive(Debug)]
pub(super) struct Rollout<'a> {
    client: &'a Client,
    binaries: Vec<Binary>,
    /// Time limit for each node to rejoin the cluster.
    within: Duration,
    /// The nodes that run the new program.
    done: BTreeSet<NodeId>,
}

impl<'a> Rollout<'a> {
    /// Reads the programs.
    ///
    /// # Errors
    /// When a program cannot be read or has a format that no node can run, or when two programs have the same
    /// architecture.
    pub(super) fn new(
        client: &'a Client,
        binaries: &[PathBuf],
        within: Duration,
    ) -> Result<Self, Failure> {
        let binaries = Binary::read_all(binaries)?;
        Ok(Self { client, binaries, within, done: BTreeSet::new() })
    }

    /// Upgrades all nodes that are ready.
    ///
    /// # Errors
    /// When the upgrade of a node fails. The message names that node, the reason, and the nodes that were not
    /// tried. If the node refused the new program, or did not rejoin the cluster with it, the node runs its old
    /// program.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let nodes = self.nodes().await?;
        check_versions(&nodes)?;
        self.check_architectures(&nodes)?;
        while let Some(node) = next(self.nodes().await?, &self.done) {
            if let Err(failure) = self.upgrade(&node).await {
                let left = self.nodes().await.unwrap_or(nodes);
                return Err(self.stopped(&node, &left, failure));
            }
            self.done.insert(node.node.id);
        }
        let nodes = self.nodes().await?;
        let away = nodes.iter().filter(|node| !self.done.contains(&node.node.id));
        let away: Vec<_> = away.map(name).collect();
        if !away.is_empty() {
            let away = away.join(", ");
            output::warning(&format!(
                "not upgraded, because they are not ready: {away}. Repeat the command when they are back"
            ));
        }
        Ok(())
    }

    /// Fails if there is no program for the architecture of a ready node. This check is made before anything
    /// changes.
    fn check_architectures(&self, nodes: &[NodeEntry]) -> Result<(), Failure> {
        let lacks = |node: &&NodeEntry| {
            Binary::choose(&self.binaries, &node.node.description.arch).is_none()
        };
        let lacking = nodes.iter().filter(|node| is_ready(node)).filter(lacks);
        let lacking: Vec<_> = lacking
            .map(|node| {
                let arch = release_name(&node.node.description.arch);
                format!("{} needs a program for {arch}, such as swarm-VERSION-{arch}", name(node))
            })
            .collect();
        match lacking.is_empty() {
            true => Ok(()),
            false => Err(Failure::usage(format!(
                "{}: name the files for all architectures; nothing was changed",
                lacking.join("; ")
            ))),
        }
    }

    /// Lists all nodes. Tolerates a restart of the local daemon.
    async fn nodes(&self) -> Result<Vec<NodeEntry>, Failure> {
        self.patiently(async || self.client.get("/v1/nodes", &[]).await).await
    }

    /// Repeats a request until a node answers, for at most `self.within`.
    async fn patiently<T>(&self, ask: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
        let end = Instant::now() + self.within;
        loop {
            match ask().await {
                Err(failure) if failure.exit == Exit::Unreachable && Instant::now() < end => {
                    sleep(LOOK_PAUSE).await;
                }
                answer => return answer,
            }
        }
    }

    /// Replaces the program of one node, and waits until the node is back.
    async fn upgrade(&self, node: &NodeEntry) -> Result<(), Failure> {
        let name = name(node);
        let progress = Progress::new(false);
        progress.show(&format!("{name}: waiting until the node can be restarted safely"));
        self.wait_until_spare(node).await?;
        let arch = &node.node.description.arch;
        let binary = Binary::choose(&self.binaries, arch)
            .ok_or_else(|| Failure::failed(format!("there is no program for {arch}")))?;
        progress.show(&format!("{name}: sending the program"));
        let request = RequestId::draw(&mut RandomIds);
        let mut state = self.send(node, request, binary).await?;
        progress.show(&format!("{name}: restarting its daemon"));
        if let None | Some(UpgradeState::Running { .. }) = state {
            state = Some(self.follow(node, request, state).await?);
        }
        drop(progress);
        match state {
            Some(UpgradeState::Unchanged) => line(&format!("{name} already runs this program.")),
            Some(UpgradeState::Done { version }) => {
                self.wait_until_back(node).await?;
                line(&format!("{name} runs version {version}."))
            }
            Some(UpgradeState::Refused { reason }) => Err(Failure::failed(reason)),
            Some(UpgradeState::Restored { reason }) => {
                let version = &node.node.description.version;
                Err(Failure::failed(format!("{reason}. Version {version} runs again")))
            }
            None | Some(UpgradeState::Running { .. }) => {
                Err(Failure::failed("its upgrade has not ended yet"))
            }
        }
    }

    /// Waits until the cluster would keep its majority without the node. Fails if that takes too long.
    async fn wait_until_spare(&self, node: &NodeEntry) -> Result<(), Failure> {
        let read = || self.patiently(async || self.client.get("/v1/status", &[]).await);
        let danger = lasting_danger(self.within, Some(node.voter), read).await?;
        danger.map_or(Ok(()), |reason| Err(Failure::new(Exit::Conflict, reason)))
    }

    /// Waits until the cluster counts the node as ready again.
    async fn wait_until_back(&self, node: &NodeEntry) -> Result<(), Failure> {
        let end = Instant::now() + self.within;
        while !self.nodes().await?.iter().any(|it| it.node.id == node.node.id && is_ready(it)) {
            if Instant::now() >= end {
                let within = duration::format(self.within);
                let message = format!("it is not ready {within} after its upgrade");
                return Err(Failure::new(Exit::TimedOut, message));
            }
            sleep(LOOK_PAUSE).await;
        }
        Ok(())
    }

    /// Sends the program. Returns `None` if the connection was lost, in which case the upgrade may have begun.
    async fn send(
        &self,
        node: &NodeEntry,
        request: RequestId,
        binary: &Binary,
    ) -> Result<Option<UpgradeState>, Failure> {
        let program = Some(binary.file.clone());
        let ask = UpgradeAsk { request, program, timeout_ms: duration::millis(self.within) };
        // A metered node fetches the changes from this node's store, unless it is too old for that.
        if node.node.is_metered()
            && self
                .client
                .upload::<ImageBlob>(
                    "/v1/images/blobs",
                    &[],
                    Source::open(&binary.content()).await?,
                    drop,
                )
                .await
                .is_ok()
        {
            let session = self.client.open_session(&route(node), &[], &ask).await?;
            let state = session.feed(None).await.ok().as_ref().and_then(state);
            if !state.as_ref().is_some_and(UpgradeState::lacks_program) {
                return Ok(state);
            }
        }
        let input = Source::open(&binary.content()).await?;
        let session = self.client.open_session(&route(node), &[], &ask).await?;
        Ok(session.feed(Some(input)).await.ok().as_ref().and_then(state))
    }

    /// Polls until the upgrade has ended. `begun` is the state in the node's first response.
    async fn follow(
        &self,
        node: &NodeEntry,
        request: RequestId,
        begun: Option<UpgradeState>,
    ) -> Result<UpgradeState, Failure> {
        let end = Instant::now() + self.within + LEEWAY;
        let ask = UpgradeAsk { request, program: None, timeout_ms: 0 };
        let mut last = None;
        while Instant::now() < end {
            sleep(LOOK_PAUSE).await;
            let answer = match self.client.open_session(&route(node), &[], &ask).await {
                Ok(session) => session.feed(None).await,
                Err(failure) => Err(failure),
            };
            match answer.map(|ended| state(&ended).ok_or(ended.message)) {
                Ok(Ok(UpgradeState::Running { .. })) => {}
                Ok(Ok(state)) => return Ok(state),
                Ok(Err(reason)) => last = Some(reason),
                Err(failure) => last = Some(failure.message),
            }
            // An older daemon cannot answer this request, so check the version that the cluster has recorded for
            // the node instead.
            if let Some(UpgradeState::Running { version }) = &begun
                && *version != node.node.description.version
                && self.reports(node.node.id, version).await
            {
                return Ok(UpgradeState::Done { version: version.clone() });
            }
        }
        let why = last.map(|reason| format!(": {reason}")).unwrap_or_default();
        Err(Failure::new(Exit::TimedOut, format!("its upgrade has not ended yet{why}")))
    }

    /// Whether the cluster has recorded that the node runs this version.
    async fn reports(&self, id: NodeId, version: &str) -> bool {
        let nodes: Result<Vec<NodeEntry>, _> = self.client.get("/v1/nodes", &[]).await;
        let is_it = |it: &NodeEntry| it.node.id == id && it.node.description.version == version;
        nodes.is_ok_and(|nodes| nodes.iter().any(|it| is_it(it) && is_ready(it)))
    }

    fn stopped(&self, node: &NodeEntry, nodes: &[NodeEntry], failure: Failure) -> Failure {
        let is_left =
            |it: &&NodeEntry| it.node.id != node.node.id && !self.done.contains(&it.node.id);
        let left: Vec<_> = nodes.iter().filter(is_left).map(name).collect();
        let left = match left.is_empty() {
            true => String::new(),
            false => format!(". Not tried: {}", left.join(", ")),
        };
        let message = format!("upgrade of {}: {}{left}", name(node), failure.message);
        Failure::new(failure.exit, message)
    }
}

/// Fails if a node runs a version that cannot receive a program from other nodes. This is checked before anything
/// changes.
fn check_versions(nodes: &[NodeEntry]) -> Result<(), Failure> {
    let is_old = |node: &&NodeEntry| Release::of(&node.node.description.version) < FIRST;
    let old: Vec<_> = nodes.iter().filter(|node| is_ready(node)).filter(is_old).map(name).collect();
    match old.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(
            Exit::Conflict,
            format!(
                "too old to receive a program from another node: {}. Run `swarm upgrade BINARY` on each of these \
                 machines; nothing was changed",
                old.join(", ")
            ),
        )),
    }
}

fn route(node: &NodeEntry) -> String {
    format!("/v1/nodes/{}/upgrade", node.node.id)
}

/// The state that a node reported; `None` if the connection was lost before the node reported it.
fn state(ended: &Ended) -> Option<UpgradeState> {
    serde_json::from_str(&ended.message).ok().filter(|_state| ended.code == 0)
}

fn name(node: &NodeEntry) -> String {
    let hostname = &node.node.description.hostname;
    if hostname.is_empty() { node.node.id.to_string() } else { hostname.clone() }
}

fn is_ready(node: &NodeEntry) -> bool {
    node.node.status.reachability == Reachability::Ready
}

/// The next node to upgrade: workers before managers, the leader last.
fn next(nodes: Vec<NodeEntry>, done: &BTreeSet<NodeId>) -> Option<NodeEntry> {
    let left = nodes.into_iter().filter(|it| is_ready(it) && !done.contains(&it.node.id));
    left.min_by_key(|it| {
        let leads = it.manager_status == Some(ManagerStatus::Leader);
        (leads, it.node.spec.role == Role::Manager, it.node.id)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::sample;

    fn node(id: u8, role: Role, leads: bool, reachability: Reachability) -> NodeEntry {
        let version = if id == 9 { "0.3.9" } else { "0.4.0" };
        let mut node = sample::node(NodeId::from_raw(id.into()), role);
        node.description.hostname = format!("n{id}");
        node.description.version = version.to_owned();
        node.status.reachability = reachability;
        NodeEntry {
            node,
            manager_status: leads.then_some(ManagerStatus::Leader),
            voter: role == Role::Manager,
            bytes_per_day: None,
            quarantine: None,
            is_self: false,
        }
    }

    #[test]
    fn workers_come_first_and_the_leader_last() {
        let nodes = || {
            vec![
                node(1, Role::Manager, true, Reachability::Ready),
                node(2, Role::Manager, false, Reachability::Ready),
                node(3, Role::Worker, false, Reachability::Ready),
                node(4, Role::Worker, false, Reachability::Down),
            ]
        };
        let (mut done, mut order) = (BTreeSet::new(), Vec::new());
        while let Some(node) = next(nodes(), &done) {
            order.push(name(&node));
            done.insert(node.node.id);
        }
        assert_eq!(order, ["n3", "n2", "n1"]);
    }

    #[test]
    fn a_node_that_is_too_old_is_named_first() {
        let ready = |id| node(id, Role::Worker, false, Reachability::Ready);
        assert_eq!(
            check_versions(&[ready(1), node(9, Role::Worker, false, Reachability::Down)]),
            Ok(())
        );
        let refused = check_versions(&[ready(1), ready(9)]).expect_err("one node is too old");
        assert!(refused.message.contains("from another node: n9. Run"), "{refused}");
    }
}

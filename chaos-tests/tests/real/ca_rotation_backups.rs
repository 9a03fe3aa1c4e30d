//! Backups made in the middle of replacing the certificate authority (CA), while the cluster has two CAs.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, spec, wait_until};
use swarm_model::actor::Actor;
use swarm_model::authority::NewAuthority;
use swarm_model::clock::Clock as _;
use swarm_model::command::{Command, Op};
use swarm_model::meta::Revision;
use swarm_native::types::{CaStatus, Info, Written};
use swarm_net::ca::Root;
use swarm_net::clock::SystemClock;
use swarm_node::backup::{self, Facts, envelope};
use swarm_node::keys::ManagerKeys;
use swarm_state::store::Position;

use crate::support::{LONG, SOON, fails};

/// The managers' keys in the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    /// The keys of both CAs.
    Both,
    /// Only the key of the former CA: the manager had not received the new key yet.
    Former,
}

/// Rewrites the backup in `file` as if it had been made just after a replacement of the CA began.
fn begin_replacement(file: &Path, has: Keys) -> Result<()> {
    let made = backup::read(&envelope::open(&fs::read(file)?, None)?)?;
    let (mut machine, now) = (made.machine, SystemClock.now());
    let new = made.keys.root.successor(now)?;
    let op = Op::ReplaceCa(Box::new(NewAuthority {
        former: made.keys.root.cert_der().to_vec(),
        certificate: new.cert_der().to_vec(),
        bridge: made.keys.root.vouch(&new)?,
        holders: vec![made.manifest.node_id],
        tokens: Vec::new(),
    }));
    let at = Position { index: made.manifest.index + 1, term: made.manifest.term.0 };
    let actor = Actor { node: made.manifest.node_id, uid: None, user: None };
    let command = Command { request: None, at: now, actor, op, if_revision: None, admission: None };
    machine.apply(Revision(at.index), made.manifest.term, &command).0?;
    let next: Vec<Root> = (has == Keys::Both).then_some(new).into_iter().collect();
    let keys = ManagerKeys { next, ..made.keys };
    let facts = Facts { node: made.manifest.node_id, at: now, stale: false };
    fs::write(file, envelope::seal(backup::make(&machine, at, &keys, &facts)?, None)?)?;
    Ok(())
}

async fn is_restored(has: Keys) -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let web = spec::service("web", 4, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let file = cluster.scratch().join("halfway.swarmbak");
    let name = file.display().to_string();
    let dir = cluster.nodes()[0].dir.clone();
    Swarm::at(&dir, &["backup", "create", "--plain", &name]).run().await?.ok()?;
    begin_replacement(&file, has)?;

    let place = cluster.add_place()?;
    let (addr, new) = (place.addr.to_string(), place.dir.clone());
    let restore = ["backup", "restore", "--listen-addr", &addr, "--advertise-addr", &addr, &name];
    // The restore is refused while the leader runs, even though the leader has no certificate from the new CA yet.
    fails(&Swarm::at(&new, &restore).run().await?, 4, "with its leader at")?;
    cluster.node(0).lose_machine()?;
    cluster.node(2).spawn(&[&restore[..], &["--foreground"]].concat())?;
    cluster.node(2).serving().await?;
    wait_until("the worker follows", LONG, async || {
        let worker: Info = cluster.nodes()[1].info().await.ok()?;
        (worker.epoch == 2 && worker.quarantine.is_none()).then_some(())
    })
    .await?;
    if has == Keys::Former {
        let refused = Swarm::at(&new, &["join-token", "worker"]).run().await?;
        fails(&refused, 5, "run `swarm ca --rotate`")?;
        Swarm::at(&new, &["ca", "--rotate", "--timeout", "60s"]).run().await?.ok()?;
    }
    wait_until("all nodes have certificates of the newest CA", LONG, async || {
        let status: CaStatus = cluster.client(2).get("/v1/ca").await.ok()?;
        (!status.is_being_replaced && status.outdated.is_empty()).then_some(())
    })
    .await?;
    let token = Swarm::at(&new, &["join-token", "worker", "-q"]).run().await?.ok()?;
    ensure!(token.starts_with("SWMTKN"), "no join token: {token}");
    cluster.converged(2, "web", LONG).await.context("the tasks do not run")
}

#[test]
async fn a_restored_cluster_ends_the_replacement_that_had_begun() -> Result<()> {
    is_restored(Keys::Both).await
}

#[test]
async fn a_restored_cluster_without_the_new_key_replaces_its_ca_again() -> Result<()> {
    is_restored(Keys::Former).await
}

//! `swarm init`: creates a cluster with this machine as its first node.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use swarm_gate::autolock::request::AutolockRequest;
use swarm_manifest::duration;
use swarm_model::cluster::{ClusterSpec, DefaultNetwork, WorkerChanges};
use swarm_native::types::TokenAnswer;
use swarm_node::membership::interfaces;
use swarm_node::setup::{InitOptions, Prepared};

use super::autolock::{self, AutolockOptions};
use super::node_options::NodeOptions;
use super::{join_token, recover};
use crate::client::Client;
use crate::exit::Failure;
use crate::hosting::{addresses, backend, serving, systemd};
use crate::output::{line, note};

/// Start a new cluster with this machine as its first node
///
/// Creates the cluster's certificate authority and this node's identity, starts the node in the
/// background and shows how other machines join. If root runs the command on a machine with
/// systemd, the node becomes a systemd unit. SWARM_SYSTEMD=0 prevents that.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm init\n  \
    swarm init --advertise-addr eth0\n  \
    swarm init --advertise-addr 127.0.0.1 --data-dir /tmp/a     # on this machine alone\n  \
    swarm init --force-new-cluster                # the other managers are lost for good")]
pub(crate) struct Init {
    #[command(flatten)]
    node: NodeOptions,
    /// Make the stopped node in the data directory the cluster's only manager. Other managers are excluded. Unlike
    /// `swarm recover`, this option does not check whether other managers are running, and does not ask for
    /// confirmation
    #[arg(long, conflicts_with_all = [
        "advertise_addr", "listen_addr", "availability", "cert_expiry", "task_history_limit",
        "snapshot_interval", "name", "generic_resources", "devices", "engine_labels", "labels", "max_voters",
        "worker_changes", "default_network", "autolock",
    ])]
    force_new_cluster: bool,
    /// Validity of node certificates, at least 1h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2160h")]
    cert_expiry: Duration,
    /// Number of ended tasks kept in each slot
    #[arg(long, value_name = "N", default_value_t = 5)]
    task_history_limit: u32,
    /// Number of log entries between two snapshots
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    snapshot_interval: u64,
    /// Maximum number of managers that vote: 1, 3, 5 or 7
    #[arg(long, value_name = "N", default_value_t = 5)]
    max_voters: u32,
    /// Whether services and configs can be changed on workers, too: allow or refuse
    #[arg(long, value_name = "WORD", default_value = "refuse")]
    worker_changes: WorkerChanges,
    /// Network of new services without --network: host (that of their node) or isolated (one of their own)
    #[arg(long, value_name = "WORD", default_value = "host")]
    default_network: DefaultNetwork,
    #[command(flatten)]
    autolock: AutolockOptions,
}

impl Init {
    /// Whether the node runs in this process.
    pub(crate) fn is_daemon(&self) -> bool {
        self.node.foreground
    }

    /// Creates the cluster, starts the node, and shows how other machines join.
    ///
    /// # Errors
    /// When the cluster cannot be created or the node does not start. A failed attempt to create a cluster leaves
    /// nothing behind.
    pub(crate) async fn run(mut self, data_dir: &Path) -> Result<(), Failure> {
        if self.force_new_cluster {
            return self.force(data_dir).await;
        }
        let machine = interfaces::list().unwrap_or_default();
        self.node.offers.advertise_name =
            addresses::resolve(self.node.advertise_addr.as_mut(), &machine).await?;
        let (listen, advertise) =
            (self.node.listen_addr.as_ref(), self.node.advertise_addr.as_ref());
        let decided = addresses::decide(listen, advertise, None, &machine)?;
        let lock = self.autolock.of_new()?;
        let key = lock.as_ref().map(|it| it.1.text());
        let prepared = backend::init(&InitOptions {
            autolock: lock,
            data_dir: data_dir.to_owned(),
            listen: decided.listen,
            advertise: decided.advertise,
            availability: self.node.availability,
            spec: ClusterSpec {
                task_history_limit: self.task_history_limit,
                snapshot_interval: self.snapshot_interval,
                cert_expiry_ms: duration::millis(self.cert_expiry),
                max_voters: self.max_voters,
                worker_changes: self.worker_changes,
                timing: None,
                default_network: self.default_network,
                api_listen: false,
                oidc: None,
                routing: None,
            },
            labels: self.node.labels(),
            offers: self.node.offers.offers(),
        })?;
        match &key {
            // The output of a daemon usually goes to a log on the same disk.
            Some(_) if self.node.foreground => note("save the key that `swarm unlock-key` shows"),
            Some(key) => autolock::show_key(key, false)?,
            None => {}
        }
        let announce = async |client: &Client| {
            announce(client, &prepared).await?;
            let Some(request) = self.autolock.request().filter(|_| key.is_some()) else {
                return Ok(());
            };
            // Without a keyring, the node has started with plain files.
            if !swarm_node::autolock::is_on(data_dir) {
                autolock::send(client, &AutolockRequest { unlock_key: key.clone(), ..request })
                    .await?;
            }
            // A daemon keeps its own handling of signals.
            if self.node.foreground {
                Ok(())
            } else {
                Box::pin(autolock::settle(client, true, false)).await
            }
        };
        if self.node.foreground {
            return serving::in_foreground(data_dir, announce).await;
        }
        let (client, _daemon) = serving::in_background(data_dir, true).await?;
        announce(&client).await?;
        super::doctor::warn_about_machine(data_dir);
        systemd::advice_without_unit().into_iter().for_each(note);
        Ok(())
    }
}

impl Init {
    /// Implements `--force-new-cluster`: restarts the cluster from the data of the stopped node, with that node as
    /// the only manager.
    async fn force(self, data_dir: &Path) -> Result<(), Failure> {
        line(recover::text(&backend::examine(data_dir)?).trim_end())?;
        let report = backend::force(data_dir)?;
        if self.node.foreground {
            // If the start fails, the data directory is kept. Only a new node's directory is removed after a
            // failed start.
            return backend::run_daemon(data_dir, &Default::default()).await;
        }
        let client = recover::start(data_dir).await?;
        let info = recover::leads(&client, &report, None).await?;
        line(&recover::done(&report, &info))
    }
}

async fn announce(client: &Client, prepared: &Prepared) -> Result<(), Failure> {
    let worker = serving::token(client, "worker").await?;
    let manager = serving::token(client, "manager").await?;
    line(text(prepared, &worker, &manager).trim_end())
}

fn text(prepared: &Prepared, worker: &TokenAnswer, manager: &TokenAnswer) -> String {
    format!(
        "Cluster initialized: this node ({}) is its first manager.\n\n{}\n{}\n\
         `swarm join-token worker|manager` shows this again.\n",
        prepared.node_id,
        join_token::text(worker),
        join_token::text(manager),
    )
}

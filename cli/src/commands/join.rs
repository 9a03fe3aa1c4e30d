//! `swarm join`: this machine becomes a node of an existing cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use swarm_net::ca::JoinToken;
use swarm_net::tunnel::Host;
use swarm_node::membership::interfaces;
use swarm_node::setup::{JoinOptions, Prepared};
use swarm_options::address;

use super::node_options::NodeOptions;
use crate::client::Client;
use crate::commands::text_file;
use crate::exit::{Exit, Failure};
use crate::hosting::{addresses, backend, serving, systemd};
use crate::output::{line, note};

/// Join this machine to a cluster
///
/// The token decides whether the node becomes a worker, a manager or a witness. The token also identifies the
/// cluster's certificate authority, so this machine sends secrets only to members of that cluster.
///
/// Root on a worker can read everything that the cluster stores. If `swarm update --worker-changes` allows it,
/// root on a worker can also change services and configs, and so run any program as any user on every node.
///
/// Give the address of any manager. During an election, the command waits for up to 20 s.
///
/// If UDP gets no answer, the node uses TCP to a manager with --listen-tcp: at port 443 or the given port, and
/// through HTTPS_PROXY if that is set.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm join --token SWMTKN-1-... 10.0.0.1:2377\n  \
    swarm join --token SWMTKN-1-... 10.0.0.1 10.0.0.2 10.0.0.3\n  \
    HTTPS_PROXY=http://proxy:3128 swarm join --token SWMTKN-1-... hub.example.org\n  \
    swarm join --token-file ./token 10.0.0.1\n  \
    swarm join --token SWMTKN-1-... --data-dir /tmp/b --listen-addr 127.0.0.2:2377 127.0.0.1")]
pub(crate) struct Join {
    /// Join token, from `swarm join-token`
    #[arg(long, value_name = "TOKEN", value_parser = backend::token)]
    #[arg(required_unless_present = "token_file", conflicts_with = "token_file")]
    token: Option<JoinToken>,
    /// File with the join token; `-` is stdin
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Managers of the cluster; one of them has to answer [default port: 2377]
    #[arg(required = true, value_name = "HOST:PORT", value_parser = address::remote)]
    managers: Vec<(String, u16)>,
    /// Link of a worker: normal, or metered for a few megabytes a day
    #[arg(long, value_name = "WORD", default_value_t)]
    link: swarm_model::node::NodeLink,
    #[command(flatten)]
    node: NodeOptions,
}

impl Join {
    /// Whether the node runs in this process.
    pub(crate) fn is_daemon(&self) -> bool {
        self.node.foreground
    }

    /// The token from `--token` or `--token-file`.
    fn read_token(&self) -> Result<JoinToken, Failure> {
        match (self.token, &self.token_file) {
            (Some(token), _) => Ok(token),
            (None, Some(path)) => read_token(path),
            (None, None) => Err(Failure::usage("give a token with --token or --token-file")),
        }
    }

    /// Joins the cluster, starts the node, and shows its id and role.
    ///
    /// # Errors
    /// The reason for the failure. A failed attempt leaves nothing behind on this machine.
    pub(crate) async fn run(mut self, data_dir: &Path) -> Result<(), Failure> {
        let token = self.read_token()?;
        let managers = resolve(&self.managers).await?;
        let machine = interfaces::list().unwrap_or_default();
        let source =
            managers.iter().flat_map(|it| &it.1).copied().find_map(interfaces::source_towards);
        self.node.offers.advertise_name =
            addresses::resolve(self.node.advertise_addr.as_mut(), &machine).await?;
        let (listen, advertise) =
            (self.node.listen_addr.as_ref(), self.node.advertise_addr.as_ref());
        let decided = addresses::decide(listen, advertise, source, &machine)?;
        let prepared = backend::join(&JoinOptions {
            link: self.link,
            data_dir: data_dir.to_owned(),
            listen: decided.listen,
            advertise: Some(decided.advertise),
            availability: self.node.availability,
            token,
            managers,
            labels: self.node.labels(),
            offers: self.node.offers.offers(),
        })
        .await?;
        if self.node.foreground {
            let announce = async |_: &Client| line(&text(&prepared));
            return serving::in_foreground(data_dir, announce).await;
        }
        let (client, _daemon) = serving::in_background(data_dir, true)
            .await
            .map_err(|failure| member_left(failure, &prepared))?;
        serving::until_ready(&client).await;
        line(&text(&prepared))?;
        super::doctor::warn_about_machine(data_dir);
        systemd::advice_without_unit().into_iter().for_each(note);
        Ok(())
    }
}

/// Reads a file that contains a token and optional white space.
fn read_token(path: &Path) -> Result<JoinToken, Failure> {
    let failed = |error: String| {
        Failure::usage(format!("cannot read the join token in {}: {error}", text_file::name(path)))
    };
    backend::token(&text_file::read(path)?).map_err(failed)
}

/// Adds a hint to `failure`: the cluster already lists the node as a member, and only a manager can remove the
/// node.
fn member_left(failure: Failure, prepared: &Prepared) -> Failure {
    // A daemon that is only slow keeps running, and the node stays a member.
    if failure.exit == Exit::TimedOut {
        return failure;
    }
    let hint = format!(
        "{failure}; the cluster already lists this node: on a manager, run `swarm node rm --force \
         {}`, then join again",
        prepared.node_id
    );
    Failure::new(failure.exit, hint)
}

fn text(prepared: &Prepared) -> String {
    format!("This node joined the cluster as a {}: {}", prepared.role, prepared.node_id)
}

/// Resolves the managers' host names to addresses. Fails only if none can be resolved, and no proxy is set.
async fn resolve(managers: &[(String, u16)]) -> Result<Vec<(Host, Vec<SocketAddr>)>, Failure> {
    let mut found = Vec::new();
    let mut failed = Vec::new();
    for (host, port) in managers {
        let addresses = swarm_web::host_addresses(host, *port).await;
        let addresses = addresses.inspect_err(|error| failed.push(format!("{host}: {error}")));
        found.push((Host { name: host.clone(), port: *port }, addresses.unwrap_or_default()));
    }
    let has_proxy = ["HTTPS_PROXY", "https_proxy"].iter().any(|it| std::env::var_os(it).is_some());
    if failed.len() == found.len() && !has_proxy {
        let message = format!("no manager address can be resolved: {}", failed.join("; "));
        return Err(Failure::usage(message));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_from_its_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("token");
        let token = JoinToken::new([1; 32], [2; 16]);
        for text in [format!("{token}"), format!("\u{feff}{token}\r\n")] {
            std::fs::write(&path, text).expect("written");
            assert!(read_token(&path).expect("a token").opens(&[2; 16]));
        }
        std::fs::write(&path, "SWMTKN-1-").expect("written");
        let error = read_token(&path).expect_err("the token is incomplete").to_string();
        assert!(
            error.contains(&path.display().to_string()) && error.contains("cut off"),
            "{error}"
        );
    }
}

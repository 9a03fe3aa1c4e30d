//! `swarm daemon`: runs the node; started by systemd, `init` and `join`.

use std::path::{Path, PathBuf};

use clap::Args;
use swarm_options::address::{self, LocalAddress};

use crate::commands::node_options::OfferOptions;
use crate::exit::Failure;
use crate::hosting::{backend, daemon_log, systemd, upgrade};
use crate::output;

/// Run the node of a data directory; `init` and `join` start this command
///
/// Runs until SIGTERM or SIGINT. Tasks continue without the daemon, and the next daemon takes them
/// over. When the machine shuts down, the daemon stops its tasks (stop signal, grace period,
/// --post), and the next daemon starts them again. SWARM_LOG sets the log level on stderr (default:
/// info).
///
/// Without the daemon, tasks whose volumes have --on-node-loss restore may be killed after that time.
///
/// If the start fails for a temporary reason, the daemon logs the reason and retries. Temporary reasons are a
/// missing address, a port in use (retried for 10 s), a data directory that is not mounted (retried for 30 s), and
/// a full or read-only disk. On any other failure, the daemon exits with code 1.
///
/// --advertise-addr, --listen-tcp, --generic-resource, --device and --engine-label change the node's stored
/// settings.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm daemon --data-dir /var/lib/swarm\n  \
    swarm daemon --generic-resource licence=2     # what the node offers from now on\n  \
    SWARM_LOG=swarm_raft=debug,info swarm daemon\n  \
    swarm daemon --renew-unit                     # after an upgrade")]
pub(crate) struct Daemon {
    /// Detach from the terminal's session
    #[arg(long, hide = true)]
    new_session: bool,
    /// Only write the systemd unit for this version; the unit takes effect at the next start
    #[arg(long)]
    renew_unit: bool,
    /// Only print the systemd unit that runs the given program; used for building packages
    #[arg(long, value_name = "PROGRAM", hide = true)]
    print_unit: Option<PathBuf>,
    /// Only stop the tasks of a stopped node, as a shutdown of the machine does; the next daemon starts them
    /// again. Used when the package is removed
    #[arg(long, hide = true)]
    stop_tasks: bool,
    /// New address of this node for other nodes; stored in the node's settings
    #[arg(long, value_name = "IP|IFACE|NAME[:PORT]", value_parser = address::local)]
    advertise_addr: Option<LocalAddress>,
    #[command(flatten)]
    offers: OfferOptions,
}

impl Daemon {
    /// Runs the node.
    ///
    /// # Errors
    /// The reason if the node cannot start or has to stop.
    pub(crate) async fn run(self, data_dir: &Path) -> Result<(), Failure> {
        if self.renew_unit {
            return renew_unit(data_dir);
        }
        if let Some(program) = &self.print_unit {
            return output::raw(systemd::unit(program, data_dir)?.as_bytes());
        }
        if self.stop_tasks {
            return backend::stop_for_now(data_dir).await;
        }
        if self.new_session {
            // Fails if the process already leads a process group or a session, which is fine.
            let _led = rustix::process::setsid();
        }
        daemon_log::take_stderr(data_dir)?;
        upgrade::resume(data_dir);
        if let Some(addr) = &self.advertise_addr {
            backend::readdress(data_dir, addr).await?;
        }
        backend::run_daemon(data_dir, &self.offers.offers()).await
    }
}

/// Rewrites the systemd unit of an existing node.
fn renew_unit(data_dir: &Path) -> Result<(), Failure> {
    let program = std::env::current_exe()
        .map_err(|error| Failure::failed(format!("cannot find this program's file: {error}")))?;
    let name = systemd::renew(&program, data_dir)?;
    output::note(&format!(
        "{name} was rewritten and takes effect at the next start: systemctl restart {name}"
    ));
    Ok(())
}

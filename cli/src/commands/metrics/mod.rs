//! `swarm metrics`: the files for Prometheus and Grafana.

mod config;

use clap::Subcommand;

use crate::exit::Failure;
use crate::global::Global;
use crate::output;

/// Connect Prometheus and Grafana
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm metrics config >> prometheus.yml")]
pub(crate) enum Metrics {
    Config(config::Config),
    /// Print alerting rules for Prometheus
    #[command(after_help = "Example:\n  swarm metrics rules > swarm-rules.yml")]
    Rules,
    /// Print a board for Grafana
    #[command(after_help = "Example:\n  swarm metrics board > swarm-board.json")]
    Board,
}

impl Metrics {
    /// Runs the command.
    ///
    /// # Errors
    /// When the node refuses or does not answer, or a file cannot be written.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Config(command) => command.run(&global.client()?, global.namespace()?).await,
            Self::Rules => output::raw(include_bytes!("../../../../packaging/metrics/rules.yml")),
            Self::Board => output::raw(include_bytes!("../../../../packaging/metrics/board.json")),
        }
    }
}

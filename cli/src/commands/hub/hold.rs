//! `swarm hub hold`: keeps the hub's fleets from changing this site during local work.

use std::time::Duration;

use clap::Args;
use swarm_federation::site::HubStatus;
use swarm_manifest::duration;

use crate::exit::Failure;
use crate::global::Global;
use crate::output;

/// Stop releases and the correction of drift on this site for a while
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm hub hold --for 8h\n  swarm hub hold --end")]
#[group(required = true, multiple = false)]
pub(crate) struct Hold {
    /// How long the hold lasts, at most a year
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
    span: Option<Duration>,
    /// End the hold now
    #[arg(long)]
    end: bool,
}

impl Hold {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let seconds = self
            .span
            .filter(|_| !self.end)
            .unwrap_or_default()
            .as_millis()
            .div_ceil(1000)
            .to_string();
        let client = global.client()?.everywhere();
        let status: HubStatus = client.post("/v1/hub/hold", &[("seconds", &seconds)], &()).await?;
        output::line(&match status.held_until {
            Some(end) => {
                format!("Releases and corrections wait until {end}, or `swarm hub hold --end`.")
            }
            None => "Releases and corrections continue.".to_owned(),
        })
    }
}

//! `swarm fleet status` and `swarm fleet history`: a rollout by wave and site, and the earlier releases.

use clap::Args;
use swarm_fleet::status::{RolloutState, SiteRollout};
use swarm_model::name::Name;
use swarm_model::ordering::OrderBy as _;
use swarm_native::types::{FleetEntry, ReleaseEntry};

use super::text;
use crate::client::Client;
use crate::clock;
use crate::exit::Failure;
use crate::output::format::Format;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::output::{self, inspect, table};

const ROWS_MAX: usize = 50;

/// Show the rollout of a fleet, by wave and by site
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  swarm fleet status pos\n  swarm fleet status pos --format '{{.Status.Phase}}'"
)]
pub(crate) struct Status {
    /// Name of the fleet
    #[arg(value_name = "FLEET")]
    name: Name,
    /// List all sites, instead of the 50 that most need attention
    #[arg(short, long)]
    all: bool,
    /// Print as json, or with a template
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Status {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let fleet: FleetEntry = client.get(&format!("/v1/fleets/{}", self.name), &[]).await?;
        if let Some(format) = self.format.filter(|it| *it != Format::Table) {
            return inspect::one(&serde_json::json!(fleet), &format);
        }
        let status = &fleet.status;
        let mut lines =
            vec![format!("Release {} of {}: {}", status.release, fleet.name, text::phase(&fleet))];
        lines.extend((!status.reason.is_empty()).then(|| format!("Reason: {}", status.reason)));
        lines.push(format!("Sites ({}): {}", fleet.spec.sites, text::sites_by_state(&fleet)));
        lines.extend(fleet.spec.rules.window.map(|it| format!("Window: {it}")));
        for (number, wave) in (1..).zip(&status.waves).filter(|_| status.waves.len() > 1) {
            lines.push(format!("Wave {number} ({}): {}", wave.wave, text::counts(&wave.counts)));
        }
        let mut sites = Vec::from_iter(&status.sites);
        sites.order_by_key(|it| urgency(it));
        sites.truncate(if self.all { usize::MAX } else { ROWS_MAX });
        let headers = ["SITE", "WAVE", "STATE", "RELEASE", "SEEN", "DETAILS"];
        lines.extend([
            String::new(),
            table::render(&headers, &Vec::from_iter(sites.iter().map(|it| row(it)))),
        ]);
        if sites.len() < status.sites.len() {
            lines.push(format!("--all shows all {} sites", status.sites.len()));
        }
        output::line(&lines.join("\n"))
    }
}

fn urgency(site: &SiteRollout) -> u8 {
    match site.state {
        RolloutState::Failed
        | RolloutState::Silent
        | RolloutState::Refused
        | RolloutState::Ahead => 0,
        RolloutState::Done if site.healthy && !site.drifted => 3,
        RolloutState::Queued | RolloutState::Skipped => 3,
        _ => 2 - u8::from(site.online),
    }
}

fn row(site: &SiteRollout) -> Vec<String> {
    let is_unhealthy =
        site.state == RolloutState::Done && site.online && !site.healthy && !site.removing;
    let marks =
        [(site.removing, "removal"), (is_unhealthy, "unhealthy"), (site.drifted, "drifted")];
    let shares = text::pairs(&site.shares);
    let details = marks.iter().filter(|it| it.0).map(|it| it.1).chain([&*shares, &*site.message]);
    vec![
        site.site.to_string(),
        site.wave.map(|it| (it + 1).to_string()).unwrap_or_default(),
        text::word(&site.state),
        site.running.map(|it| it.to_string()).unwrap_or_default(),
        text::seen(site.online, site.seen),
        Vec::from_iter(details.filter(|it| !it.is_empty())).join("; "),
    ]
}

/// List the releases that the hub keeps of a fleet
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm fleet history pos")]
pub(crate) struct History {
    /// Name of the fleet
    #[arg(value_name = "FLEET")]
    name: Name,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 6] = [
    ("Number", "RELEASE", Cut::No),
    ("Kind", "KIND", Cut::No),
    ("Phase", "ROLLOUT", Cut::No),
    ("Created", "CREATED", Cut::No),
    ("Author", "AUTHOR", Cut::No),
    ("Note", "NOTE", Cut::Text),
];

impl Row for ReleaseEntry {
    const KEY: &str = "Number";

    fn cell(&self, field: &str) -> Option<String> {
        (field == "Created").then(|| clock::ago(self.created))
    }
}

impl History {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let fleet: FleetEntry =
            client.get(&format!("/v1/fleets/{}", self.name), &[("sites", "false")]).await?;
        list::show(&fleet.releases, &COLUMNS, &self.show)
    }
}

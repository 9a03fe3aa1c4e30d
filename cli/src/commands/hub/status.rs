//! `swarm hub status`: this site's link and fleets, as the site itself sees them.

use clap::Args;
use serde_json::json;
use swarm_federation::site::HubStatus;
use swarm_fleet::{FleetReport, Stage};
use swarm_model::access::hub::HubRights;

use crate::exit::Failure;
use crate::global::Global;
use crate::output::format::Format;
use crate::output::{self, escape, inspect, table};

/// Show the link to the hub, and the fleets on this site; works without the hub
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm hub status\n  swarm hub status --format '{{.Online}}'")]
pub(crate) struct Status {
    /// json, or a template such as '{{.Online}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Status {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let status: HubStatus = global.client()?.everywhere().get("/v1/hub", &[]).await?;
        if let Some(format) = self.format.filter(|it| *it != Format::Table) {
            return inspect::one(&json!(status), &format);
        }
        let HubStatus {
            name, rights, requires_key, link, labels, time, held_until, summary, ..
        } = status;
        let labels: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let lines = [
            ("Site:", name),
            ("Link:", link),
            (
                "Rights:",
                format!("{rights}{}", if requires_key { ", signed releases only" } else { "" }),
            ),
            ("Labels:", labels.join(", ")),
            ("Time:", time),
            ("Hold:", held_until.map(|end| format!("until {end}")).unwrap_or_default()),
        ];
        for (title, text) in lines.iter().filter(|it| !it.1.is_empty()) {
            output::line(&format!("{title:8}{}", escape::one_line(text)))?;
        }
        let mut rows: Vec<_> = summary.fleets.iter().map(row).collect();
        rows.sort();
        if !rows.is_empty() {
            let headers = ["FLEET", "RUNNING", "HEALTH", "RELEASE", "STAGE", "MESSAGE"];
            output::line(&format!("\n{}", table::render(&headers, &rows).trim_end()))?;
        }
        if rights == HubRights::Tenants
            && summary.fleets.iter().any(|it| it.fleet.namespace.is_default())
        {
            output::line(
                "\nFleets without a namespace run in `hub` here: see `swarm -n hub service ls`.",
            )?;
        }
        if summary.omitted > 0 {
            output::line(&format!("and {} more", summary.omitted))?;
        }
        summary.notes.iter().for_each(|it| output::warning(it));
        Ok(())
    }
}

fn row(report: &FleetReport) -> Vec<String> {
    let FleetReport { fleet, number, stage, running, message, .. } = report;
    let health = match (report.healthy, report.drifted) {
        _ if running.is_none() && *stage != Stage::Soaking => "-",
        (false, _) => "unhealthy",
        (true, true) => "drifted",
        (true, false) => "healthy",
    };
    vec![
        if fleet.namespace.is_default() { fleet.name.to_string() } else { fleet.to_string() },
        running.map_or("-".to_owned(), |it| it.to_string()),
        health.to_owned(),
        number.to_string(),
        format!("{stage:?}").to_lowercase(),
        message.clone(),
    ]
}

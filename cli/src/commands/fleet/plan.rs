//! `swarm fleet plan`: shows what a deploy would do, once for all sites with equal results.

use clap::Args;
use swarm_model::ordering::OrderBy as _;
use swarm_native::types::{Difference, FleetChange, SiteGroup};

use super::deploy::{Declaration, Deploy};
use super::{rollout, text};
use crate::client::Client;
use crate::commands::service::difference_lines;
use crate::exit::Failure;
use crate::output::format::Format;
use crate::output::{self, inspect};

const GROUPS_MAX: usize = 20;

/// Show what `fleet deploy` with the same options would change, compared with the newest release
///
/// The exit code is 1 if a site could not use the release.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  swarm fleet plan pos -f compose.yaml --override region==de:de.yaml"
)]
pub(crate) struct Plan {
    #[command(flatten)]
    declaration: Declaration,
    /// Print as json, or with a template like '{{.Changed}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl From<Deploy> for Plan {
    fn from(deploy: Deploy) -> Self {
        Self { declaration: deploy.declaration, format: deploy.dry_run.format }
    }
}

impl Plan {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut request, content) = self.declaration.read(client).await?;
        request.content = content.encode().into();
        let mut plan = rollout::send(client, &self.declaration.name, &request, true).await?;
        plan.groups.order_by_key(|it| (it.error.is_none(), std::cmp::Reverse(it.sites.len())));
        plan.warnings.iter().for_each(|it| output::warning(it));
        match self.format.unwrap_or_default() {
            Format::Table => output::line(&lines(&plan).join("\n"))?,
            format => inspect::one(&serde_json::json!(plan), &format)?,
        }
        let refusing = plan.groups.into_iter().filter(|it| it.error.is_some());
        match Vec::from_iter(refusing.flat_map(|it| it.sites)) {
            none if none.is_empty() => Ok(()),
            all => Err(Failure::failed(format!(
                "{} would refuse the release",
                text::sites(&all, all.len())
            ))),
        }
    }
}

fn lines(plan: &FleetChange) -> Vec<String> {
    let indented = |all: &[Difference]| {
        Vec::from_iter(difference_lines(all).iter().map(|it| format!("    {it}")))
    };
    let mut lines = vec![match plan.changed {
        true => format!("would make release {}", plan.release),
        false => format!("would change nothing: release {} is the same", plan.release),
    }];
    lines.extend(indented(&plan.options));
    lines.extend(
        plan.shares
            .iter()
            .map(|(service, it)| format!("replicas of {service}: {}", text::pairs(it))),
    );
    for SiteGroup { sites, created, updated, removed, error } in plan.groups.iter().take(GROUPS_MAX)
    {
        lines.push(format!("{}:", text::sites(sites, sites.len())));
        let start = lines.len();
        lines.extend(error.iter().flat_map(|it| it.lines()).map(|it| format!("  error: {it}")));
        lines.extend(created.iter().map(|it| format!("  create {it}")));
        for (name, differences) in updated {
            lines.push(format!("  update {name}"));
            lines.extend(indented(differences));
        }
        lines.extend(removed.iter().map(|it| format!("  remove {it}")));
        lines.extend((lines.len() == start).then(|| "  no change".to_owned()));
    }
    if plan.groups.len() > GROUPS_MAX {
        lines.push(format!("--format json shows all {} groups", plan.groups.len()));
    }
    if let count @ 1.. = plan.emptied.len() {
        let sites = text::sites(&plan.emptied, count);
        lines.push(format!(
            "{sites}:\n  remove the fleet, except its volumes; this needs --confirm {count}"
        ));
    }
    lines
}

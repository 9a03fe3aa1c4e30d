//! `swarm dev --sites`: makes the temporary cluster a hub, joins clusters of one node to it, and deploys a fleet.

use std::path::Path;

use clap::{Command, FromArgMatches as _, Subcommand as _};
use serde_json::{Value, json};
use swarm_manifest::words::quote;

use super::cluster::DevCluster;
use crate::client::Client;
use crate::commands::fleet::Fleet;
use crate::exit::{Exit, Failure};
use crate::output::progress::Progress;
use crate::output::{self, line};

const EXAMPLE: &str = include_str!("fleet.yaml");
/// The towns after which the sites are named, with their regions.
const TOWNS: [(&str, &str); 3] = [("berlin", "de"), ("lyon", "fr"), ("hamburg", "de")];

/// Starts the sites, and deploys `file` or the example to them. Returns the commands to try.
pub(super) async fn start(
    hub: &DevCluster,
    sites: &mut [DevCluster],
    file: Option<&Path>,
) -> Result<Vec<String>, Failure> {
    let (client, progress) = (hub.client()?, Progress::new(false));
    for ((number, site), (town, region)) in (1..).zip(&mut *sites).zip(TOWNS.iter().cycle()) {
        let name = format!("{town}-{number}");
        progress.show(&format!("starting site {name}"));
        site.start(&Progress::new(true)).await?;
        let ring = if number == 1 { "canary" } else { "stable" };
        let labels = json!({"Labels": {"kind": "store", "region": region, "ring": ring}});
        let token: Value = client.post("/v1/site-tokens/create", &[], &labels).await?;
        let joining = json!({"Token": token["Token"], "Name": name, "Rights": "admin"});
        let _joined: Value = site.client()?.post("/v1/hub/join", &[], &joining).await?;
    }
    drop(progress);
    let example = hub.scratch().join("fleet.yaml");
    std::fs::write(&example, EXAMPLE)
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", example.display())))?;
    let file = file.unwrap_or(&example).to_string_lossy();
    let deploy = ["deploy", "pos", "-f", &file, "--sites", "kind==store", "--timeout", "1m"];
    match fleet(&client, &deploy).await {
        Err(failure) if failure.exit == Exit::TimedOut => output::warning(&failure.to_string()),
        deployed => deployed?,
    }
    line("")?;
    fleet(&client, &["status", "pos"]).await?;
    Ok(vec![
        format!("export SWARM_HOST={}", quote(&hub.last_manager()?.destination().to_string())),
        "swarm site ls".to_owned(),
        "swarm --sites region==de service ls".to_owned(),
        "swarm --site berlin-1 service logs pos".to_owned(),
        format!(
            "swarm fleet deploy pos -f {} --waves ring==canary,100% --soak 5s --force",
            quote(&file)
        ),
        "swarm fleet status pos".to_owned(),
    ])
}

/// Runs `swarm fleet` with these arguments.
async fn fleet(hub: &Client, arguments: &[&str]) -> Result<(), Failure> {
    let parser = Fleet::augment_subcommands(Command::new("fleet").no_binary_name(true));
    let command =
        parser.try_get_matches_from(arguments).and_then(|it| Fleet::from_arg_matches(&it));
    let command = command.map_err(|error| Failure::usage(error.to_string()))?;
    Box::pin(command.run_with(hub.clone())).await
}

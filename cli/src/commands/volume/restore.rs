//! `swarm volume restore`: replaces the data of volumes by a snapshot or a backup.

use clap::Args;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::volume::VolumeSpec;
use swarm_native::types::{RestoreRequest, Restoring, Written};
use swarm_options::timestamp;

use super::backup::PATIENCE;
use crate::client::Client;
use crate::clock;
use crate::commands::object;
use crate::exit::{Exit, Failure};
use crate::output::{line, note, warning};

/// Replace the data of volumes by a backup or a snapshot
///
/// The tasks run on the old data until the new data are complete, and then restart. The old data stay for 24 hours
/// as a snapshot. Without --at and --from, the newest copy is restored.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm volume restore pgdata --at 14:00\n  \
    swarm volume restore pgdata uploads --node box2")]
pub(crate) struct Restore {
    /// Names or ids, or the absolute paths of folders
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// The last copy up to this time, like 14:00, '2026-01-31 14:00' or 2h (ago)
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// The copy with this name in `swarm volume backups`
    #[arg(long, value_name = "NAME", conflicts_with = "at")]
    from: Option<String>,
    /// Only the data of this slot
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    slot: Option<u32>,
    /// The node that gets the data; needed if the volume's node is down
    #[arg(long)]
    node: Option<String>,
    /// Stop the tasks and delete the present data first, if the disk has no room for both
    #[arg(long)]
    discard_old: bool,
    /// Create this volume for the copy, and leave the present data in service
    #[arg(long, value_name = "NEW", conflicts_with = "discard_old")]
    into: Option<Name>,
}

impl Restore {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self { volumes, at, from, slot, node, discard_old, into } = self;
        let at = at
            .map(|it| timestamp::parse_end(&it, clock::now(), &clock::zone()))
            .transpose()
            .map_err(Failure::usage)?;
        let request = RestoreRequest {
            at,
            from,
            slot,
            node,
            discard_old,
            with: volumes[1..].to_vec(),
            ..RestoreRequest::default()
        };
        let Some(new) = into else {
            restore(client, &volumes[0], &request).await?;
            return line(&volumes.join("\n"));
        };
        let [source] = &volumes[..] else {
            return Err(Failure::usage("--into takes the copy of one volume"));
        };
        let spec = VolumeSpec::new(new, Default::default());
        let created: Written = client.post("/v1/volumes/create", &[], &spec).await?;
        let request = RestoreRequest { source: Some(source.clone()), ..request };
        let done = restore(client, &created.id, &request).await;
        // After a lost connection, the restore may go on.
        if done.as_ref().is_err_and(|failure| failure.exit != Exit::Unreachable) {
            client.delete(&object::path(Kind::Volume, &created.id), &[]).await.ok();
        }
        done.and_then(|()| line(spec.name.as_str()))
    }
}

async fn restore(client: &Client, volume: &str, request: &RestoreRequest) -> Result<(), Failure> {
    let path = object::path(Kind::Volume, volume) + "/restore";
    let begun: Restoring = client.post_within(&path, &[], request, PATIENCE).await?;
    begun.warnings.iter().for_each(|it| warning(it));
    for point in begun.points {
        note(&format!(
            "Restoring {} ({}) of {}.",
            point.name,
            point.kind,
            clock::local(point.time)
        ));
    }
    for id in begun.transfers {
        super::progress::follow(client, id).await?;
    }
    Ok(())
}

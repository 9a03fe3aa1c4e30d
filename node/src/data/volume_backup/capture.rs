//! Gets the files of a run's volumes as of one instant. Blocking.

use std::sync::Arc;

use swarm_model::id::ObjectId;
use swarm_repository::Draft;
use swarm_volumes::{Error, Pass, SnapshotKind, converge};
use tokio::time::Instant;

use super::job::Job;
use super::rest::{Moment, with_writers};
use super::source::{Source, Temporary};
use crate::data::part::Custody;

/// Completes the drafts or the snapshots among `sources`, during one rest of their writers.
pub(super) fn capture(
    custody: &Arc<Custody>,
    sources: &mut [(Arc<Job>, Source)],
) -> Result<Moment, String> {
    let (mut drafts, mut snapshots, mut resting, mut live) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (job, source) in sources {
        match source {
            Source::Cluster(..) | Source::Live(_) => {
                live.push(job.id);
                continue;
            }
            Source::Draft(draft, _) => drafts.push((&**job, &mut **draft)),
            Source::Snapshot(place) => snapshots.push((job.id, place)),
        }
        resting.push(job.id);
    }
    resting.dedup();
    if resting.is_empty() {
        return Moment::now(custody, &live);
    } else if snapshots.is_empty() {
        return complete(custody, &resting, &mut drafts);
    }
    let name = format!("backup-{:x}", custody.draw());
    let (made, moment) = with_writers(custody, &resting, |writers, limit| {
        custody.volumes.snapshot(
            &resting,
            &name,
            SnapshotKind::Temporary,
            custody.clock.now(),
            limit,
            writers,
        )
    })?;
    let made = Vec::from_iter(
        made.into_iter()
            .map(|snapshot| Arc::new(Temporary { worker: Arc::clone(custody), snapshot })),
    );
    for (id, place) in snapshots {
        *place = made.iter().find(|it| it.snapshot.volume == id).cloned();
    }
    Ok(moment)
}

fn complete(
    custody: &Custody,
    ids: &[ObjectId],
    drafts: &mut [(&Job, &mut Draft)],
) -> Result<Moment, String> {
    let mut refresh = |pass, deadline| {
        let read = drafts
            .iter_mut()
            .try_for_each(|(job, draft)| job.repository.refresh(draft, pass, deadline));
        read.map_err(|error| match error {
            swarm_repository::Error::Torn(entry) => Error::Torn { entry },
            swarm_repository::Error::Late => Error::FrozenTooLong,
            other => Error::Other(other.to_string()),
        })
    };
    let done = with_writers(custody, ids, |writers, limit| {
        converge(&mut || refresh(Pass::Live, None))?;
        writers.freeze().map_err(Error::Other)?;
        let read = refresh(Pass::Still(swarm_volumes::now()), Instant::now().checked_add(limit));
        read.and(writers.thaw().map_err(Error::Other))
    });
    done.map(|((), moment)| moment)
}

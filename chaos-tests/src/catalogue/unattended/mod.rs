//! The faults of a site where nobody can help, one after the other, while clients write rows into a database.

mod image;
mod rows;
mod store;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_testing::needs::{BUSYBOX, MACHINES, NETWORKS, SERVERS};

use super::requirements::{CPU_GROUPS, disks};
use super::{Ask, Run, Scenario, Sheet};
use crate::real::{Stopwatch, processes};
use store::{DISK_MIB, IMAGE, PROGRAMS, Programs, RESTART_DELAY, Store};

const SECOND: Duration = Duration::from_secs(1);
/// Time in which a leader would act on a node that has gone silent or has returned.
const REACTION: Duration = Duration::from_secs(6);

pub(super) const ALL: [Scenario; 2] = [
    Scenario {
        number: 86,
        name: "unattended",
        injects: "the machine of PostgreSQL: cut off for 1, 10 and 600 s, no quorum, programs killed, a boot alone, a full disk",
        figure: "no acknowledged row is missing, no second database, no needless restart; a crash is healed in ≤ 1 s",
        needs: &[NETWORKS, MACHINES, SERVERS, BUSYBOX, disks::<{ 3 * DISK_MIB }>()],
        run: Run::Real(|ask| Box::pin(run(ask, Speed::Full))),
    },
    Scenario {
        number: 87,
        name: "unattended-slow",
        injects: "the same, and that machine has 2 % of a core for its daemon and all its programs",
        figure: "the same, without a time limit for crashes",
        needs: &[NETWORKS, MACHINES, SERVERS, BUSYBOX, disks::<{ 3 * DISK_MIB }>(), CPU_GROUPS],
        run: Run::Real(|ask| Box::pin(run(ask, Speed::Slow))),
    },
];

/// The speed of the machine with the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Speed {
    Full,
    Slow,
}

async fn run(ask: Ask, speed: Speed) -> Result<Sheet> {
    let (request, pause, patience) = match speed {
        Speed::Full => (2 * SECOND, SECOND, 120 * SECOND),
        Speed::Slow => (30 * SECOND, 20 * SECOND, 900 * SECOND),
    };
    let (mut sheet, mut store) = (Sheet::default(), Store::open(request, patience).await?);
    let writers: Vec<_> = store.tills.iter().map(|till| till.keep_writing(pause)).collect();
    if speed == Speed::Slow {
        store.slow_down()?;
    }
    for time in [SECOND, 10 * SECOND, ask.seconds(600, 20)] {
        cut(&mut store, &mut sheet, time).await.with_context(|| format!("a cut of {time:?}"))?;
    }
    no_quorum(&mut store, &mut sheet).await.context("without a quorum")?;
    alone(&mut store, &mut sheet, speed).await.context("while the machine is alone")?;
    full_disk(&mut store, &mut sheet).await.context("with a full disk")?;

    drop(writers);
    let acknowledged = store.rows.acknowledged();
    let stored =
        store.until("the rows are listed", async |it| it.tills[it.home].ask("list")).await?;
    let stored: BTreeSet<u64> = stored.lines().map(str::parse).collect::<Result<_, _>>()?;
    sheet.fact("acknowledged rows", acknowledged.len().to_string());
    sheet.no_more("of these missing", acknowledged.difference(&stored).count().try_into()?, 0);
    sheet.no_more("sightings of a second database", store.second_copies, 0);
    Ok(sheet)
}

/// Reconnects the machine. Its programs must be the same as before.
async fn reconnect(
    store: &mut Store,
    sheet: &mut Sheet,
    before: &Programs,
    after: &str,
) -> Result<()> {
    store.link(true)?;
    store.recovered().await?;
    store.watch(REACTION).await?;
    let now = store.programs(store.home)?;
    let restarted = PROGRAMS.iter().filter(|(service, _)| {
        !before.contains_key(service) || now.get(service) != before.get(service)
    });
    sheet.no_more(
        &format!("healthy tasks restarted after {after}"),
        restarted.count().try_into()?,
        0,
    );
    Ok(())
}

async fn cut(store: &mut Store, sheet: &mut Sheet, time: Duration) -> Result<()> {
    let before = store.programs(store.home)?;
    store.link(false)?;
    sheet.injected("link cut", 1);
    store.watch(time).await?;
    if time > REACTION {
        store.serves().await?;
    }
    reconnect(store, sheet, &before, &format!("a cut of {} s", time.as_secs())).await
}

async fn no_quorum(store: &mut Store, sheet: &mut Sheet) -> Result<()> {
    let before = store.programs(store.home)?;
    for machine in store.others() {
        store.cluster.node(machine).kill()?;
    }
    sheet.injected("quorum removed", 1);
    store.watch(REACTION).await?;
    store.serves().await?;
    for machine in store.others() {
        store.cluster.node(machine).restart()?;
    }
    reconnect(store, sheet, &before, "the loss of the quorum").await
}

/// Cuts the machine off, kills each of its programs, and reboots it.
async fn alone(store: &mut Store, sheet: &mut Sheet, speed: Speed) -> Result<()> {
    store.link(false)?;
    sheet.injected("link cut", 1);
    store.watch(REACTION).await?;
    // The first request for each other machine waits until that machine counts as silent. That is no part of a
    // restart.
    for _request in 0..if speed == Speed::Full { 30 } else { 0 } {
        store.serves().await?;
    }
    for (service, _) in PROGRAMS {
        store.serves().await?;
        let killed = store.programs(store.home)?.remove(service).context("it does not run")?;
        let began = Stopwatch::start();
        killed.iter().try_for_each(|pid| processes::signal(*pid, Signal::KILL))?;
        sheet.injected("program killed", 1);
        let again = store.until("the program runs again", async |it| {
            let now = it.programs(it.home)?.remove(service);
            ensure!(now.is_some_and(|now| now != killed), "{service} is down");
            Ok(())
        });
        again.await?;
        let written = store.until("the database takes a row", async |it| match speed {
            Speed::Full => it.tills[it.home].write_impatiently(),
            Speed::Slow => it.tills[it.home].write(),
        });
        written.await?;
        let what = format!("{service} killed without a leader → serves again");
        // The database first recovers from its log, which is its own time.
        if speed == Speed::Full && service != "db" {
            sheet.at_most(&what, began.elapsed(), SECOND + RESTART_DELAY);
        } else {
            sheet.fact(&what, format!("{} ms", began.elapsed().as_millis()));
        }
    }
    store.reboot()?;
    sheet.injected("power cut", 1);
    let began = Stopwatch::start();
    store.serves().await?;
    sheet.fact("boot alone → serves again", format!("{} ms", began.elapsed().as_millis()));
    let before = store.programs(store.home)?;
    reconnect(store, sheet, &before, "the return of the leader").await
}

/// A task fills the disk through a volume. Only the product's commands free it again.
async fn full_disk(store: &mut Store, sheet: &mut Sheet) -> Result<()> {
    let (home, [other, _]) = (store.home, store.others());
    let id = store
        .until("the node answers", async |it| it.cluster.nodes()[home].info().await)
        .await?
        .node_id;
    let options =
        format!("-d --name hog --constraint node.id=={id} --stop-grace-period 0s -v hog:/hog");
    let create = format!("service create {options} {IMAGE} sh -c");
    store
        .run(other, &format!("{create} while\t:;do\tcat\t/dev/zero>>/hog/f;sleep\t1;done"))
        .await?;
    let free_mib = |store: &Store| -> Result<u64> {
        let found = rustix::fs::statvfs(&store.cluster.nodes()[home].dir)?;
        Ok((found.f_bavail * found.f_frsize) >> 20)
    };
    let is_full = store.until("the disk is full", async |it| {
        let free = free_mib(it)?;
        ensure!(free == 0, "{free} MiB are free");
        Ok(())
    });
    is_full.await?;
    sheet.injected("disk filled", 1);
    store.watch(2 * REACTION).await?;
    store.run(other, "service rm -d hog").await?;
    store.until("the volume is removed", async |it| it.run(other, "volume rm hog").await).await?;
    let is_free = store.until("the disk has space", async |it| {
        let free = free_mib(it)?;
        ensure!(free > DISK_MIB / 4, "{free} MiB are free");
        Ok(())
    });
    is_free.await?;
    store.recovered().await
}

//! A mirrored volume on two small boxes and a witness: heavy writes, reboots, shutdowns and power cuts.

use super::all_nodes_are_ready;
use crate::command::{Output, Result};
use crate::guest::Guest;
use crate::trial::Trial;
use crate::wait;

const SMALL: &str = "mem=512M";
/// After SIGTERM, the task writes a line without a sync.
const CREATE: &str = "swarm volume create --copies 2 --size 1g data
    swarm service create --name db --network none --stop-grace-period 5m -v data:/data busybox \
        sh -c 'trap \"sleep 20; echo stopped >>/data/stops; exit\" TERM; sleep 99999 & wait'";
/// More than the memory of a box.
const HEAVY: &str = "seq 1 2000000 >/data/part; for _ in $(seq 40); do cat /data/part; done >/data/heavy; \
    sync -f /data; touch /data/done";
const IS_WHOLE: &str = "for _ in $(seq 40); do cat /data/part; done | cmp - /data/heavy";

pub(super) fn run(trial: &Trial<'_>) -> Result {
    let mut boxes = [Guest::new(trial, 1)?, Guest::new(trial, 2)?];
    boot(&mut boxes)?;
    let witness = Guest::installed(trial, 3)?;
    boxes.iter().try_for_each(Guest::install)?;
    boxes[0].run("swarm init")?;
    for (guest, role) in [(&boxes[1], "manager"), (&witness, "witness")] {
        let token = boxes[0].run(&format!("swarm join-token -q {role}"))?.text;
        guest.run(&format!("swarm join --token {token} {}", boxes[0].address()))?;
    }
    all_nodes_are_ready(&boxes[0], 3)?;
    boxes[0].run(CREATE)?;
    let sectors = boxes[primary(&boxes)?].run("cat /sys/block/loop*/size")?;
    trial.check("the loop device has the volume's size", sectors.has("2097152"));
    trial.check("the volume grows while its task runs", grows(&boxes));
    trial.check("heavy writes end, and no process is killed", writes_heavily(&boxes));

    let first = primary(&boxes)?;
    let console = boxes[first].shut_down()?;
    trial.check("the primary's box shuts down in order", is_orderly(console));
    trial.check("the other box has the last unsynced write", has_stops(&boxes[1 - first], 1));
    boxes[first].boot(SMALL)?;

    let second = 1 - primary(&boxes)?;
    let console = boxes[second].shut_down()?;
    trial.check("the secondary's box shuts down in order", is_orderly(console));
    boxes[second].boot(SMALL)?;

    primary(&boxes)?;
    let marks = [boxes[0].begin_shutdown()?, boxes[1].begin_shutdown()?];
    for (guest, mark) in boxes.iter_mut().zip(marks) {
        let console = guest.await_shutdown(mark)?;
        trial.check("a box shuts down in order with the other one", is_orderly(console));
    }
    boot(&mut boxes)?;
    trial.check("the volume has the last unsynced write", has_stops(&boxes[0], 2));

    let last = primary(&boxes)?;
    boxes[last].run("swarm exec db sh -c 'echo durable >/data/note; sync -f /data'")?;
    boxes[last].run("nohup swarm exec db cp /data/heavy /data/copy >/dev/null 2>&1 &")?;
    boxes[last].await_output("swarm exec db find /data -name copy -size +20000k", "copy")?;
    boxes[last].cut_power();
    let note = boxes[1 - last].await_output("swarm exec db cat /data/note", "durable");
    trial.check("after a power cut under load, the other box has the synced write", note);
    boxes[last].boot(SMALL)?;
    boxes[primary(&boxes)?].run(&format!("swarm volume move data --to guest{}", last + 1))?;
    trial.check("that box has caught up, and has the whole large file", is_whole(&boxes));
    Ok(())
}

fn boot(boxes: &mut [Guest<'_>]) -> Result {
    boxes.iter_mut().try_for_each(|it| it.power_on(SMALL))?;
    boxes.iter().try_for_each(Guest::await_boot)
}

/// Waits until both copies are current and the task runs. Returns the index of the primary's box.
fn primary(boxes: &[Guest<'_>]) -> Result<usize> {
    wait::within(wait::BOOT_PATIENCE, || {
        let list = boxes[0].run("swarm exec db true; swarm volume ls")?.has("(current)")?;
        Ok(usize::from(list.text.contains("guest2 (primary)")))
    })
}

fn writes_heavily(boxes: &[Guest<'_>]) -> Result {
    let guest = &boxes[primary(boxes)?];
    guest.run(&format!("nohup swarm exec db sh -c '{HEAVY}' >/dev/null 2>&1 &"))?;
    wait::within(wait::BOOT_PATIENCE, || guest.run("swarm exec db ls /data/done"))?;
    boxes
        .iter()
        .try_for_each(|it| it.run("dmesg")?.lacks("oom-kill")?.lacks("blocked for").map(drop))
}

/// A restart of the task would write `stops`.
fn grows(boxes: &[Guest<'_>]) -> Result {
    boxes[0].run("swarm volume update --size 1200m data")?;
    let size = "swarm exec db df -m /data | awk 'END { print ($(NF-4) > 1100) }'";
    wait::until(|| boxes[0].run(size)?.is("1"))?;
    boxes[0].run("swarm exec db ls /data")?.lacks("stops").map(drop)
}

fn is_whole(boxes: &[Guest<'_>]) -> Result {
    let guest = &boxes[primary(boxes)?];
    guest.run(&format!("swarm exec db sh -c '{IS_WHOLE}'")).map(drop)
}

fn is_orderly(console: Output) -> Result {
    console.has("Power down")?.lacks("Waiting for process")?.lacks("I/O error").map(drop)
}

fn has_stops(guest: &Guest<'_>, count: usize) -> Result {
    wait::until(|| guest.run("swarm exec db grep -c stopped /data/stops")?.is(&count.to_string()))
        .map(drop)
}

//! A site without a link: joining, releases and receipts on a stick, and sticks that are not in order.

use anyhow::{Result, ensure};

use super::lab::{Lab, Place};
use super::layered::{MIB, release};
use crate::pages::{commands, page};
use crate::support::fails;

const DEPLOY: &str = "swarm fleet deploy nav -f compose.yaml --sites kind==ship --detach";
const CREATE: &str = "swarm bundle create --sites kind==ship -o";
const LOGS: &str = "swarm -n hub service logs nav_app";
/// Sets `$part` to the largest part on the stick `bad`, which is a new copy of `usb`.
const COPY: &str = "rm -rf bad; cp -r usb bad; part=$(ls -Sr bad/*/*.part | tail -1); index=bad/swarm-bundle/aurora.index;";

#[test(needs(SITE, NFT))]
async fn a_stick_carries_releases_and_a_bad_one_changes_nothing() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, ship) = (&lab.hub, lab.cluster("aurora", 1, 0).await?);
    ship.cut()?;
    release(&lab, hub, "nav:1", 0).await?;
    fails(&ship.output("swarm bundle apply usb").await?, 2, "mount the medium")?;
    fails(&ship.output("mkdir usb; swarm bundle apply usb").await?, 4, "has no hub")?;
    let (page, mut said) = (page("docs/sites/bundles.md")?, String::new());
    for line in [commands(&page, "Join by files")?, commands(&page, "Carry a release")?].concat() {
        let place = if line.contains("hub join") || line.contains("apply") { &ship } else { hub };
        said = place.run(&line.replace("/media/", "")).await?;
    }
    ensure!(said.contains("aurora: nav 1 runs"), "{said}");
    ship.shows(LOGS, "runs nav:1").await?;
    hub.shows("swarm fleet ls", "complete").await?;
    let index =
        "tail -c +112 usb/*/aurora.index | grep -ao '\"Sealed\":\"[^\"]*' | cut -c11- | base64 -d";
    let sealed = hub.run(index).await?;
    ensure!(sealed.len() > 500 && !sealed.contains("Target"), "the index is readable");

    // The new layer needs two parts. The base and the other architecture stay at home.
    release(&lab, hub, "nav:2", 64 * MIB).await?;
    hub.run(&format!("cp -r usb old; {DEPLOY}")).await?;
    a_full_stick_keeps_its_bundle(hub).await?;
    hub.run(&format!("{CREATE} usb")).await?;
    let bytes: u64 = hub.run("cat usb/*/*.part | wc -c").await?.trim().parse()?;
    ensure!((64 * MIB..64 * MIB + 50_000).contains(&bytes), "{bytes}");
    hub.run("ls usb/*/*.1.part").await?;
    bad_sticks_are_refused(&lab, &ship).await?;

    ensure!(ship.run("swarm bundle apply usb").await?.contains("nav 2 runs"));
    ship.shows(LOGS, "runs nav:2").await?;
    ensure!(ship.run("swarm bundle apply usb").await?.contains("with 0 MiB"));
    ensure!(hub.run("swarm bundle receipts usb").await?.contains("nav 2 runs"));
    ensure!(hub.run("swarm bundle receipts old").await?.contains("ignored"));
    fails(&ship.output("swarm bundle apply old").await?, 4, "is older")?;
    fails(
        &hub.output("echo >>old/*/aurora.receipt; swarm bundle receipts old").await?,
        2,
        "altered",
    )?;
    a_bad_release_is_undone_and_halts(hub, &ship).await?;
    ensure!(
        hub.run(&format!("swarm fleet rm nav --detach; {CREATE} usb"))
            .await?
            .contains("removal of nav")
    );
    ensure!(ship.run("swarm bundle apply usb").await?.contains("nav is removed"));
    let forged = forge("usb/swarm-receipts/aurora.receipt", 16);
    fails(&hub.output(&format!("{forged}; swarm bundle receipts usb")).await?, 2, "not signed")?;
    fails(&hub.output("swarm bundle create --sites kind==car -o usb").await?, 3, "no approved site")
}

/// Adds a space to a file whose first line has `head` bytes, and corrects its checksum.
fn forge(file: &str, head: usize) -> String {
    format!(
        r#"{{ tail -c +{} {file}; echo; }} >rest; truncate -s {head} {file}
        printf "$(sha256sum rest | cut -c-64 | sed 's/../\\x&/g')" >>{file}; cat rest >>{file}"#,
        head + 33
    )
}

async fn a_bad_release_is_undone_and_halts(hub: &Place, ship: &Place) -> Result<()> {
    hub.run(r#"sed -i 's/"image"/"command":["absent"],&/' compose.yaml"#).await?;
    hub.run(&format!("{DEPLOY} --health-timeout 2s; {CREATE} usb")).await?;
    let applied = ship.output("swarm bundle apply usb").await?;
    fails(&applied, 1, "release 3 of nav does not run")?;
    ensure!(applied.stdout.contains("release 2 runs again"), "{}", applied.stdout);
    hub.run("swarm bundle receipts usb").await?;
    hub.shows("swarm fleet ls", "halted").await?;
    hub.shows("swarm site ls", "failed").await?;
    fails(&hub.output("swarm backup create --plain").await?, 0, "nav:2")
}

async fn a_full_stick_keeps_its_bundle(hub: &Place) -> Result<()> {
    let script = format!(
        "mkdir small; unshare -m sh -ec 'mount -t tmpfs -o size=16m none small; cp -r old/* small
         {CREATE} small 2>&1 || diff -r old small'"
    );
    let said = hub.run(&script).await?;
    ensure!(said.contains("the medium is full") && said.contains("65 MiB"), "{said}");
    Ok(())
}

async fn bad_sticks_are_refused(lab: &Lab, ship: &Place) -> Result<()> {
    let state = "swarm service ls -A; cd $SWARM_DATA_DIR; find . -path '*/blobs/*' -o -name 'bundle*' | sort";
    let before = ship.run(state).await?;
    let other = lab.site("borealis", "kind=ferry").await?;
    lab.hub.run("mkdir ferry; swarm bundle create --sites kind==ferry -o ferry").await?;
    other.run("swarm bundle apply ferry").await?;
    for (damage, code, message) in [
        ("rm $part", 1, "medium was pulled"),
        ("truncate -s 9M $part", 1, "ends early"),
        ("rm $part; mkfifo $part", 1, "not a regular file"),
        ("echo changed | dd of=$part bs=1M seek=9 conv=notrunc status=none", 2, "was altered"),
        ("truncate -s -9 $index", 2, "was altered"),
        (": >$index", 2, "was altered"),
        (&forge("$index", 15), 2, "not signed by this site's hub"),
        ("sed -i '1s/1/2/' $index", 2, "too old to read"),
        ("cp ferry/*/borealis.index $index", 2, "is for site borealis"),
        ("rm -r bad; cp -r ferry bad", 3, "only for borealis"),
    ] {
        fails(
            &ship.output(&format!("{COPY} {damage}; swarm bundle apply bad")).await?,
            code,
            message,
        )?;
    }
    ensure!(ship.run(state).await? == before, "a refused bundle has changed the site");
    Ok(())
}

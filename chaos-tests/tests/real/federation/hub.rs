//! What a hub keeps of its sites, and what it gives to sites and to its own users. The sites are mocks.

use std::fs;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use swarm_chaos::real::{Cluster, MockSite, wait_until};
use swarm_federation::hub::Trials;
use swarm_fleet::exchange::{DOWN_BYTES_MAX, Down, Fetch, Fetched, UP_BYTES_MAX, Up};
use swarm_fleet::render::{Content, Format, Values};
use swarm_fleet::{SiteFacts, Summary, Target};
use swarm_link::{ClusterKey, Dialer, Kind, SiteToken, Stream};
use tokio::time::{Instant, timeout};

use super::lab::Lab;
use crate::support::{LONG, fails};

async fn run(hub: &Cluster, line: &str) -> Result<String> {
    crate::pages::run(&hub.nodes()[0].dir, &format!("cd {}; {line}", hub.scratch().display())).await
}

async fn join(hub: &Cluster, name: &str) -> Result<MockSite> {
    let token: SiteToken =
        run(hub, "swarm site token -q").await?.trim().parse().map_err(anyhow::Error::msg)?;
    let (dialer, manager) =
        (Dialer::bind((hub.nodes()[0].addr.ip(), 0).into())?, token.addresses[0].parse()?);
    let (key, fleets) = (ClusterKey::generate(), Default::default());
    let site = MockSite { name: name.parse()?, key, fleets, dialer, manager, token };
    site.join().await?;
    Ok(site)
}

/// Waits until a manager shows the site `a` with this value.
async fn shown(hub: &Cluster, node: usize, field: &str, value: impl Into<Value>) -> Result<Value> {
    let value = value.into();
    wait_until(&format!("node {node} shows {field} as {value}"), LONG, async || {
        let site: Value = hub.nodes()[node].client().get("/v1/sites/a?stale=true").await.ok()?;
        (site.pointer(field) == Some(&value)).then_some(site)
    })
    .await
}

async fn next(control: &mut Stream) -> Result<Down> {
    Ok(timeout(LONG, control.receive(DOWN_BYTES_MAX)).await??)
}

#[test]
async fn managers_share_and_save_summaries_without_writes() -> Result<()> {
    let mut hub = Cluster::start(2, 0).await?;
    let (link, _notices, _first) = join(&hub, "a").await?.link().await?;
    shown(&hub, 1, "/State", "never-reported").await?;
    let (began, mut control) = (Instant::now(), link.open(Kind::Control).await?);
    ensure!(matches!(next(&mut control).await?, Down::Target(_)));
    run(&hub, "swarm site update local --label-add a=b").await?;
    let revision = hub.nodes()[0].info().await?.revision;

    control.send_bytes(b"\x02\x63 a message of a later version").await?;
    for tasks in 1..=70 {
        let facts = SiteFacts { tasks, version: "\u{1b}".repeat(2000), ..SiteFacts::default() };
        control
            .send(&Up::Summary(Box::new(Summary { facts, held: true, ..Summary::default() })))
            .await?;
    }
    control.send(&Up::Ping(7)).await?;
    ensure!(matches!(next(&mut control).await?, Down::Pong(7)), "an equal target was sent again");
    ensure!(began.elapsed() > Duration::from_secs(4), "the flood was not slowed");
    for node in 0..2 {
        let site = shown(&hub, node, "/Facts/Tasks", 70).await?;
        ensure!(site["State"] == "held" && site["Facts"]["Version"] == " ".repeat(32), "{site}");
    }
    // The hub's own site stores its new labels, and nothing else is written.
    ensure!(hub.nodes()[0].info().await?.revision.0 < revision.0 + 4);
    control.send_bytes(&vec![1; UP_BYTES_MAX + 1]).await.ok();
    ensure!(timeout(LONG, control.receive_bytes(DOWN_BYTES_MAX)).await?.is_err());

    link.close();
    shown(&hub, 0, "/State", "offline").await?;
    hub.node(0).stop().await?;
    hub.node(1).stop().await?;
    fs::write(hub.nodes()[1].dir.join("site-summaries.json"), "[[damaged")?;
    hub.node(0).restart()?;
    hub.node(1).restart()?;
    let site = shown(&hub, 1, "/Facts/Tasks", 70).await?;
    ensure!(site["State"] == "offline" && site["Seen"].is_string(), "{site}");
    hub.settled().await?;
    run(&hub, "swarm site rm a").await?;
    join(&hub, "a").await?;
    shown(&hub, 0, "/State", "never-reported").await.map(drop)
}

fn secret(value: &str) -> String {
    format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: pin}}\nstringData: {{pin: {value}}}\n")
}

#[test]
async fn a_site_gets_only_its_own_part_of_its_own_releases() -> Result<()> {
    let hub = Cluster::start(1, 0).await?;
    let (a, b) = (join(&hub, "a").await?.link().await?, join(&hub, "b").await?.link().await?);
    for name in ["all", "a", "b"] {
        fs::write(hub.scratch().join(format!("{name}.yaml")), secret(&format!("for-{name}")))?;
    }
    let overrides = "--override name==a:a.yaml --override name==b:b.yaml";
    run(
        &hub,
        &format!(
            "swarm fleet deploy pos -d -f all.yaml {overrides} --sites name==a --note plain-note"
        ),
    )
    .await?;
    let (mut control, mut target) = (a.0.open(Kind::Control).await?, Target::default());
    control.send(&Up::Summary(Box::default())).await?;
    let (fleet, order) = loop {
        if let Some(first) = target.fleets.pop_first() {
            break first;
        }
        if let Down::Target(newer) = next(&mut control).await? {
            target = *newer;
        }
    };
    let fetch = Fetch { fleet, digest: order.digest, labels: target.labels };
    let mut answers = Vec::new();
    for link in [&a.0, &b.0] {
        let mut stream = link.open(Kind::Release).await?;
        stream.send(&fetch).await?;
        answers.push(timeout(LONG, stream.receive::<Fetched>(DOWN_BYTES_MAX)).await??);
    }
    let [Fetched::Content(part), Fetched::Unavailable(_)] = &answers[..] else {
        bail!("{answers:?}")
    };
    let content = Content::decode(part.as_slice()).map_err(anyhow::Error::msg)?;
    ensure!(content.inputs.files.keys().eq(["a.yaml", "all.yaml"]));
    run(&hub, "cd $SWARM_DATA_DIR; grep -rq plain-note . && ! grep -rq all.yaml .").await.map(drop)
}

#[test(needs(SITE, NFT))]
async fn a_fleet_gives_its_author_no_more_than_the_hub_does() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (hub, _site) = (&lab.hub, lab.site("a", "").await?);
    lab.file("pin.yaml", secret("s3cret"))?;
    lab.file("far.yaml", secret("x").replace("name: pin", "name: pin, namespace: default"))?;
    lab.file(
        "role.yaml",
        "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {name: r}\nrules: []",
    )?;
    hub.run("swarm update --api-listen on; swarm namespace create shop --sites name==a").await?;
    for role in ["viewer", "editor", "owner"] {
        hub.run(&format!(
            "swarm user invite {role} | swarm context add {role} -
             swarm grant add {role} --to user:{role} -n shop"
        ))
        .await?;
    }
    hub.run("swarm fleet deploy other -d -f pin.yaml --sites all").await?;
    hub.run("swarm --context editor fleet deploy pos -f pin.yaml --sites all").await?;
    hub.run("swarm --context owner fleet deploy pos -f pin.yaml -f role.yaml").await?;
    let moved = hub.output("swarm --context editor fleet deploy pos -f pin.yaml --sites name==a");
    fails(&moved.await?, 1, "who has more rights")?;
    hub.run("swarm --context owner fleet rollback pos --to 1").await?;
    hub.run("swarm --context editor fleet deploy pos -d -f pin.yaml --sites name==a").await?;
    hub.run("swarm --context editor fleet rollback pos -d --to 1").await?;
    for (line, code, word) in [
        ("editor fleet rollback pos --to 2", 1, "the rights of its author"),
        ("editor fleet rm pos --signer false", 2, "add -n shop"),
        ("editor fleet deploy pos -f pin.yaml -f role.yaml", 2, "may not create Role/r"),
        ("editor fleet deploy pos -f far.yaml", 2, "outside of the fleet's namespace"),
        ("editor fleet deploy pos -f pin.yaml --sites name==local", 2, "swarm namespace update"),
        ("editor fleet render pos --site local", 3, "selects no site"),
        ("editor -n default fleet status other", 1, "may not get fleets"),
        ("viewer fleet render pos --site a", 1, "may not get secrets"),
        ("viewer fleet rm pos", 1, "may not delete fleets"),
    ] {
        fails(&hub.output(&format!("swarm --context {line}")).await?, code, word)?;
    }
    ensure!(hub.run("swarm --context viewer fleet ls -A -q").await? == "pos\n");
    lab.file("pin.yaml", secret("s3cret-2"))?;
    let said = hub
        .run("swarm -n shop fleet plan pos -f pin.yaml; swarm -n shop fleet render pos --site a")
        .await?;
    ensure!(said.contains("update secret pin") && !said.contains("s3cret"), "{said}");
    Ok(())
}

#[test]
fn no_kind_of_site_escapes_its_trial() {
    let content = |value: &str| {
        let mut it =
            Content { format: Format::Kubernetes, entries: vec!["f".into()], ..Content::default() };
        it.inputs
            .files
            .insert("f".into(), secret("x").replace("name: pin", value).into_bytes().into());
        it
    };
    let sites =
        Vec::from_iter((0..200).map(|it| Values { site: format!("s{it}"), ..Values::default() }));
    let (plain, mut trials) = (content("name: 'x${site.name}'"), Trials::default());
    let trial = |_: &Content, all: &[Values]| {
        all.iter().all(|it| it.site != "s150").then_some(()).ok_or_else(String::new)
    };
    let refused = sites
        .iter()
        .filter(|it| trials.check(trial, &plain, it, &mut sites.iter().cloned()).is_err());
    assert!(refused.map(|it| &it.site).eq(["s150"]));

    let has_name = |it: &Content| it.render(&sites[7]).is_ok_and(|it| it.text().contains("xs7"));
    assert!(has_name(&plain) && !has_name(&content(r#"name: "x${\x73ite.name}""#)));
}

#[test]
fn targets_and_summaries_of_other_versions_are_read() -> Result<()> {
    let message =
        |json: &str| anyhow::Ok([&[1, 0, u8::try_from(json.len())?], json.as_bytes()].concat());
    let target = r#"{"New":1,"Fleets":{"default/a":{"Kind":"new"},
        "default/swarm-upgrade":{"Number":2,"Kind":"programs","Digest":"d","Cleared":true,"Rules":{"New":1}}}}"#;
    let Down::Target(target) = swarm_link::decode(&message(target)?)? else { bail!("no target") };
    ensure!(
        target.fleets.values().map(|it| (it.number, &*it.digest, it.cleared)).eq([(2, "d", true)])
    );
    let summary = r#"{"Facts":{"New":1},"Fleets":[{"Stage":"new"},{"Fleet":"default/a","Number":2,"Mark":3,
        "IsRemoval":false,"Stage":"done","Healthy":true,"Drifted":false,"Room":{},"Message":""}]}"#;
    let Up::Summary(summary) = swarm_link::decode(&message(summary)?)? else { bail!("no summary") };
    ensure!(summary.fleets.len() == 1);
    Ok(())
}

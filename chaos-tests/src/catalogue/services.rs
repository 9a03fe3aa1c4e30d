//! Scenarios for services in networks: client affinity while tasks are added, and state that is left behind in the
//! kernel.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use swarm_testing::needs::{NFT, SITE};

use super::{Ask, Run, Scenario, Sheet};
use crate::real::site::ip;
use crate::real::wait_until;
use crate::traffic::{MACHINES, PATIENCE, Shop, request};

/// The number of addresses from which clients connect.
const CLIENTS: u8 = 24;

pub(super) const ALL: [Scenario; 2] = [
    Scenario {
        number: 81,
        name: "overlay-affinity",
        injects: "24 clients of a service with --balance client connect through all nodes, and tasks are added",
        figure: "each client has one task, and clients only move to new tasks",
        needs: &[SITE],
        run: Run::Real(|_ask| Box::pin(affinity())),
    },
    Scenario {
        number: 82,
        name: "overlay-leftovers",
        injects: "200 services with published ports are created, reached and removed",
        figure: "no rule, route, device, address or port is left",
        needs: &[SITE, NFT],
        run: Run::Real(|ask| Box::pin(leftovers(ask))),
    },
];

/// The slot that serves each client. A client must reach the same slot on several connections through each
/// machine.
fn slots(shop: &Shop) -> Result<Vec<u32>> {
    let switch = shop.site.network("switch");
    let slot = |number: u8| {
        let client = Ipv4Addr::new(10, 66, 0, 100 + number);
        ip(&format!("-n {switch} address replace {client}/32 dev br0"))?;
        ip(&format!("-n {switch} route replace 10.66.0.0/28 dev br0 src {client}"))?;
        shop.outside.run(move || {
            let first = request(Shop::published(0), PATIENCE)?;
            for machine in (0..MACHINES).cycle().take(3 * MACHINES) {
                let answer = request(Shop::published(machine), PATIENCE)?;
                ensure!(
                    (answer.slot, answer.client) == (first.slot, client),
                    "{first:?}, {answer:?}"
                );
            }
            Ok(first.slot)
        })
    };
    (0..CLIENTS).map(slot).collect()
}

async fn affinity() -> Result<Sheet> {
    let (mut sheet, shop) = (Sheet::default(), Shop::start().await?);
    shop.run("service update --balance client web").await?;
    let mut last = None;
    let all = async || slots(&shop).map_err(|error| last = Some(error)).ok();
    let before = wait_until("each client has one task", PATIENCE, all).await;
    let before = before.map_err(|error| error.context(format!("{last:?}")))?;
    ensure!(before.iter().any(|slot| *slot != before[0]), "all clients have the same task");
    shop.run("service scale web=8").await?;
    sheet.injected("task added", 4);
    let has_new = |slots: &Vec<u32>| slots.iter().any(|slot| *slot > 4);
    let after =
        wait_until("clients move", PATIENCE, async || slots(&shop).ok().filter(has_new)).await?;
    let moved = || before.iter().zip(&after).filter(|(before, after)| before != after);
    sheet.fact("clients that moved", format!("{} of {CLIENTS}", moved().count()));
    let needless = moved().filter(|(_, after)| **after <= 4).count();
    sheet.no_more("clients that moved to an old task", u64::try_from(needless)?, 0);
    Ok(sheet)
}

/// The network state of each machine and of its data plane. Runs each of `COMMANDS` in each of their network
/// namespaces, and returns the sorted words of each output.
async fn state(shop: &Shop) -> Result<BTreeMap<String, Vec<String>>> {
    const COMMANDS: [&str; 6] = [
        "ip -br link",
        "ip -4 -br addr",
        "ip -4 route show table all",
        "ip -4 rule",
        "ss -Htuln",
        "nft list ruleset",
    ];
    let machines = (0..MACHINES).map(|machine| shop.site.network(&machine.to_string()));
    let ids = shop.cluster.ids().await;
    let networks = machines.chain(ids.iter().map(|id| swarm_network::interface(&id.to_string())));
    let mut state = BTreeMap::new();
    for network in networks {
        for command in COMMANDS {
            let mut show = Command::new("nsenter");
            let shown = show
                .arg(format!("--net=/run/netns/{network}"))
                .args(command.split(' '))
                .output()?;
            ensure!(shown.status.success(), "{command}: {shown:?}");
            let text = String::from_utf8_lossy(&shown.stdout).replace(',', " ");
            let mut words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
            if command.starts_with("ss ") {
                // Keep only the addresses. The other words include queue lengths, which vary from moment to
                // moment.
                words.retain(|word| word.contains(':'));
            }
            words.sort();
            state.insert(format!("{network}: {command}"), words);
        }
    }
    Ok(state)
}

async fn leftovers(ask: Ask) -> Result<Sheet> {
    const AT_ONCE: u16 = 20;
    let (mut sheet, shop) = (Sheet::default(), Shop::start().await?);
    let before = state(&shop).await?;
    for round in 0..u16::try_from(ask.rounds(10, 2))? {
        let ports = (0..AT_ONCE).map(|number| 1000 + round * AT_ONCE + number);
        let entry =
            |port| SocketAddr::new(Shop::published(usize::from(port) % MACHINES).ip(), port);
        let reaches = |port| shop.outside.run(move || request(entry(port), PATIENCE)).is_ok();
        for port in ports.clone() {
            shop.create(&format!("s{port} --detach --publish {port}:8080")).await?;
        }
        for port in ports.clone() {
            wait_until("the service answers", PATIENCE, async || reaches(port).then_some(()))
                .await?;
        }
        let names: Vec<String> = ports.clone().map(|port| format!("s{port}")).collect();
        shop.run(&format!("service rm {}", names.join(" "))).await?;
        for port in ports {
            let is_gone =
                || !reaches(port) && shop.find(0, &format!("s{port}.swarm.internal")).is_err();
            wait_until("the service is gone", PATIENCE, async || is_gone().then_some(())).await?;
        }
        sheet.injected("service created and removed", AT_ONCE.into());
    }
    let mut differing = None;
    let clean = wait_until("nothing is left", PATIENCE, async || {
        let after = state(&shop).await.ok()?;
        // Only new words count as leftovers. Words may disappear legitimately: there is one nftables chain for
        // each number of tasks to balance among, and a chain of the initial state may have been removed in the
        // meantime.
        let additional = |(what, mut words): (String, Vec<String>)| {
            for known in before.get(&what).into_iter().flatten() {
                words.binary_search(known).map(|at| words.remove(at)).ok();
            }
            (!words.is_empty()).then_some((what, words))
        };
        differing = after.into_iter().find_map(additional);
        differing.is_none().then_some(())
    });
    let clean = clean.await;
    clean.with_context(|| format!("{differing:?}"))?;
    shop.serves().await?;
    Ok(sheet)
}

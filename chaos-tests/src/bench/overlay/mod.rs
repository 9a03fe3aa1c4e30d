//! Measures the data plane between two hosts on this machine. Each round also measures two baselines: the
//! underlying veth pair, and VXLAN, which does not encrypt.

mod flows;
mod hosts;

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_network::control::Request;
use swarm_network::{Change, DNS_SERVER};

use self::flows::{echo, flow, ping};
use self::hosts::{Host, Way, connected};
use super::report::{Report, Row};
use super::samples::{Samples, median};
use crate::real::Stopwatch;
use crate::traffic::{can_run, look_up, question};

const WAYS: [Way; 3] = [Way::Veth, Way::Vxlan, Way::Overlay];
/// Two limits on the CPU time that both hosts together use per gigabit. `CPU` is in seconds, and `CPU_RATIO` is a
/// multiple of the CPU time with plain veth.
const CPU: f64 = 0.6;
const CPU_RATIO: f64 = 6.0;
/// Minimum speed of one connection, in gigabits per second and as a share of the speed of VXLAN.
const SPEED: f64 = 3.0;
const SPEED_RATIO: f64 = 0.4;
/// Maximum amount by which the round-trip time may exceed that of veth.
const ROUND_TRIP: Duration = Duration::from_micros(80);
const ANSWER: Duration = Duration::from_millis(1);
/// The number of services, the tasks per service, and the time limits for loading all services and for replacing
/// one task.
const SERVICES: u32 = 1000;
const TASKS: u32 = 10;
const LOAD: Duration = Duration::from_millis(150);
const CHANGE: Duration = Duration::from_millis(1);

/// Adds the rows to the report.
pub(super) fn run(runs: usize, report: &mut Report) -> Result<()> {
    if !can_run() {
        report.note("overlay: skipped, it needs root, ip and /dev/net/tun");
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    let [a, b] = &connected(scratch.path())?;
    let mut figures: [(Vec<f64>, Vec<f64>, Samples); 3] = Default::default();
    for _ in 0..runs {
        for (way, (speeds, costs, trips)) in WAYS.into_iter().zip(&mut figures) {
            trips.extend(echo(&a.namespace(way)?, &b.namespace(way)?, b.address(way))?);
            let (speed, cost) = flow([a, b], way).with_context(|| format!("{way:?}"))?;
            speeds.push(speed);
            costs.push(cost);
        }
    }
    let [veth, vxlan, own] = figures.each_ref().map(|(_, costs, _)| median(costs));
    report.add(Row {
        what: "overlay: CPU time for a gigabit, both hosts and programs".to_owned(),
        figure: format!("{own:.2} s"),
        raw: format!("veth {veth:.2}, VXLAN {vxlan:.2} s"),
        ratio: format!("{:.1}×", own / veth),
        target: format!("≤ {CPU} s, ≤ {CPU_RATIO}×"),
        met: Some(own <= CPU && own / veth <= CPU_RATIO),
    });
    let [veth, vxlan, own] = figures.each_ref().map(|(speeds, ..)| median(speeds));
    report.add(Row {
        what: "overlay: one TCP connection".to_owned(),
        figure: format!("{own:.2} Gbit/s"),
        raw: format!("veth {veth:.1}, VXLAN {vxlan:.1} Gbit/s"),
        ratio: format!("{:.2}× VXLAN", own / vxlan),
        target: format!("≥ {SPEED} Gbit/s, ≥ {SPEED_RATIO}×"),
        met: Some(own >= SPEED && own / vxlan >= SPEED_RATIO),
    });
    let [veth, vxlan, own] = figures.each_ref().map(|(.., trips)| trips.median());
    report.add(Row {
        what: "overlay: round trip in addition to veth".to_owned(),
        figure: micros(own.saturating_sub(veth)),
        raw: format!("veth {}, VXLAN {} more", micros(veth), micros(vxlan.saturating_sub(veth))),
        target: format!("≤ {}", micros(ROUND_TRIP)),
        met: Some(own <= veth + ROUND_TRIP),
        ..Row::default()
    });
    // Remove the second data plane, since data planes on one machine slow down each other's changes. See
    // `Watch::listen` in `node/network`.
    b.ask(&Request::Remove)?;
    balancing([a, b], runs, report)?;
    names(a, report)
}

fn micros(time: Duration) -> String {
    format!("{} µs", time.as_micros())
}

/// Loads many services, and then replaces one task in each of 40 services. Measures how long the daemon would wait
/// for the data plane to apply each change.
fn balancing([a, b]: [&Host; 2], runs: usize, report: &mut Report) -> Result<()> {
    let (mut loads, mut changes) = (Samples::new(), Samples::new());
    let timed = |ask: Request| {
        let began = Stopwatch::start();
        a.ask(&ask).map(|_done| began.elapsed())
    };
    let mut now = a.topology(b, SERVICES, TASKS);
    for _ in 0..runs {
        a.ask(&Request::Set(Box::new(a.topology(b, 1, 1))))?;
        loads.push(timed(Request::Set(Box::new(now.clone())))?);
    }
    for number in 1..=40 {
        let (mut next, new) = (now.clone(), Ipv4Addr::new(10, 77, 1, number));
        let mut services = next.networks.values_mut().flat_map(|it| it.services.values_mut());
        let tasks = &mut services.nth(number.into()).context("there is no service")?.tasks;
        let old = std::mem::replace(&mut tasks[0].address, new);
        let node = next.remote.remove(&old).context("the task has no node")?;
        next.remote.insert(new, node);
        let change = Change::between(&now, &next)
            .context("the topologies differ in more than their tasks")?;
        // The daemon batches changes for this long.
        std::thread::park_timeout(Duration::from_millis(20));
        changes.push(timed(Request::Change(Box::new(change)))?);
        now = next;
    }
    report.add(Row::alone(
        &format!("{SERVICES} services with {TASKS} tasks each loaded"),
        loads.median(),
        LOAD,
    ));
    report.add(Row::alone("… one of these tasks replaced", changes.median(), CHANGE));
    Ok(())
}

/// Measures DNS queries for one of the services that `balancing` has loaded.
fn names(host: &Host, report: &mut Report) -> Result<()> {
    const NAME: &str = "service-500";
    let task = host.namespace(Way::Overlay)?;
    task.run(|| look_up(NAME))?;
    let answers = ping(&task, (DNS_SERVER, 53).into(), question(NAME))?;
    let bare = echo(&task, &task, Ipv4Addr::LOCALHOST)?;
    let both = |times: &Samples| {
        format!("{} (p99 {})", micros(times.median()), micros(times.percentile(99)))
    };
    report.add(Row {
        figure: both(&answers),
        raw: format!("UDP echo {}", both(&bare)),
        ..Row::span("… DNS answer for one of them", answers.median(), ("", bare.median()), ANSWER)
    });
    Ok(())
}

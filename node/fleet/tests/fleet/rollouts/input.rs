//! Bad input from users and from sites.

use swarm_fleet::exchange::Up;
use swarm_fleet::{SUMMARY_BYTES_MAX, Selector, Summary, Wave, Window, check_labels};

use super::world::{World, labels, pos, spec};

#[test]
fn selectors_match_labels_and_names_but_the_hub_only_on_request() {
    for (text, site, expected) in [
        ("all", "a", true),
        ("kind==store|dc,region!=de", "a", true),
        ("kind==store,name!=a", "a", false),
        ("region==de", "a", false),
        ("all", "local", false),
        ("region!=de,facts.arch==amd64", "local", false),
        ("name==local", "local", true),
    ] {
        let selector: Selector = text.parse().unwrap();
        assert_eq!(selector.matches(site, &labels("kind=store")), expected, "{text}");
        assert_eq!(selector.to_string(), text);
    }
}

#[test]
fn malformed_options_are_refused() {
    for text in [
        "",
        " ",
        "kind",
        "kind=store",
        "kind==",
        "==a",
        "a===b",
        "a==b,",
        "a==b|",
        "a!==b",
        "facts.x==1",
    ] {
        assert!(text.parse::<Selector>().is_err(), "{text}");
    }
    for text in ["", "0", "0%", "101%", "-1", "1.5", "a=b", "facts.arch==arm64"] {
        assert!(text.parse::<Wave>().is_err(), "{text}");
    }
    for text in ["", "2-5", "02:00", "02:00-02:00", "25:00-01:00", "01:60-02:00", "01:00-999:00"] {
        assert!(text.parse::<Window>().is_err(), "{text}");
    }
    for text in ["name=a", "facts.arch=a", "=a", "a,b=c", "a=\x1b"] {
        assert!(check_labels(&labels(text)).is_err(), "{text}");
    }
    let night: Window = "22:00-06:00".parse().unwrap();
    assert_eq!(
        [0, 359, 360, 1319, 1320].map(|minute| night.contains(minute)),
        [true, true, false, false, true]
    );
}

#[test]
fn a_release_for_no_site_is_refused() {
    let world = World::running(2);
    for (sites, waves, expected) in [
        ("kind==stor", "1", "no approved site matches `kind==stor`"),
        ("all", "ring==canary", "matches none of the selected sites"),
        ("all", "100%,1", "no wave can follow"),
    ] {
        let message = world.plan(&pos(), "two", spec(sites, waves)).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_huge_summary_is_cut_down() {
    for fleets in [1, 20, 500] {
        let mut summary = World::running(1).site(0).summary();
        let noise = "é\x1b[2J".repeat(500);
        let mut report = summary.fleets[0].clone();
        (report.number, report.running, report.message) = (u64::MAX, Some(u64::MAX), noise.clone());
        report.room.insert(noise.clone(), u32::MAX);
        summary.fleets = vec![report; fleets];
        summary.facts.architectures = vec![noise.clone(); 100];
        (summary.facts.version, summary.notes) = (noise.clone(), vec![noise; 100]);
        let bounded = summary.bounded();
        assert_eq!(bounded.fleets.len() + bounded.omitted, fleets);
        assert!(!serde_json::to_string(&bounded).unwrap().contains("u001b"));
        let bytes = bincode::serde::encode_to_vec(&bounded, bincode::config::standard()).unwrap();
        assert!(bytes.len() < SUMMARY_BYTES_MAX, "{}", bytes.len());
    }
}

#[test]
fn a_hub_reads_each_bounded_summary_and_none_with_too_many_values() {
    let is_read = |summary: Summary| {
        let text = serde_json::to_vec(&Up::Summary(summary.into())).unwrap();
        serde_json::from_slice::<Up>(&text).is_ok()
    };
    for services in [0, 60] {
        let mut summary = World::running(1).site(0).summary();
        let mut report = summary.fleets[0].clone();
        report.room = (0..services).map(|it| (it.to_string(), 1)).collect();
        summary.fleets = vec![report; 500];
        assert!(!is_read(summary.clone()) && is_read(summary.bounded()));
    }
}

//! Orders at Pebble, which validates at the real proxy or at Knot.

use std::sync::Arc;

use serde_json::json;
use swarm_certificates::dns::{Provider, Rfc2136};
use swarm_certificates::{Account, Binding, Due, Problem, Record, Secret, Stage, Step, Txt};
use swarm_testing::Need;
use swarm_testing::needs::{CURL, LONG, MACHINES};

use crate::lab::{KNOT, Lab, PEBBLE, TSIG_SECRET, curl, isolated};
use crate::leader::{Leader, MINUTE, host, wall_clock};

const LAB: Need = Need::All(&[LONG, MACHINES, CURL, PEBBLE]);
const NAME: &str = "shop.example.test";
const CHALLENGE: &str = "_acme-challenge.example.test";

async fn start(lab: &mut Lab, ports: &[u16]) -> Leader {
    lab.start_names().await;
    lab.add_name(NAME).await;
    lab.start_pebble(json!({}), 0).await;
    lab.leader(NAME, ports).await
}

async fn assert_trusted(lab: &Lab, leader: &Leader, name: &str) {
    leader.certificate();
    leader.update_proxy();
    assert_eq!(curl(&lab.root().await, name, 443).await, Ok("404".to_owned()));
}

/// Gets a first certificate again and again. The leader dies after another step each time, and last after all.
async fn kill_at_each_step(lab: &Lab, leader: &mut Leader, orders: usize) {
    for case in 0.. {
        let is_last = case > leader.steps;
        let before = lab.made();
        leader.record = Record::new(leader.record.host.clone(), leader.now);
        (leader.account, leader.steps) = (Account::generate(), 0);
        leader.dies_after =
            Box::new(move |step| if is_last { step % 2 == 0 } else { step == case });
        leader.settle().await;
        leader.certificate();
        assert_eq!(lab.made(), [before[0] + 1, before[1] + orders, before[2] + 1], "step {case}");
        if is_last {
            return assert!(case > 9, "only {case} steps");
        }
    }
}

#[test(needs(LAB))]
fn a_leader_that_dies_at_any_step_of_http_01_yields_one_order_and_one_certificate() {
    isolated(async |mut lab| {
        let mut leader = start(&mut lab, &[80, 443]).await;
        kill_at_each_step(&lab, &mut leader, 1).await;
        assert_trusted(&lab, &leader, NAME).await;
    });
}

#[test(needs(LAB))]
fn without_port_80_tls_alpn_01_yields_one_certificate_wherever_the_leader_dies() {
    isolated(async |mut lab| {
        let mut leader = start(&mut lab, &[443]).await;
        kill_at_each_step(&lab, &mut leader, 2).await;
        assert_trusted(&lab, &leader, NAME).await;
    });
}

#[test(needs(LAB))]
fn a_missing_name_a_closed_port_and_another_server_are_told_apart() {
    isolated(async |mut lab| {
        lab.start_names().await;
        lab.start_pebble(json!({}), 0).await;
        let mut leader = lab.leader(NAME, &[]).await;
        leader.settle().await;
        assert_eq!(
            (leader.problem(), lab.made(), leader.skip_pause()),
            (Problem::NoAddress, [1, 0, 0], MINUTE)
        );

        lab.add_name(NAME).await;
        leader.settle().await;
        assert!(
            matches!(leader.problem(), Problem::PortUnreachable(it) if it.contains(":80")),
            "{}",
            leader.promise()
        );
        assert_eq!(leader.skip_pause(), MINUTE * 15);

        let _stranger = lab.leader(NAME, &[80]).await;
        leader.settle().await;
        assert!(matches!(leader.problem(), Problem::WrongServer(_)), "{}", leader.promise());
    });
}

#[test(needs(LAB))]
fn an_external_account_is_bound_once_and_a_renewal_reuses_the_authorization() {
    isolated(async |mut lab| {
        let key = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W";
        lab.start_names().await;
        lab.add_name(NAME).await;
        let config = json!({ "externalAccountBindingRequired": true, "externalAccountMACKeys": { "id": key } });
        lab.start_pebble(config, 100).await;
        let mut leader = lab.leader(NAME, &[80, 443]).await;
        leader.settle().await;
        assert!(matches!(leader.problem(), Problem::Account(_)), "{}", leader.promise());

        leader.settings.binding =
            Some(Binding { id: "id".to_owned(), key: Secret(key.to_owned()) });
        leader.record = leader.record.clone().retried(leader.now);
        leader.dies_after = Box::new(|step| step % 2 == 1);
        leader.steps = 1;
        leader.settle().await;
        let (first, validations) =
            (leader.certificate(), lab.logged("pebble", "Starting 3 validations"));

        leader.record.window =
            Some(swarm_certificates::Window { start: leader.now, end: leader.now });
        leader.skip_pause();
        leader.settle().await;
        assert_ne!(leader.certificate(), first);
        assert_eq!((lab.made(), validations), ([1, 2, 2], 1));
        assert_eq!(lab.logged("pebble", "Starting 3 validations"), 1);
        assert_trusted(&lab, &leader, NAME).await;
    });
}

fn primary(address: &str, secret: &str) -> Arc<Rfc2136> {
    let (server, secret) = (format!("{address}:53").parse().unwrap(), Secret(secret.to_owned()));
    Arc::new(Rfc2136::new(server, "swarm", "hmac-sha256", &secret).unwrap())
}

async fn with_provider(lab: &Lab, name: &str, ports: &[u16]) -> Leader {
    let mut leader = lab.leader(name, ports).await;
    leader.settings.dns_domains = vec![host("example.test")];
    leader.provider = Some(primary("127.0.0.1", TSIG_SECRET));
    leader
}

fn published(leader: &Leader) -> Option<Txt> {
    let Stage::Published(txt) = &leader.record.order.as_ref()?.stage else { return None };
    Some(txt.clone())
}

#[test(needs(LAB, KNOT))]
fn a_wildcard_behind_a_cname_yields_one_certificate_wherever_the_leader_dies() {
    isolated(async |mut lab| {
        lab.start_knot("127.0.0.1", "_acme-challenge CNAME first\nfirst CNAME second").await;
        lab.start_pebble(json!({}), 0).await;
        let mut leader = with_provider(&lab, "*.example.test", &[443]).await;
        kill_at_each_step(&lab, &mut leader, 1).await;
        assert_trusted(&lab, &leader, NAME).await;
        assert_eq!(lab.values("127.0.0.1", "second.example.test").await, 0);
    });
}

#[test(needs(LAB, KNOT))]
fn a_domain_and_its_wildcard_share_one_name() {
    isolated(async |mut lab| {
        lab.start_knot("127.0.0.1", "").await;
        lab.start_pebble(json!({}), 0).await;
        let mut both = [
            with_provider(&lab, "example.test", &[]).await,
            with_provider(&lab, "*.example.test", &[]).await,
        ];
        for leader in &mut both {
            leader.work_until(|it| published(it).is_some()).await;
        }
        assert_eq!(lab.values("127.0.0.1", CHALLENGE).await, 2);
        for (leader, left) in both.iter_mut().zip([1, 0]) {
            leader.settle().await;
            leader.certificate();
            assert_eq!(lab.values("127.0.0.1", CHALLENGE).await, left);
        }
    });
}

#[test(needs(LAB, KNOT))]
fn validation_waits_for_all_name_servers_and_a_failure_removes_the_record() {
    isolated(async |mut lab| {
        for address in ["127.0.0.1", "127.0.0.2"] {
            lab.start_knot(address, "@ NS ns2\nns2 A 127.0.0.2\nns2 AAAA ::1").await;
        }
        lab.start_pebble(json!({}), 0).await;
        let mut leader = with_provider(&lab, "example.test", &[]).await;
        leader.work_until(|it| published(it).is_some()).await;
        leader.work().await;
        assert!(published(&leader).is_some());

        // Knot refuses the signature of a clock that is so far ahead, so the first removal fails.
        leader.now = leader.now.after(MINUTE * 31);
        leader.settle().await;
        let problem = leader.problem().to_string();
        assert!(problem.contains("ns2.example.test: it lacks the TXT record"), "{problem}");
        assert_eq!(
            (lab.values("127.0.0.1", CHALLENGE).await, leader.record.leftovers.len()),
            (1, 1)
        );
        leader.skip_pause();
        assert_eq!(leader.due(), Due::Step(Step::CleanUp));
        leader.now = wall_clock();
        leader.record.leftovers[0].next_attempt = leader.now;
        leader.settle().await;
        assert_eq!(lab.values("127.0.0.1", CHALLENGE).await, 0);

        leader.record = leader.record.clone().retried(leader.now);
        leader.work_until(|it| published(it).is_some()).await;
        primary("127.0.0.2", TSIG_SECRET)
            .add(&published(&leader).unwrap(), leader.now)
            .await
            .unwrap();
        leader.settle().await;
        leader.certificate();
    });
}

#[test(needs(LAB, KNOT))]
fn a_wrong_tsig_key_and_an_unknown_name_are_reported() {
    isolated(async |mut lab| {
        lab.start_knot("127.0.0.1", "").await;
        lab.start_pebble(json!({}), 0).await;
        let mut leader = with_provider(&lab, "example.test", &[]).await;
        leader.provider = Some(primary("127.0.0.1", "d3Jvbmc="));
        leader.settle().await;
        assert!(
            matches!(leader.problem(), Problem::DnsChallenge(it) if it.contains("TSIG")),
            "{}",
            leader.promise()
        );

        let mut leader = lab.leader("typo.example.test", &[]).await;
        leader.settle().await;
        assert_eq!(leader.problem(), Problem::NoAddress);
    });
}

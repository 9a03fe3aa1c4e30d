//! Orders, renewals and failures at the mock CA.

use std::time::Duration;

use serde_json::json;
use swarm_certificates::{Challenge, Due, Problem, Promise, Source, Step};

use crate::leader::{DAY, Leader, MINUTE, START};
use crate::mock::Ca;

const HOUR: Duration = Duration::from_hours(1);

async fn work_until_renewal(ca: &Ca, leader: &mut Leader) {
    let before = leader.certificate();
    while leader.certificate() == before {
        leader.skip_pause();
        ca.state().now = leader.now;
        leader.settle().await;
    }
}

#[test(one_thread)]
async fn the_local_ca_serves_until_the_ca_has_issued() {
    let (ca, mut leader) = Ca::start().await;
    leader.work_until(|it| it.record.order.is_some()).await;
    assert_eq!(leader.record.served(&leader.demand(), START).unwrap().0, Source::Local);
    assert_eq!(leader.promise(), Promise::Pending { since: START });

    leader.settle().await;
    assert_eq!(
        leader.promise(),
        Promise::Kept { source: Source::Acme, until: START.after(DAY * 90) }
    );
    assert_eq!((leader.record.challenge(), ca.issued()), (None, 1));
    assert_eq!(ca.state().orders[0].challenge.as_deref(), Some("http-01"));
}

#[test(one_thread)]
async fn validation_waits_for_the_proxies() {
    let (ca, mut leader) = Ca::start().await;
    leader.work_until(|it| matches!(it.due(), Due::Present(_))).await;
    let earlier = Challenge::Http { token: "earlier".to_owned(), answer: String::new() };
    leader.record = leader.record.clone().presented(&earlier, START);
    assert!(matches!(leader.due(), Due::Present(_)));

    // Not even a step that is not due starts it.
    let acme = swarm_certificates::Acme::new(leader.settings.clone(), None).unwrap();
    acme.step(Step::Advance, &leader.account, &leader.record, START).await;
    assert_eq!(ca.state().orders[0].challenge, None);

    leader.now = START.after(HOUR);
    assert_eq!(leader.problem(), Problem::NotPresented);
}

#[test(one_thread)]
async fn a_validation_is_requested_once_and_a_refused_repetition_is_no_failure() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().is_slow = true;
    leader.work_until(|it| matches!(it.due(), Due::Present(_))).await;
    leader.work().await;
    let before = leader.record.clone();
    for _poll in 0..3 {
        leader.work().await;
    }
    assert_eq!(ca.state().requests.iter().filter(|it| it.starts_with("/challenge")).count(), 1);

    leader.record = before;
    leader.settle().await;
    leader.certificate();
}

#[test(one_thread)]
async fn the_loss_of_any_answer_or_result_yields_one_certificate() {
    let (whole, mut leader) = Ca::start().await;
    leader.settle().await;
    let (requests, steps) = (whole.state().requests.len(), leader.steps);
    assert!(requests > 20 && steps > 8);

    for case in 0..requests + steps {
        let (ca, mut leader) = Ca::start().await;
        ca.state().unanswered = (case < requests).then_some(case);
        leader.dies_after = Box::new(move |step| requests + step == case);
        leader.settle().await;
        if leader.record.acme.is_none() {
            assert!(matches!(leader.problem(), Problem::Unavailable(_)), "case {case}");
            assert_eq!(leader.skip_pause(), MINUTE);
            leader.settle().await;
        }
        let (chain, state) = (leader.certificate().identity.chain, ca.state());
        assert_eq!((state.accounts.len(), state.orders.len()), (1, 1), "case {case}");
        assert_eq!(state.orders[0].chain, Some(chain));
    }
}

#[test(one_thread)]
async fn a_renewal_is_within_the_window_and_names_what_it_replaces() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().window = Some((START.after(DAY * 70), START.after(DAY * 72)));
    leader.settle().await;
    assert_eq!(leader.skip_pause(), HOUR * 6);

    // A CA moves the window before it revokes a certificate.
    let window = START.after(DAY)..START.after(DAY * 2);
    ca.state().window = Some((window.start, window.end));
    leader.settle().await;
    work_until_renewal(&ca, &mut leader).await;
    assert!(window.contains(&leader.now), "{}", leader.now);
    assert!(ca.state().requests.contains(&"/window/a2V5.AIdlQyE".to_owned()));
    assert_eq!(ca.state().orders[1].request["replaces"], "a2V5.AIdlQyE");
}

#[test(one_thread)]
async fn a_window_that_is_always_over_causes_no_flood_of_orders() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().window = Some((Default::default(), START));
    leader.settle().await;
    assert_eq!((ca.issued(), leader.skip_pause()), (1, MINUTE * 15));
}

#[test(one_thread)]
async fn without_a_window_the_renewal_is_after_two_thirds() {
    let (ca, mut leader) = Ca::start().await;
    leader.settle().await;
    let key = leader.certificate().identity.key;
    work_until_renewal(&ca, &mut leader).await;
    assert_eq!(leader.now, START.after(DAY * 60));
    assert_eq!(ca.state().orders[1].request.get("replaces"), None);
    assert_ne!(leader.certificate().identity.key, key);
}

#[test(one_thread)]
async fn faults_of_ari_do_not_stop_a_renewal() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().window = Some((START, START));
    ca.state().refuses_replaces = true;
    leader.settle().await;
    assert_eq!(leader.record.window, None);
    leader.now = START.after(DAY * 60);
    ca.state().now = leader.now;
    leader.settle().await;
    assert_eq!(leader.certificate().not_before, leader.now);
}

#[test(one_thread)]
async fn a_rate_limit_holds_for_its_time_but_only_at_its_ca() {
    for (retry_after, pause) in [
        ("7200", HOUR * 2),
        ("Sun, 17 Jan 2027 08:00:00 GMT", DAY * 2),
        ("1", MINUTE * 15),
        ("99999999999", DAY * 8),
    ] {
        let (ca, mut leader) = Ca::start().await;
        ca.state().refusal = Some(("/new-order", 429, "rateLimited", retry_after));
        leader.settle().await;
        assert_eq!(leader.problem(), Problem::RateLimited("mock?rateLimited".to_owned()));
        leader.record = leader.record.clone().retried(START);
        assert_eq!(leader.due(), Due::Wait(Some(START.after(pause))), "{retry_after}");

        let (_other, second) = Ca::start().await;
        leader.settings = second.settings;
        leader.settle().await;
        leader.certificate();
    }
}

#[test(one_thread)]
async fn a_closed_port_is_named_and_the_pauses_grow_to_a_day() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().validation_error = Some("connection");
    let mut pauses = Vec::new();
    for _ in 0..9 {
        leader.settle().await;
        pauses.push(leader.skip_pause().as_secs() / 60);
    }
    assert_eq!(pauses, [15, 30, 60, 120, 240, 480, 960, 1440, 1440]);
    let tried = Vec::from_iter(ca.state().orders.iter().map(|it| it.challenge.clone().unwrap()));
    assert_eq!(tried, ["http-01", "tls-alpn-01"].repeat(9));
    assert_eq!(
        leader.promise().to_string(),
        "failing since 2027-01-15T08:00:00.000Z: the CA cannot reach port 80 or 443: mock?connection (open or \
         forward port 80 to a node, check that all A and AAAA records lead there, or use DNS-01)"
    );

    ca.state().validation_error = None;
    leader.settle().await;
    assert_eq!((leader.certificate().not_before, leader.record.failures), (START, None));
}

#[test(one_thread)]
async fn a_wrong_name_costs_one_validation_and_the_user_can_end_the_pause() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().validation_error = Some("dns");
    leader.settle().await;
    assert!(matches!(leader.problem(), Problem::WrongName(_)));
    assert_eq!(ca.state().orders.len(), 1);
    assert_eq!(
        leader.record.clone().retried(START).due(&leader.demand(), &leader.local, START),
        Due::Step(Step::Prepare)
    );
}

#[test(one_thread)]
async fn an_order_outlasts_an_outage_but_not_its_deletion() {
    for (status, kind, is_kept) in
        [(503, "serverInternal", true), (429, "rateLimited", true), (404, "malformed", false)]
    {
        let (ca, mut leader) = Ca::start().await;
        ca.state().refusal = Some(("/certificate", status, kind, "3600"));
        leader.settle().await;
        assert_eq!((leader.record.order.is_some(), leader.skip_pause()), (is_kept, HOUR));
        ca.state().refusal = None;
        leader.settle().await;
        leader.certificate();
        assert_eq!(ca.issued(), if is_kept { 1 } else { 2 });
    }
}

#[test(one_thread)]
async fn a_certificate_for_another_key_or_name_is_not_served() {
    for (is_other_key, reason) in [(true, "another key"), (false, "not for shop.example.test")] {
        let (ca, mut leader) = Ca::start().await;
        ca.state().signs_other_key = is_other_key;
        ca.state().signs_other_name = !is_other_key;
        leader.settle().await;
        let problem = leader.problem();
        assert!(
            matches!(&problem, Problem::WrongCertificate(why) if why.contains(reason)),
            "{problem}"
        );
        assert_eq!((leader.record.acme, leader.record.order), (None, None));
    }
}

#[test(one_thread)]
async fn a_clock_that_is_months_ahead_backs_off() {
    let (ca, mut leader) = Ca::start().await;
    leader.now = START.after(DAY * 100);
    leader.settle().await;
    leader.skip_pause();
    leader.settle().await;
    assert_eq!(
        (leader.problem(), ca.issued(), leader.skip_pause()),
        (Problem::Clock, 2, MINUTE * 30)
    );
}

#[test(one_thread)]
async fn a_failing_renewal_is_reported_and_the_expired_certificate_is_served() {
    let (ca, mut leader) = Ca::start().await;
    leader.settle().await;
    let first = leader.certificate();
    ca.state().validation_error = Some("caa");
    for days in [60, 100] {
        leader.now = START.after(DAY * days);
        leader.settle().await;
        let problem = Problem::Forbidden("mock?caa".to_owned());
        assert_eq!(leader.promise(), Promise::NotKept { since: START.after(DAY * 60), problem });
        assert_eq!(
            leader.record.served(&leader.demand(), leader.now),
            Some((Source::Acme, &first))
        );
    }
}

#[test(one_thread)]
async fn a_removed_route_keeps_its_certificate_until_it_expires() {
    let (ca, mut leader) = Ca::start().await;
    leader.settle().await;
    leader.is_routed = false;
    assert_eq!(leader.due(), Due::Wait(Some(START.after(DAY * 90))));

    leader.is_routed = true;
    leader.settle().await;
    assert_eq!(ca.issued(), 1);

    leader.now = START.after(DAY * 60);
    leader.work_until(|it| it.record.challenge().is_some()).await;
    leader.is_routed = false;
    leader.settle().await;
    assert_eq!(leader.record.challenge(), None);
    assert_eq!((leader.skip_pause(), leader.due()), (DAY * 30, Due::Forget));
}

#[test(one_thread)]
async fn a_new_contact_keeps_the_account_and_a_new_directory_replaces_the_certificate() {
    let (staging, mut leader) = Ca::start().await;
    leader.settle().await;
    leader.settings.email = "new@example.test".to_owned();
    leader.settle().await;
    assert_eq!(staging.state().contact, json!(["mailto:new@example.test"]));
    assert_eq!(staging.state().accounts.len(), 1);
    assert_eq!(staging.issued(), 1);

    let (production, second) = Ca::start().await;
    leader.settings = second.settings;
    leader.settle().await;
    assert_eq!(production.state().orders[0].chain, Some(leader.certificate().identity.chain));
}

#[test(one_thread)]
async fn a_refused_account_is_the_problem_of_each_host() {
    let (ca, mut leader) = Ca::start().await;
    ca.state().refusal = Some(("/new-account", 400, "invalidContact", ""));
    leader.settle().await;
    assert_eq!(leader.problem(), Problem::Account("mock?invalidContact".to_owned()));
    assert_eq!(leader.account.due(&leader.settings, START), Some(START.after(MINUTE * 15)));
}

#[test(one_thread)]
async fn no_request_leaves_the_server_of_the_directory() {
    let ((ca, mut leader), (other, _)) = (Ca::start().await, Ca::start().await);
    ca.state().elsewhere = Some(other.state().url.clone());
    leader.settle().await;
    assert!(leader.problem().to_string().contains("another server"), "{}", leader.problem());

    // An order does not depend on the list.
    ca.state().elsewhere = None;
    ca.state().list = Some(other.state().url.clone());
    leader.skip_pause();
    leader.settle().await;
    leader.certificate();
    assert_eq!(other.state().requests, [""; 0]);
}

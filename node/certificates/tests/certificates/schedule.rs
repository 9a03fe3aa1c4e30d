//! Decisions that need no server.

use swarm_certificates::{
    Account, Binding, Certificate, Demand, Due, Host, LocalCa, Problem, Promise, Record, Secret,
    Source, Step,
};
use swarm_model::units::Timestamp;

use crate::leader::{DAY, START, host, settings};

const DIRECTORY: &str = "https://127.0.0.1/directory";
const WITHOUT_ACME: Demand<'_> = Demand { is_routed: true, supplied: None, acme: None };

fn signed(ca: &LocalCa, name: &str, now: Timestamp) -> Record {
    ca.sign(&Record::new(host(name), now), now).unwrap()
}

fn certificate(name: &str) -> Certificate {
    signed(&LocalCa::generate("user"), name, START).local.unwrap().certificate
}

#[test]
fn hosts_are_normalised_or_refused() {
    assert_eq!(host("Shop.Example.ORG.").as_str(), "shop.example.org");
    assert_eq!(host("::ffff:192.0.2.1").as_str(), "192.0.2.1");
    for text in ["", "*", "a.*.org", "a..org", "a.org:80", "bücher.org", &"a".repeat(64)] {
        assert!(Host::parse(text).is_err(), "{text}");
    }
    assert!(serde_json::from_str::<Host>("\"a b\"").is_err());
}

#[test]
fn only_public_names_go_to_acme() {
    let (ca, settings) = (LocalCa::generate("test"), settings(DIRECTORY));
    let demand = Demand { acme: Some(&settings), ..WITHOUT_ACME };
    for name in [
        "nas.local",
        "*.db.internal",
        "nas",
        "192.0.2.1",
        "2001:db8::1",
        "a.home.arpa",
        "a.localhost",
    ] {
        let record = signed(&ca, name, START);
        assert_eq!(
            record.due(&demand, &ca, START),
            Due::Wait(Some(START.after(DAY * 365 / 2))),
            "{name}"
        );
        assert_eq!(
            record.promise(&demand, START),
            Promise::Kept { source: Source::Local, until: START.after(DAY * 365) }
        );
    }
    for name in ["example.org", "local.example.org", "example.nonlocal"] {
        assert_eq!(Record::new(host(name), START).due(&demand, &ca, START), Due::Sign);
        assert_eq!(signed(&ca, name, START).due(&demand, &ca, START), Due::Step(Step::Prepare));
    }
}

#[test]
fn a_wildcard_needs_a_dns_provider_for_its_domain() {
    let (ca, mut settings) = (LocalCa::generate("test"), settings(DIRECTORY));
    let record = signed(&ca, "*.example.org", START);
    settings.dns_domains = vec![host("ample.org")];
    let demand = Demand { acme: Some(&settings), ..WITHOUT_ACME };
    assert!(matches!(record.due(&demand, &ca, START), Due::Wait(_)));
    assert_eq!(
        record.promise(&demand, START),
        Promise::NotKept { since: START, problem: Problem::NeedsDnsProvider }
    );

    settings.dns_domains = vec![host("example.org")];
    let demand = Demand { acme: Some(&settings), ..WITHOUT_ACME };
    assert_eq!(record.due(&demand, &ca, START), Due::Step(Step::Prepare));
}

#[test]
fn a_supplied_certificate_wins_even_after_it_has_expired() {
    let (ca, settings, own) =
        (LocalCa::generate("test"), settings(DIRECTORY), certificate("a.org"));
    let demand = Demand { is_routed: true, supplied: Some(&own), acme: Some(&settings) };
    let (record, later) = (signed(&ca, "a.org", START), START.after(DAY * 400));
    assert_eq!(
        record.promise(&demand, START),
        Promise::Kept { source: Source::Supplied, until: own.not_after }
    );
    assert_eq!(record.due(&demand, &ca, later), Due::Wait(None));
    assert_eq!(record.served(&demand, later), Some((Source::Supplied, &own)));
    assert_eq!(
        record.promise(&demand, later),
        Promise::NotKept { since: own.not_after, problem: Problem::SuppliedInvalid }
    );
}

#[test]
fn a_supplied_certificate_must_fit_its_host_and_its_key() {
    let mut identity = certificate("*.example.org").identity;
    for (name, fits) in [
        ("a.example.org", true),
        ("*.example.org", true),
        ("example.org", false),
        ("a.b.example.org", false),
    ] {
        assert_eq!(Certificate::read(identity.clone(), &host(name)).is_ok(), fits, "{name}");
    }
    identity.key = certificate("*.example.org").identity.key;
    let error = Certificate::read(identity, &host("a.example.org")).unwrap_err();
    assert_eq!(error.to_string(), "the certificate cannot be used: it belongs to another key");
}

#[test]
fn the_local_ca_copes_with_wrong_clocks_and_with_its_replacement() {
    let (ca, unset) = (LocalCa::generate("test"), Timestamp::from_millis(5000));
    let is_signed_again =
        |then, now| signed(&ca, "nas", then).due(&WITHOUT_ACME, &ca, now) == Due::Sign;
    assert!(!is_signed_again(START, unset));
    assert!(!is_signed_again(unset, unset));
    assert!(!is_signed_again(START.after(DAY * 29), START));
    assert!(is_signed_again(unset, START));
    assert!(is_signed_again(START.after(DAY * 3000), START));
    assert_eq!(
        signed(&ca, "nas", START).due(&WITHOUT_ACME, &LocalCa::generate("test"), START),
        Due::Sign
    );
}

#[test]
fn a_pause_from_a_clock_that_was_ahead_ends() {
    let (ca, settings) = (LocalCa::generate("test"), settings(DIRECTORY));
    let demand = Demand { acme: Some(&settings), ..WITHOUT_ACME };
    let (directory, next_attempt) = (DIRECTORY.to_owned(), START.after(DAY * 3000));
    let record = Record { directory, next_attempt, ..signed(&ca, "a.org", START) };
    assert_eq!(record.due(&demand, &ca, START), Due::Step(Step::Prepare));
}

#[test]
fn work_that_nobody_does_counts_as_a_failure() {
    let (ca, settings) = (LocalCa::generate("test"), settings(DIRECTORY));
    let demand = Demand { acme: Some(&settings), ..WITHOUT_ACME };
    let overdue = Promise::NotKept { since: START, problem: Problem::Overdue };
    assert_eq!(signed(&ca, "a.org", START).promise(&demand, START.after(DAY)), overdue);
    assert_eq!(Record::new(host("nas"), START).promise(&demand, START.after(DAY)), overdue);
}

#[test]
fn invalid_settings_are_refused() {
    assert_eq!(settings(DIRECTORY).check(), Ok(()));
    let mut all = [(); 4].map(|()| settings(DIRECTORY));
    all[0].directory = "http://ca.test/directory".to_owned();
    all[1].authorities = "no PEM".to_owned();
    all[2].email = "nobody".to_owned();
    all[3].binding = Some(Binding { id: "id".to_owned(), key: Secret("!".to_owned()) });
    for settings in all {
        assert!(settings.check().is_err(), "{settings:?}");
    }
}

#[test]
fn debug_forms_show_no_key() {
    let ca = LocalCa::generate("test");
    let shown = format!("{ca:?} {:?} {:?}", signed(&ca, "nas", START), Account::generate());
    assert!(shown.contains("CERTIFICATE") && !shown.contains("PRIVATE"), "{shown}");
}

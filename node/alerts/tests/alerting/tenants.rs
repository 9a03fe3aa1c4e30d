//! What the channels of tenants get.

use swarm_alerts::{MachineFacts, StoredCertificate, machine_problems};
use swarm_model::alert::{AlertChannel, AlertEdit, Alerts, ChannelOwner};
use swarm_model::command::Op;
use swarm_model::namespace::Namespace;
use swarm_model::node::Reachability::{Down, Ready};
use swarm_model::resource::{ResourceKey, ResourceSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::units::Timestamp;

use crate::site::{NODE, Site, service};

fn name(text: &str) -> Namespace {
    text.parse().expect("a name")
}

/// A site whose tenants `shop` and `blog` have a channel each.
fn with_tenants() -> Site {
    Site::with_channels(1, |own| {
        let of = |tenant| {
            let owner = ChannelOwner { namespace: name(tenant), since: Default::default() };
            AlertChannel { owner: Some(owner), ..own.clone() }
        };
        vec![own.clone(), of("shop"), of("blog")]
    })
}

fn create(site: &mut Site, tenant: &str, title: &str, program: &str) {
    site.create(ServiceSpec { namespace: name(tenant), ..service(title, 1, program) });
}

/// The alerts that wait for the channel of a tenant, or else of the cluster. `-` marks a resolved one.
fn told(table: &Alerts, tenant: Option<&str>) -> Vec<String> {
    let channel = table.channel(tenant.map(name).as_ref(), "hook").expect("it exists");
    let alerts = table.waiting(channel).flat_map(|it| &it.alerts);
    alerts.map(|it| format!("{}{}", it.ended_at.map_or("", |_| "-"), it.problem.name)).collect()
}

#[test]
fn a_tenant_gets_only_its_own_alerts_however_many_the_others_have() {
    let mut site = with_tenants();
    for number in 0..60 {
        create(&mut site, "shop", &format!("s{number}"), "bad");
    }
    create(&mut site, "blog", "web", "bad");
    create(&mut site, "default", "own", "bad");
    site.run(300);
    let table = &site.view().alerts;
    assert_eq!(told(table, Some("blog")), ["web"]);
    assert!(told(table, Some("shop")).iter().all(|it| it.starts_with('s')));
    assert_eq!([Some("shop"), None].map(|it| told(table, it).len()), [50, 50]);

    site.change_leader();
    site.edit(AlertEdit::RemoveTenantChannel(name("blog"), "hook".parse().expect("a name")));
    assert_eq!(site.messages().len(), 2);
}

#[test]
fn a_lost_node_is_one_alert_for_the_cluster_and_its_effect_one_for_a_tenant() {
    let mut site = with_tenants();
    create(&mut site, "shop", "web", "good");
    site.run(30);
    site.set(NODE, Down);
    site.run(600);
    site.set(NODE, Ready);
    site.run(600);
    let all = [None, Some("shop"), Some("blog")].map(|it| told(&site.view().alerts, it).join(" "));
    assert_eq!(all, ["n1 -n1", "web -web", ""]);
}

#[test]
fn an_effect_that_outlasts_its_cause_reaches_the_cluster() {
    let mut site = with_tenants();
    site.life = 300;
    create(&mut site, "shop", "web", "bad");
    site.run(30);
    site.set(NODE, Down);
    site.run(600);
    site.life = 0;
    site.set(NODE, Ready);
    site.run(1800);
    assert!(told(&site.view().alerts, None).contains(&"web".to_owned()), "{:?}", site.told());
}

#[test]
fn a_noisy_tenant_delays_only_its_own_alerts() {
    let mut site = with_tenants();
    for number in 0..10 {
        create(&mut site, "shop", &format!("s{number}"), "bad");
        site.run(200);
    }
    create(&mut site, "shop", "late", "bad");
    site.run(200);
    assert!(!told(&site.view().alerts, Some("shop")).contains(&"late".to_owned()));
    create(&mut site, "blog", "web", "bad");
    site.run(200);
    assert_eq!(told(&site.view().alerts, Some("blog")), ["web"]);
}

#[test]
fn many_problems_of_some_tenants_hide_none_of_another() {
    let mut site = Site::new(1);
    site.run(60);
    let certificate = |(tenant, number): (&str, u8)| StoredCertificate {
        namespace: name(tenant),
        secret: format!("tls-{number}"),
        validity: (Timestamp::default(), site.now()),
    };
    let noisy = ["a", "b", "c", "d"].into_iter().flat_map(|it| (0..4).map(move |n| (it, n)));
    let stored_certificates = noisy.chain([("quiet", 0)]).map(certificate).collect();
    let facts = MachineFacts { stored_certificates, ..MachineFacts::default() };
    let found = machine_problems(&site.view().alerts, (NODE, "n1"), &facts, site.now());
    assert!(found.iter().any(|it| it.namespace == Some(name("quiet"))), "{found:#?}");
    let last = found.last().expect("the list is full");
    assert_eq!((&*last.summary, &last.namespace), ("Node n1 has 2 more problems", &None));
    site.edit(AlertEdit::Report(NODE, found));
}

#[test]
fn the_objects_of_a_namespace_have_few_problems() {
    let mut site = Site::new(1);
    site.apply(Op::Migrate { resources: Vec::new(), has_more: false });
    let body = r#"{"spec": {"defaultBackend": {"service": {"name": "gone"}}}}"#;
    for number in 0..30 {
        let key = ResourceKey::new("Ingress", "default", &format!("web-{number}"));
        let spec = ResourceSpec { key, body: body.to_owned().into(), ..ResourceSpec::default() };
        crate::causes::put(&mut site, 50 + number, spec);
    }
    site.run(600);
    assert_eq!(site.view().alerts.open.len(), 8);
    assert!(site.problems.iter().any(|it| it.summary == "Namespace default has 23 more problems"));
}

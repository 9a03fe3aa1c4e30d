//! What the channels of tenants get.

use swarm_model::alert::{AlertChannel, AlertEdit, Alerts, ChannelOwner};
use swarm_model::namespace::Namespace;
use swarm_model::node::Reachability::{Down, Ready};
use swarm_model::service::ServiceSpec;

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

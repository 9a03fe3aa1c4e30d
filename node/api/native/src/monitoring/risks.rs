//! Finds what the cluster has lost, and what it would lose with one node or one task.

use std::collections::{BTreeMap, BTreeSet};

use swarm_control::node_names::NodeNames;
use swarm_control::task_name;
use swarm_distribution::familiar;
use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::companion;
use swarm_model::image_copies::loaded_images;
use swarm_model::node::{Reachability, Role};
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use crate::state::Api;
use crate::types::{AlertEntry, Risk, RiskKind};
use crate::warnings::data::at_risk;

/// All risks, the losses first.
pub(crate) async fn all(api: &Api, view: &View, problems: &[AlertEntry]) -> Vec<Risk> {
    let mut risks = [lost(view), images(view), unkept(api, view).await].concat();
    for message in crate::warnings::firewall::of_cluster(api, view).await {
        risks.push(Risk {
            kind: RiskKind::ClosedFirewall,
            subject: "firewall".to_owned(),
            message,
        });
    }
    risks.extend(single_voter(view));
    risks.extend(problems.iter().filter_map(|it| of_problem(&it.problem)));
    risks.extend(crate::data::data_risks::all(view));
    risks.order_by_key(|risk| !risk.kind.is_loss());
    risks
}

fn single_voter(view: &View) -> Option<Risk> {
    let count = |role| view.nodes.values().filter(|it| it.spec.role == role).count();
    let message = "only one of the two managers votes, so changes and failovers stop if it fails: add a witness \
        on any third machine with `swarm join-token witness`";
    (count(Role::Manager) == 2 && count(Role::Witness) == 0).then(|| Risk {
        kind: RiskKind::SingleVoter,
        subject: "managers".to_owned(),
        message: message.to_owned(),
    })
}

/// The broken promises that version 0.12 has shown as risks.
fn of_problem(problem: &AlertProblem) -> Option<Risk> {
    let AlertProblem { rule, name, cause, caused_by, next_step, .. } = problem;
    let (kind, subject, message) = if *rule == AlertRule::ImageLost {
        (RiskKind::LostImage, familiar(name), format!("image {} is {cause}", familiar(name)))
    } else if *rule == AlertRule::StaysLocked {
        (RiskKind::StaysLocked, "autolock".to_owned(), format!("{cause}: see `swarm autolock`"))
    } else if *rule == AlertRule::NoFailover && caused_by.is_none() {
        let subject =
            if problem.part == "copies" { format!("volume {name}: ") } else { String::new() };
        (RiskKind::UnkeptData, name.clone(), subject + cause)
    } else if *rule == AlertRule::DataDiverged {
        (RiskKind::UnkeptData, name.clone(), format!("{cause}: {next_step}"))
    } else {
        return None;
    };
    Some(Risk { kind, subject, message })
}

fn lost(view: &View) -> Vec<Risk> {
    let mut risks = Vec::new();
    for task in view.tasks.values().filter(|task| task.is_active()) {
        let Some(service) = view.services.get(&task.service) else { continue };
        for (what, remedy) in swarm_alerts::data::losses(view, service, task) {
            let (subject, message) = (task_name(view, task), format!("{what}: {remedy}"));
            risks.push(Risk { kind: RiskKind::LostData, subject, message });
        }
    }
    risks
}

fn images(view: &View) -> Vec<Risk> {
    let names = NodeNames::of(view);
    let at_risk = loaded_images(view).into_iter().filter_map(|image| {
        let holders = image.holders.iter().filter_map(|id| view.nodes.get(id));
        let up: Vec<_> =
            holders.filter(|it| it.status.reachability != Reachability::Down).collect();
        // A cluster of one node has everything on one node.
        let (&[only], 2..) = (&up[..], view.nodes.len()) else { return None };
        let subject = familiar(image.name);
        let message = format!(
            "image {subject} is in no registry, and only on {}: if no other node can copy it, keep an archive of \
             `swarm image save`",
            names.get(only.id)
        );
        Some(Risk { kind: RiskKind::SingleImage, subject, message })
    });
    at_risk.collect()
}

async fn unkept(api: &Api, view: &View) -> Vec<Risk> {
    let runs = |service: &Service| {
        view.tasks_of(service.id).any(|task| task.status.state == ObservedState::Running)
    };
    let services = view.service_names.values().filter_map(|id| view.services.get(id));
    let services: Vec<_> =
        services.filter(|it| it.template.standalone().is_none() && runs(it)).collect();
    let tenant = |it: &Service| api.backend.rights().tenant(Some(&it.spec.namespace));
    let mut used = BTreeMap::new();
    for service in &services {
        let (_, names) = used
            .entry(tenant(service))
            .or_insert_with(|| (&service.spec.namespace, BTreeSet::new()));
        names.extend(roots(service).into_iter().map(|(image, _root)| image.clone()));
    }
    let mut asked = Vec::new();
    for (tenant, (namespace, names)) in used {
        let Ok(images) = api.backend.images(namespace) else { continue };
        asked.push(async move { (tenant, images.declared_volumes(names).await) });
    }
    let declared = BTreeMap::from_iter(futures::future::join_all(asked).await);
    let mut risks = Vec::new();
    for service in services {
        let mut volumes = BTreeSet::new();
        for (image, root) in roots(service) {
            let paths =
                declared.get(&tenant(service)).and_then(|it| it.get(image)).into_iter().flatten();
            volumes.extend(paths.map(|path| format!("{root}/{}", path.trim_start_matches('/'))));
        }
        let (subject, namespace) = (service.spec.name.to_string(), &service.spec.namespace);
        let scope =
            if namespace.is_default() { String::new() } else { format!(" (-n {namespace})") };
        risks.extend(at_risk(&service.spec, &volumes).into_iter().map(|text| Risk {
            kind: RiskKind::UnkeptData,
            subject: subject.clone(),
            message: format!("service {subject}{scope}: {text}"),
        }));
    }
    risks
}

/// The images of the containers of a service, each with the prefix of its paths among the mount targets.
fn roots(service: &Service) -> Vec<(&String, String)> {
    let Some(container) = service.template.runtime.container() else { return Vec::new() };
    let others =
        container.companions.iter().map(|it| (&it.image, companion::directory(it.name.as_str())));
    others.chain([(&container.image, String::new())]).collect()
}

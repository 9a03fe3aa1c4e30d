//! The addresses of services and tasks in their networks. Proxies like Traefik use these addresses to find their
//! backends.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use swarm_model::address::Holder;
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use super::networks;
use super::reply::fragment;

/// An element of the `VirtualIPs` of a service.
#[derive(Debug, Serialize)]
pub(crate) struct VirtualIp {
    #[serde(rename = "NetworkID")]
    network: ObjectId,
    #[serde(rename = "Addr")]
    address: String,
}

/// An element of the `NetworksAttachments` of a task.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Attachment {
    network: Rc<RawValue>,
    addresses: [String; 1],
}

/// The addresses of `holder` in the networks of `template`, with their prefix lengths.
fn addresses<'a>(
    view: &'a View,
    holder: Holder,
    template: &'a TaskTemplate,
) -> impl Iterator<Item = (ObjectId, String)> {
    let networks = template.runtime.program().networks.iter().map(|it| it.network);
    view.addresses_of(holder, networks)
        .filter_map(|(id, address)| Some((id, format!("{address}/{}", view.subnet(id)?.prefix()))))
}

/// The `VirtualIPs` of a service.
pub(crate) fn virtual_ips(view: &View, service: &Service) -> Vec<VirtualIp> {
    let all = addresses(view, Holder::Service(service.id), &service.template);
    all.map(|(network, address)| VirtualIp { network, address }).collect()
}

/// Converts the network attachments of one view's tasks to Docker's form. Each network is converted once.
#[derive(Debug)]
pub(crate) struct Attachments<'v> {
    view: &'v View,
    networks: BTreeMap<ObjectId, Option<Rc<RawValue>>>,
}

impl<'v> Attachments<'v> {
    pub(crate) fn new(view: &'v View) -> Self {
        Self { view, networks: BTreeMap::new() }
    }

    /// The `NetworksAttachments` of a task.
    pub(crate) fn of(&mut self, task: &Task) -> Vec<Attachment> {
        let view = self.view;
        let shown = |(id, address)| {
            let network = self.networks.entry(id).or_insert_with(|| network(view, id));
            Some(Attachment { network: network.clone()?, addresses: [address] })
        };
        addresses(view, Holder::Task(task.id), &task.template).filter_map(shown).collect()
    }
}

/// A network in the form that it has inside an attachment.
fn network(view: &View, id: ObjectId) -> Option<Rc<RawValue>> {
    let object = view.objects.get(&id).filter(|it| it.spec.kind() == Kind::Network)?;

    let meta = object.meta;
    let shown = networks::to_docker(&swarm_model::object::Object::clone(object).into());
    Some(fragment(&json!({
        "ID": id,
        "Version": { "Index": meta.version },
        "CreatedAt": meta.created_at,
        "UpdatedAt": meta.updated_at,
        "Spec": {
            "Name": shown["Name"],
            "Labels": shown["Labels"],
            "Ingress": shown["Ingress"],
            "Scope": shown["Scope"],
        },
        "DriverState": { "Name": shown["Driver"] },
    })))
}

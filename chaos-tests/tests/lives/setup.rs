//! Draws a site: its nodes, its database, and the policy of its backups.

use swarm_data::defaults::{self, Change};
use swarm_data::{folders, sample};
use swarm_model::anchor::stores;
use swarm_model::backup::{BackupEdit, BackupPolicy, BackupSubject, BackupTarget};
use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::id::{ClusterId, NodeId, ObjectId, SealingKeyId, ServiceId};
use swarm_model::mirror::MirrorSpec;
use swarm_model::mount::{BindSource, Mount, MountSource, VolumeSource};
use swarm_model::new_node::NewNode;
use swarm_model::node::{Availability, NodeDescription, Role};
use swarm_model::resources::Resources;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::{Bytes, MilliCpu};

use super::feature::Feature;
use super::world::{Host, LEADER, WORKERS, World};

const KEY: u128 = 1;

impl World {
    fn draws(&mut self, feature: Feature, percent: u64) -> bool {
        let is_drawn = self.chance.percent(percent);
        if is_drawn {
            self.count(LEADER, feature);
        }
        is_drawn
    }

    pub(super) fn join(&mut self, host: usize) {
        let (id, addr) = (NodeId::draw(&mut self.chance), format!("192.0.2.{}:2377", host + 1));
        let description = NodeDescription {
            hostname: format!("n{host}"),
            resources: Resources::new(MilliCpu(4000), Bytes(1 << 30)),
            version: option_env!("CARGO_PKG_VERSION").unwrap_or("0.13.0").to_owned(),
            ..NodeDescription::default()
        };
        let mut node = NewNode {
            id,
            spec: swarm_model::fuzz::sample::node(id, Role::Worker).spec,
            description: description.clone(),
            addr: addr.clone(),
            token: None,
            public_key: None,
        };
        if host == LEADER {
            (node.spec.role, node.spec.availability) = (Role::Manager, Availability::Pause);
            let (spec, ca_certificate) = Default::default();
            self.commit(Op::InitCluster { id: ClusterId::from_raw(1), spec, ca_certificate, node });
            self.commit(Op::SetSealingKey { id: SealingKeyId::from_raw(KEY), holders: vec![id] });
        } else {
            self.commit(Op::AddNode(node));
        }
        self.commit(Op::DescribeNode { id, incarnation: Default::default(), description, addr });
        self.hosts.push(Host { id, ..Host::default() });
    }

    pub(super) fn deploy(&mut self, mirror: Option<MirrorSpec>) {
        let volume = |name: &str| {
            let source = VolumeSource { name: name.to_owned(), mirror, ..VolumeSource::default() };
            Mount { target: format!("/{name}"), source: MountSource::Volume(source) }
        };
        let mut mounts = vec![volume("data")];
        mounts.extend(self.draws(Feature::TwoVolumes, 60).then(|| volume("log")));
        let has_folder = mirror.is_none() && self.draws(Feature::Folder, 25);
        if has_folder {
            let source = BindSource { path: "/srv/www".to_owned(), ..BindSource::default() };
            mounts.push(Mount { target: "/www".to_owned(), source: MountSource::Bind(source) });
        }
        let count = mounts.len();
        let program = Program { command: vec!["db".to_owned()], mounts, ..Program::default() };
        let container = ContainerSpec { image: "db:1".to_owned(), program, ..Default::default() };
        let runtime = RuntimeSpec::Container(Box::new(container));
        let template = TaskTemplate { runtime, ..TaskTemplate::default() };
        let mode = ServiceMode::Replicated { replicas: 1 };
        let mut spec = ServiceSpec::new("db".parse().expect("is valid"), mode, template);
        spec.failover.folders = has_folder.then(|| vec!["/www".to_owned()]);
        let id = ServiceId::draw(&mut self.chance);
        self.commit(Op::CreateService { id, spec: Box::new(spec) });

        let view = self.view.clone();
        let service = &view.services[&id];
        self.stores
            .extend(stores(&service.spec, &service.template, Slot::Replica(1)).map(|it| it.id));
        self.stores.sort_by_key(|id| !view.objects.contains_key(id));
        assert_eq!(self.stores.len(), count, "each mount keeps data");
    }

    /// Gives all data of the running database a plan.
    pub(super) fn protect(&mut self) {
        let node = self.hosts[self.holder()].id;
        for volume in self.stores.clone() {
            self.commit(Op::ReportVolume { node, volume, has_data: true });
        }
        let policy = self.draw_policy();
        if self.draws(Feature::DefaultPolicy, 50) {
            let subject = BackupSubject::Default { namespace: None, excluded: Default::default() };
            self.set_policy(defaults::id(None), BackupPolicy { subject, ..policy });
            for (id, change) in defaults::changes(&self.view) {
                if let Change::Derive(derived, _) = change {
                    self.set_policy(id, *derived);
                }
            }
            return;
        }
        for id in self.stores.clone() {
            let mut own = policy.clone();
            if let Some(folder) = folders::all(&self.view).remove(&id) {
                (own.subject, own.restore_after_ms) = (BackupSubject::Folder(folder), None);
            }
            self.set_policy(id, own);
        }
    }

    fn draw_policy(&mut self) -> BackupPolicy {
        let (prefix, endpoint, region) = Default::default();
        let bucket = BackupTarget::S3 { bucket: "site".to_owned(), prefix, endpoint, region };
        let named = self.hosts[*self.chance.pick(&WORKERS)].id;
        let mut open = vec![
            (Feature::ToBucket, bucket),
            (Feature::ToNode, BackupTarget::Node(named)),
            (Feature::ToAnotherNode, BackupTarget::AnotherNode),
        ];
        let has_two = self.draws(Feature::TwoTargets, 50);
        let mut policy = sample::view(&[]).backups[&sample::VOLUME].policy.clone();
        policy.keep = self.chance.pick(&["last=1", "last=3", "hours=1"]).parse().expect("is valid");
        policy.restore_after_ms = self.chance.percent(75).then_some(20_000);
        let mut target = || {
            let (feature, target) = self.chance.pick(&open).clone();
            open.retain(|(other, _)| *other != feature);
            self.count(LEADER, feature);
            target
        };
        (policy.target, policy.second_target) = (target(), has_two.then(target));
        self.note(LEADER, &format!("keep {}, failover {:?}", policy.keep, policy.restore_after_ms));
        policy
    }

    fn set_policy(&mut self, id: ObjectId, policy: BackupPolicy) {
        let settings = Some((policy, KEY.to_be_bytes().to_vec().into()));
        self.commit(Op::Backups(id, Box::new(BackupEdit::Set { version: None, settings })));
    }
}

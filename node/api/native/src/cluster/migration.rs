//! The migration to resources and namespaces. It runs with the first change of a Kubernetes object after all
//! members were upgraded, or when they have been so for [`SETTLED`]. Until then, a node can still go back.

use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_gate::Issuer;
use swarm_gate::backend::ProposeError;
use swarm_model::actor::Actor;
use swarm_model::command::{Command, Op};
use swarm_model::id::RequestId;
use swarm_model::meta::{Revision, Term};
use swarm_model::outcome::Rejection;
use swarm_model::view::View;
use swarm_state::machine::Machine;
use swarm_state::readers::{SETTLED, all_read};

use crate::errors::ApiError;
use crate::state::{Api, Migrator};

/// About the most bytes of keys and links in one command.
const BATCH_BYTES: usize = 1 << 20;
/// How often a command is computed again because the cluster has changed.
const TRIES: usize = 16;

/// `view` as it will be after the migration.
pub(crate) fn preview(view: Arc<View>) -> Arc<View> {
    if view.is_migrated || view.object_owners.is_empty() {
        return view;
    }
    let op = Op::Migrate { resources: swarm_kube::former::resources(&view), has_more: false };
    let (node, at) = Default::default();
    let command = Command {
        request: None,
        at,
        actor: Actor { node, uid: None, user: None },
        op,
        if_revision: None,
        admission: None,
    };
    let mut machine = Machine::trial(View::clone(&view));
    let _done = machine.apply(Revision(view.revision.0 + 1), Term::default(), &command);
    Arc::new(View { revision: view.revision, ..machine.view().clone() })
}

/// Whether all members can read the migration.
pub(crate) fn is_possible(api: &Api, view: &View) -> bool {
    all_read(view, api.backend.node_id(), &Op::Migrate { resources: Vec::new(), has_more: false })
}

#[derive(Debug)]
struct AsDaemon(Issuer);

impl Migrator for AsDaemon {
    fn migrate<'a>(&'a self, api: &'a Api) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move { propose_all(&api.with(self.0.daemon())).await })
    }
}

pub(crate) fn migrator(issuer: Issuer) -> Box<dyn Migrator> {
    Box::new(AsDaemon(issuer))
}

/// Migrates the cluster, and returns the caller's view afterwards.
pub(crate) async fn perform(api: &Api) -> Result<Arc<View>, ApiError> {
    api.migrator.migrate(api).await.map(|()| api.backend.view())
}

async fn propose_all(api: &Api) -> Result<(), ApiError> {
    let (mut view, mut tries) = (api.backend.view(), 0..TRIES);
    while !view.is_migrated {
        let (mut resources, mut bytes) = (swarm_kube::former::resources(&view), 0);
        let all = resources.len();
        resources.retain(|(_, it)| {
            let fits = bytes < BATCH_BYTES;
            bytes += 256 + it.links.iter().map(String::len).sum::<usize>();
            fits
        });
        let op = Op::Migrate { has_more: resources.len() < all, resources };
        let request = RequestId::from_raw(api.backend.draw_id());
        let caller = Actor { node: api.backend.node_id(), uid: None, user: None };
        let write = crate::serving::request::Write {
            caller,
            request,
            deadline: api.write_deadline(),
            if_revision: Some(view.revision),
        };
        let revision = match api.try_propose(&write, request, op).await {
            Ok(applied) => applied.revision,
            Err(ProposeError::Rejected(Rejection::RevisionConflict { have, .. }))
                if tries.next().is_some() =>
            {
                have
            }
            Err(error) => return Err(api.refused(error)),
        };
        view = api.view_at(revision).await;
    }
    Ok(())
}

/// Migrates a cluster whose Kubernetes objects nobody changes. Ends when there is nothing to migrate.
pub(crate) async fn run(api: Api) {
    let mut views = api.backend.views();
    let is_ready = |view: &Arc<View>| view.cluster.is_some() && is_possible(&api, view);
    while views.wait_for(is_ready).await.is_ok() && !api.backend.view().is_migrated {
        tokio::time::sleep(SETTLED).await;
        let view = api.backend.view();
        if !is_ready(&view) {
            continue;
        }
        if view.object_owners.is_empty() {
            return;
        }
        if api.backend.consensus().leader == Some(api.backend.node_id())
            && let Err(error) = perform(&api).await
        {
            tracing::warn!(error = error.message, "the Kubernetes objects are not migrated yet");
        }
    }
}

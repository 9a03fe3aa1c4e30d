//! The work that the state machine asks for. Each job may be dropped and repeated.

use std::time::Duration;

use futures::FutureExt as _;
use swarm_fleet::agent::Fault::{Permanent, Transient};
use swarm_fleet::agent::{Action, Applied, Fault, Job};
use swarm_fleet::exchange::{DOWN_BYTES_MAX, Fetch, Fetched};
use swarm_fleet::render::{Content, Format, PublicKey, Values};
use swarm_fleet::{FleetId, Order, ReleaseKind, store};
use swarm_link::Kind;
use tokio::time::timeout;

use super::applier::{Applier, Change, Drift, Home, Step};
use super::control::Control;
use super::records::{self, ReleaseCopy};
use crate::federation::Federation;
use crate::link::Links;
use crate::{tenants, transfer};

/// Suffices for the largest content at 20 kbit/s.
const FETCH_PATIENCE: Duration = Duration::from_secs(600);

/// What stays the same while the site has one hub and the same terms.
pub(super) struct Jobs<'a> {
    pub(super) fed: &'a Federation,
    pub(super) applier: &'a dyn Applier,
    pub(super) control: Control,
    pub(super) site: String,
    pub(super) required_key: Option<String>,
}

fn later(error: impl ToString) -> Fault {
    Transient(error.to_string())
}

impl Jobs<'_> {
    /// `is_new` tells a release on trial from one that has passed before.
    pub(super) async fn run(&self, job: &Job, is_new: bool) -> Result<(), Fault> {
        let Job { fleet: id, release, .. } = job;
        match (job.action, release.order.kind) {
            (Action::Probe, _) => {
                self.control.probe().await.then_some(()).ok_or(later("the hub does not answer"))
            }
            (Action::Prepare, ReleaseKind::Removal) => {
                self.permit_removal(id, &release.order).map_err(Permanent)
            }
            (Action::Prepare, _) => self.prepare(id, release).boxed().await,
            (Action::Remove, _) => self.remove(id).boxed().await,
            (Action::Apply | Action::Restore, ReleaseKind::Programs) => {
                let (programs, is_signed) =
                    (self.open(id, release).await?.0.programs, self.required_key.is_some());
                transfer::install(self.fed, release.order.number, &programs, is_signed)
                    .boxed()
                    .await
            }
            (Action::Apply | Action::Restore, _) => self
                .perform(id, release, if is_new { Step::Start } else { Step::Enforce })
                .boxed()
                .await
                .map(drop),
        }
    }

    /// The number that the required key has signed, if the site requires one.
    fn signed(&self, id: &FleetId, content: &Content) -> Result<Option<u64>, String> {
        let Some(pem) = &self.required_key else { return Ok(None) };
        content.verify(&PublicKey::parse(pem)?, id.namespace.as_str(), id.name.as_str()).map(Some)
    }

    fn permit_removal(&self, id: &FleetId, order: &Order) -> Result<(), String> {
        let view = self.fed.host().view();
        let permit = order
            .signature
            .as_ref()
            .and_then(|it| Content::decode(it.as_bytes()).ok())
            .unwrap_or_default();
        let Some(number) = self.signed(id, &permit)? else { return Ok(()) };
        let newest = records::load(&view)
            .fleets
            .get(id)
            .and_then(|it| it.current())
            .map(|it| it.order.number);
        let is_meant =
            permit.format == Format::Removal && permit.only_site.is_none_or(|it| it == self.site);
        match is_meant && Some(number) >= newest {
            true => Ok(()),
            false => {
                Err("the signature is not for this removal: repeat the command with --key"
                    .to_owned())
            }
        }
    }

    async fn prepare(&self, id: &FleetId, release: &Applied) -> Result<(), Fault> {
        let Order { number, kind, digest, .. } = &release.order;
        let key = records::copy_key(id, digest, &release.labels);
        if !self.fed.host().view().records.contains_key(key.as_str()) {
            let fetch = async {
                let mut stream = Links::of(self.fed).open_hub(Kind::Release).await?;
                stream
                    .send(&Fetch {
                        fleet: id.clone(),
                        digest: digest.clone(),
                        labels: release.labels.clone(),
                    })
                    .await?;
                stream.receive(DOWN_BYTES_MAX).await
            };
            match timeout(FETCH_PATIENCE, fetch).await.unwrap_or_else(|late| Err(late.into())) {
                Ok(Fetched::Content(content)) => {
                    records::keep(self.fed, &key, &content).await.map_err(later)?
                }
                Ok(Fetched::Refused(why)) => return Err(Permanent(why)),
                Ok(Fetched::Unavailable(why)) => return Err(Transient(why)),
                Err(error) => {
                    return Err(Transient(format!("waiting for the release's files: {error}")));
                }
            }
        }
        let (content, _) = self.open(id, release).await?;
        // The state machine starts no lower number, so this also prevents the replay of an older release.
        if let Some(signed) =
            self.signed(id, &content).map_err(Permanent)?.filter(|it| it != number)
        {
            return Err(Permanent(format!(
                "the signature is for release {signed}, not {number}: repeat the command with --key"
            )));
        }
        let is_pinned = content.images.values().all(|it| it.contains('@'));
        match (kind, content.format) {
            (ReleaseKind::Programs, Format::Programs) if *id == FleetId::upgrade() => {
                transfer::may_install(&self.fed.host().view(), self.required_key.is_some())?;
            }
            (ReleaseKind::Files, Format::Compose | Format::Kubernetes | Format::Native)
                if is_pinned =>
            {
                self.perform(id, release, Step::Check).boxed().await?;
            }
            _ => {
                return Err(Permanent(
                    "the hub has sent a content that does not match its order".to_owned(),
                ));
            }
        }
        transfer::download(self.fed, id, digest, &content).boxed().await
    }

    async fn open(&self, id: &FleetId, release: &Applied) -> Result<(Content, ReleaseCopy), Fault> {
        let (key, view) =
            (records::copy_key(id, &release.order.digest, &release.labels), self.fed.host().view());
        let stored =
            view.records.get(key.as_str()).and_then(|it| it.sealed.as_ref().zip(store::decode(it)));
        let (sealed, copy) = stored.ok_or(later("the site does not have the release's files"))?;
        let bytes = self.fed.host().open(&key, sealed).await.map_err(later)?;
        Ok((Content::decode(bytes.as_slice()).map_err(Permanent)?, copy))
    }

    pub(super) async fn perform(
        &self,
        id: &FleetId,
        release: &Applied,
        step: Step,
    ) -> Result<Drift, Fault> {
        let (content, copy) = self.open(id, release).await?;
        let place = match step {
            Step::Compare | Step::Enforce => tenants::place(&self.fed.host().view(), &id.namespace),
            Step::Check | Step::Start => tenants::prepare(self.fed.host(), &id.namespace).await,
        };
        let ((caller, namespace), view) = (place.map_err(Permanent)?, self.fed.host().view());
        let is_of_editor = content.denied.iter().any(|it| it == "Role");
        let caller = if is_of_editor { tenants::editor(&namespace) } else { caller };
        let (home, own) = (
            Home { namespace, name: id.name.clone(), format: content.format },
            records::home(&view, id),
        );
        if own.as_ref() != Some(&home) {
            if let Some(own) = own.filter(|it| !it.members(&view).is_empty()) {
                return Err(elsewhere(&own));
            }
            if !home.members(&view).is_empty() {
                return Err(Permanent(format!(
                    "the site has its own {home}: remove it there, or rename the fleet"
                )));
            }
            if matches!(step, Step::Start | Step::Enforce) {
                self.fed
                    .edit(vec![store::put(&view.records, &records::home_key(id), &home)])
                    .await
                    .map_err(later)?;
            }
        }
        let values = Values {
            namespace: id.namespace.to_string(),
            fleet: id.name.to_string(),
            site: copy.site,
            labels: release.labels.clone(),
            shares: release.order.shares.clone(),
            home: Some(home.namespace.to_string()),
        };
        self.applier.perform(Change { caller, home, step, release: Some((content, values)) }).await
    }

    /// Removes only a stack or set that the agent has created.
    async fn remove(&self, id: &FleetId) -> Result<(), Fault> {
        let view = self.fed.host().view();
        let Some(home) = records::home(&view, id) else { return Ok(()) };
        if !home.members(&view).is_empty() {
            let (caller, namespace) = tenants::place(&view, &id.namespace).map_err(Permanent)?;
            if namespace != home.namespace {
                return Err(elsewhere(&home));
            }
            let change = Change { caller, home: home.clone(), step: Step::Enforce, release: None };
            if self.applier.perform(change).await? == Drift::Ending {
                return Err(later("the tasks are stopping"));
            }
        }
        // A member stays while a local service uses it, and a later release may use it again.
        if home.members(&self.fed.host().view()).is_empty() {
            self.fed
                .edit(vec![store::remove(&view.records, &records::home_key(id))])
                .await
                .map_err(later)?;
        }
        Ok(())
    }
}

fn elsewhere(own: &Home) -> Fault {
    Permanent(format!(
        "the fleet runs as the {own}, from another kind of files or with other --rights: change that back, or \
         remove it first"
    ))
}

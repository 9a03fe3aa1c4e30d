//! The status of a site. Only the leader has it, so other managers ask the leader.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_fleet::Summary;
use swarm_gate::federation::Callers;
use swarm_link::Stream;
use swarm_model::access::hub::{HubRights, HubTerms};
use swarm_model::labels::Labels;
use swarm_model::units::Timestamp;
use tokio::time::{sleep, timeout};

use super::control::Control;
use super::{clock, records};
use crate::error::Error;
use crate::federation::Federation;
use crate::link::{Links, Membership};

const TOPIC: &str = "site-status";
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);
const BYTES_MAX: usize = 64 << 10;

/// A site's view of its hub and its fleets.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct HubStatus {
    /// The site's name.
    pub name: String,
    /// What the hub may do.
    pub rights: HubRights,
    /// Whether releases and removals must be signed.
    pub requires_key: bool,
    /// Whether the link is up.
    pub online: bool,
    /// The state of the link in words.
    pub link: String,
    /// The labels that the hub has given the site.
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, String>))]
    pub labels: Labels,
    /// The time of day that windows refer to, such as `02:30`.
    pub time: String,
    /// The end of the hold.
    pub held_until: Option<Timestamp>,
    /// What the site tells the hub.
    pub summary: Summary,
}

fn on_leader(fed: &Federation, control: &Control) -> Option<HubStatus> {
    let (view, link) = (fed.host().view(), Links::of(fed).state().borrow().clone());
    let (terms, state) = (HubTerms::of(&view)?, records::load(&view));
    let minute = clock::minute(fed.host().now());
    Some(HubStatus {
        name: Membership::of(&view)?.name.to_string(),
        rights: terms.rights,
        requires_key: terms.required_key.is_some(),
        online: link.is_up(),
        link: link.to_string(),
        labels: state.target.labels,
        time: format!("{:02}:{:02}", minute / 60, minute % 60),
        held_until: state.hold.map(|it| it.until),
        summary: control.summary.borrow().clone()?,
    })
}

/// Answers the managers.
pub(super) async fn serve(fed: &Federation, control: &Control) {
    let mut listener = fed.host().listen(TOPIC, Callers::Managers);
    while let Some((_node, stream)) = listener.accept().await {
        let answer = serde_json::to_vec(&on_leader(fed, control)).unwrap_or_default();
        drop(timeout(PATIENCE, Stream::new(stream).send_bytes(&answer)).await);
    }
}

/// The status, on any manager.
///
/// # Errors
/// When the cluster is no site, or has no leader.
pub async fn status(fed: &Federation) -> Result<HubStatus, Error> {
    let host = fed.host();
    HubTerms::of(&host.view()).ok_or_else(records::no_site)?;
    fed.manager()?;
    let ask = || async {
        let mut stream = Stream::new(host.connect(host.leader()?, TOPIC).await.ok()?);
        serde_json::from_slice::<HubStatus>(&stream.receive_bytes(BYTES_MAX).await.ok()?).ok()
    };
    let answered = async {
        loop {
            match ask().await {
                Some(status) => return status,
                None => sleep(RETRY).await,
            }
        }
    };
    let silent = |_late| {
        Error::Unavailable("this site's leader does not answer: see `swarm status`".to_owned())
    };
    timeout(PATIENCE, answered).await.map_err(silent)
}

/// The summary, on any manager.
///
/// # Errors
/// As [`status`].
pub async fn summary(fed: &Federation) -> Result<Summary, Error> {
    Ok(status(fed).await?.summary)
}

//! What the other parts of a hub or site use of the links.

use std::io;

use futures::FutureExt as _;
use swarm_fleet::Site;
use swarm_link::{ClusterKey, JoinRequest, Kind, Stream, decode};
use swarm_model::name::Name;
use swarm_net::ca::SealKey;
use tokio::sync::{broadcast, watch};

use super::dialer;
use super::presence::Presence;
use super::records::{self, Keys, Membership};
use super::uplink::LinkState;
use super::{enrolment, peers};
use crate::error::Error;
use crate::federation::Federation;

/// The links of a hub, and the link of a site. The methods work on every manager. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Links(Federation);

impl Links {
    /// This node's links.
    pub fn of(fed: &Federation) -> Self {
        Self(fed.clone())
    }

    /// Opens a stream to a site, through the manager that holds its link.
    ///
    /// # Errors
    /// `NotConnected` if the site has no admitted link.
    pub async fn open_site(&self, site: &Name, kind: Kind) -> io::Result<Stream> {
        peers::open(&self.0, site, kind).boxed().await
    }

    /// A site's admitted link.
    pub fn presence(&self, site: &Name) -> Option<Presence> {
        self.0.memory().links.table.admitted(site)
    }

    /// The sites with an admitted link, in order.
    pub fn online(&self) -> Vec<Name> {
        self.0.memory().links.table.names(&|it| it.admitted)
    }

    /// All links of a site, including those that wait for an operator.
    pub fn copies(&self, site: &Name) -> Vec<Presence> {
        self.0.memory().links.table.all(site)
    }

    /// Names each site whose [`Self::presence`] has changed.
    pub fn events(&self) -> broadcast::Receiver<Name> {
        self.0.memory().links.table.events.subscribe()
    }

    /// The private key of this hub.
    ///
    /// # Errors
    /// When this node is not a manager of a hub.
    pub async fn hub_key(&self) -> Result<ClusterKey, Error> {
        records::hub_key(&self.0).await
    }

    /// The symmetric key that this hub shares with a site.
    ///
    /// # Errors
    /// When the site does not exist.
    pub async fn site_secret(&self, site: &Name) -> Result<SealKey, Error> {
        let plain = records::unseal(&self.0, &Site::key(site)).await?;
        let damaged = || Error::Unavailable(format!("the key of site {site} is damaged"));
        Ok(SealKey::from_bytes(*plain.as_slice().first_chunk().ok_or_else(damaged)?))
    }

    /// Adds the site whose request to join has come as a file. A repeated request changes nothing.
    ///
    /// # Errors
    /// When the request is damaged, its token is not valid, or its name is taken.
    pub async fn enroll_offline(&self, request: &[u8]) -> Result<Name, Error> {
        let damaged = || {
            Error::Invalid("the request to join is damaged: run `swarm hub join` again".to_owned())
        };
        let request: JoinRequest = decode(request).ok().ok_or_else(damaged)?;
        enrolment::enrol(&self.0, &request, true).boxed().await?;
        Ok(request.name)
    }

    /// Opens a stream to this site's hub, through the leader.
    ///
    /// # Errors
    /// `NotConnected` if the link is not up.
    pub async fn open_hub(&self, kind: Kind) -> io::Result<Stream> {
        dialer::open(&self.0, kind).boxed().await
    }

    /// The state of this node's link to the hub. Only the leader has one.
    pub fn state(&self) -> watch::Receiver<LinkState> {
        self.0.memory().links.uplink.state.subscribe()
    }

    /// The state of the leader's link to the hub.
    pub async fn leader_state(&self) -> LinkState {
        let state = dialer::leader_state(&self.0).boxed().await;
        state.unwrap_or_else(|_| LinkState::Down { reason: "the site has no leader".to_owned() })
    }

    /// The private key of this site.
    ///
    /// # Errors
    /// When this node is not a manager of a site.
    pub async fn site_key(&self) -> Result<ClusterKey, Error> {
        Membership::required(&self.0.host().view())?;
        Ok(Keys::load(&self.0, Membership::KEY).await?.current)
    }
}

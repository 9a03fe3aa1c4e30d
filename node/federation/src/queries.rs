//! What the API may ask about a hub or site. No answer is a view of the cluster.

use swarm_fleet::{Selector, store};
use swarm_gate::backend::ProposeError;
use swarm_model::access::hub::HubTerms;
use swarm_model::config::Data;
use swarm_model::namespace::Namespace;

use crate::federation::Federation;
use crate::link::Membership;
use crate::{site, tenants};

impl Federation {
    /// Whether this cluster has any record of a hub or site.
    pub fn is_used(&self) -> bool {
        swarm_model::record::has_federation(&self.host().view().records)
    }

    /// Whether this cluster is a hub.
    pub fn is_hub(&self) -> bool {
        tenants::is_hub(&self.host().view())
    }

    /// Waits until this cluster is a hub; false if the node stops first.
    pub async fn becomes_hub(&self) -> bool {
        self.host().views().wait_for(|view| tenants::is_hub(view)).await.is_ok()
    }

    /// This site's membership in a hub.
    pub fn membership(&self) -> Option<Membership> {
        Membership::of(&self.host().view())
    }

    /// What this site allows its hub.
    pub fn hub_terms(&self) -> Option<HubTerms> {
        HubTerms::of(&self.host().view())
    }

    /// Warnings about what the hub has deployed here, and can no longer manage.
    pub fn stranded(&self) -> Vec<String> {
        site::stranded(&self.host().view())
    }

    /// The sites that have `namespace`.
    pub fn sites_of(&self, namespace: &Namespace) -> Option<Selector> {
        self.host().view().namespaces.get(namespace)?.spec.sites.as_ref()?.parse().ok()
    }

    /// The name of one fleet in `namespace`, if it has any.
    pub fn first_fleet(&self, namespace: &Namespace) -> Option<String> {
        let (view, prefix) = (self.host().view(), format!("fleet/{namespace}/"));
        store::under(&view.records, &prefix).next().map(|(name, _)| name.to_owned())
    }

    /// Encrypts the content of the record `key`.
    ///
    /// # Errors
    /// When it is too large, or there is no leader.
    pub async fn seal(&self, key: &str, plain: Vec<u8>) -> Result<Data, ProposeError> {
        self.host().seal(key, plain).await
    }

    /// The inverse of [`Self::seal`].
    ///
    /// # Errors
    /// When this node lacks the key.
    pub async fn open(&self, key: &str, sealed: &Data) -> Result<Data, ProposeError> {
        self.host().open(key, sealed).await
    }
}

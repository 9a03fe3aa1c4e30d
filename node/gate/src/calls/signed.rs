//! The part of the gate for signed tokens, and for the connections of tasks.

use std::time::Duration;

use futures::stream::BoxStream;
use swarm_access::Action;
use swarm_access::resources::CREATE;
use swarm_model::access::Account;
use swarm_model::actor::Signed;
use swarm_model::units::Timestamp;

use crate::backend::ProposeError;
use crate::entrance::Gate;
use crate::identity::arrival::Arrival;
use crate::identity::token::{self, LIFETIME, TokenOrder};
use crate::pass::Pass;

impl Gate {
    /// The connections of tasks to the APIs.
    pub fn arrivals(&self) -> BoxStream<'static, Arrival> {
        self.backend.arrivals()
    }

    /// The keys of signed tokens or their discovery document, if `path` names one. Both are public.
    pub fn token_document(&self, path: &str) -> Option<serde_json::Value> {
        token::document(&self.backend.view(), path, self.now())
    }
}

impl Pass {
    /// Signs a token of a service account, and returns it with its end.
    ///
    /// # Errors
    /// When the account has a right that the caller lacks, or this node is no manager in contact with a leader.
    pub async fn sign_token(
        &self,
        account: &Account,
        audiences: Vec<String>,
        ttl: Duration,
    ) -> Result<(String, Timestamp), ProposeError> {
        self.check_contact().await.map_err(|reason| ProposeError::Unavailable { reason })?;
        let (rights, name) = (self.current_rights()?, &account.name);
        let action = Action::on_credentials(CREATE, name.namespace.as_ref());
        rights.check(&Action { name: Some(name.name.clone()), ..action })?;
        rights.check_covers(&self.access(), name, "create a token for")?;
        if rights.is_on_worker() {
            return Err(ProposeError::Forbidden {
                reason: "only managers create tokens: use one".to_owned(),
            });
        }
        let until = self.now().after(ttl.min(LIFETIME));
        let order = TokenOrder { signed: Signed::Account { id: account.id, until }, audiences };
        let signed = self.gate.backend.sign_token(order).await;
        Ok((signed.map_err(|reason| ProposeError::Unavailable { reason })?, until))
    }
}

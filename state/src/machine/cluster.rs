//! Commands about the cluster itself: its creation, its settings, its join tokens.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_model::cluster::{Cluster, ClusterSpec, LimitedToken, SealingKey, TokenRotation};
use swarm_model::config::Data;
use swarm_model::epoch::Epoch;
use swarm_model::event::{Action, Subject};
use swarm_model::id::{ClusterId, NodeId, ObjectId, SealingKeyId, TokenId};
use swarm_model::meta::Version;
use swarm_model::new_node::NewNode;
use swarm_model::node::Role;
use swarm_model::object::{Declaration as _, ObjectSpec};
use swarm_model::outcome::{Done, Kind, Outcome, Rejection};
use swarm_model::secret::SecretSpec;

use super::{Change, DONE};

/// A limited token is a join token that becomes invalid after some time or after a number of uses. Invalid tokens
/// are removed once the number of limited tokens reaches this threshold.
const LIMITED_TOKENS_KEPT: usize = 64;

impl Change<'_> {
    pub(super) fn init_cluster(
        &mut self,
        id: ClusterId,
        spec: &ClusterSpec,
        ca_certificate: &[u8],
        node: &NewNode,
    ) -> Outcome {
        if self.view.cluster.is_some() {
            return Err(Rejection::AlreadyInitialised);
        }
        let cluster = Cluster {
            id,
            meta: self.new_meta(),
            spec: spec.clone(),
            tokens: TokenRotation::default(),
            limited_tokens: BTreeMap::new(),
            ca_certificate: ca_certificate.to_vec(),
            epoch: Epoch::FIRST,
            left_out: BTreeMap::new(),
            sealing_key: None,
            port_authority: None,
            floating: Vec::new(),
            authority: Default::default(),
        };
        let added = self.add_node(node)?;
        self.view.cluster = Some(Arc::new(cluster));
        self.emit(Subject::Cluster, Action::Create, &id.to_string(), &[]);
        Ok(added)
    }

    /// Changes the cluster object; refused if there is no cluster yet.
    pub(super) fn with_cluster(&mut self, change: impl FnOnce(&mut Cluster) -> Outcome) -> Outcome {
        let missing =
            || Rejection::NotFound { kind: Kind::Cluster, reference: "(not initialised)".into() };
        let mut cluster = Cluster::clone(self.view.cluster.as_deref().ok_or_else(missing)?);
        let outcome = change(&mut cluster)?;
        cluster.meta.touch(self.at, self.now);
        let name = cluster.id.to_string();
        self.view.cluster = Some(Arc::new(cluster));
        self.emit(Subject::Cluster, Action::Update, &name, &[]);
        Ok(outcome)
    }

    pub(super) fn update_cluster(&mut self, given: Option<Version>, spec: &ClusterSpec) -> Outcome {
        spec.validate().map_err(|error| Rejection::Invalid { kind: Kind::Cluster, error })?;
        self.with_cluster(|cluster| {
            let have = cluster.meta.version;
            if let Some(given) = given.filter(|given| *given != have) {
                let name = cluster.id.to_string();
                return Err(Rejection::VersionConflict { kind: Kind::Cluster, name, have, given });
            }
            cluster.spec = spec.clone();
            DONE
        })
    }

    pub(super) fn rotate_token(&mut self, role: Role) -> Outcome {
        self.with_cluster(|cluster| {
            match role {
                Role::Worker => cluster.tokens.worker += 1,
                Role::Manager => cluster.tokens.manager += 1,
                Role::Witness => *cluster.tokens.witness.get_or_insert(0) += 1,
            }
            DONE
        })
    }

    pub(super) fn create_token(&mut self, id: TokenId, token: &LimitedToken) -> Outcome {
        let now = self.now;
        self.with_cluster(|cluster| {
            // Invalid tokens are kept for a while, so that a node with such a token can be told why the token is
            // invalid.
            if cluster.limited_tokens.len() >= LIMITED_TOKENS_KEPT {
                cluster.limited_tokens.retain(|_, old| old.is_valid(now));
            }
            cluster.limited_tokens.insert(id, token.clone());
            Ok(Done::Token(id))
        })
    }

    /// Records the id of the key with which secrets are encrypted (sealed). `holders` are the managers that may
    /// have received the key. The key is marked as outdated immediately if one of them has since been demoted or
    /// removed.
    pub(super) fn set_sealing_key(&mut self, id: SealingKeyId, holders: &[NodeId]) -> Outcome {
        let is_manager = |node: &NodeId| {
            self.view.nodes.get(node).is_some_and(|node| node.spec.role == Role::Manager)
        };
        let outdated = !holders.iter().all(is_manager);
        self.with_cluster(|cluster| {
            cluster.sealing_key = Some(SealingKey { id, outdated });
            DONE
        })
    }

    /// Marks the key for secrets as outdated. Called when a node that knows the key is no longer a manager.
    pub(super) fn outdate_sealing_key(&mut self) {
        let Some(cluster) = &mut self.view.cluster else { return };
        if let Some(SealingKey { id, outdated: false }) = cluster.sealing_key {
            Arc::make_mut(cluster).sealing_key = Some(SealingKey { id, outdated: true });
        }
    }

    /// Refuses a secret whose content was encrypted with an outdated key or with a key other than the current one.
    /// Content that is already stored is accepted with any key.
    pub(super) fn check_key(
        &self,
        key: Option<SealingKeyId>,
        id: ObjectId,
        spec: &ObjectSpec,
    ) -> Result<(), Rejection> {
        let current = self.view.cluster.as_ref().and_then(|cluster| cluster.sealing_key);
        let is_current =
            |key| current.is_some_and(|current| !current.outdated && current.id == key);
        let content = |spec: &ObjectSpec| SecretSpec::of(spec).map(|secret| secret.data.clone());
        let stored = self.view.objects.get(&id).and_then(|object| content(&object.spec));
        if key.is_none_or(is_current) || stored.is_some_and(|it| Some(it) == content(spec)) {
            Ok(())
        } else {
            Err(Rejection::KeyReplaced)
        }
    }

    /// Like [`Self::check_key`], for the credentials of an outside server. They begin with the id of their key.
    pub(super) fn check_sealed(&self, new: &Data, old: Option<&Data>) -> Result<(), Rejection> {
        let key =
            self.view.cluster.as_ref().and_then(|it| it.sealing_key).filter(|it| !it.outdated);
        let is_current =
            key.is_some_and(|it| new.as_slice().starts_with(&it.id.raw().to_be_bytes()));
        if is_current || old == Some(new) { Ok(()) } else { Err(Rejection::KeyReplaced) }
    }

    /// Counts one use of a limited token.
    pub(super) fn use_token(&mut self, id: TokenId) -> Outcome {
        let now = self.now;
        self.with_cluster(|cluster| {
            let token = cluster.limited_tokens.get_mut(&id).ok_or(Rejection::TokenExpired)?;
            if !token.is_valid(now) {
                return Err(Rejection::TokenExpired);
            }
            if let Some(left) = &mut token.uses_left {
                *left -= 1;
            }
            DONE
        })
    }
}

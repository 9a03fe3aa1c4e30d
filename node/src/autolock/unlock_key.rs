//! The cluster's unlock key: its text, and the keys that managers derive from it for each node.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ring::hmac;
use swarm_model::config::Data;
use swarm_model::id::{NodeId, ObjectId, SealingKeyId};
use swarm_net::ca::SealKey;
use swarm_net::frame;

use super::messages::{LockGrant, UnlockSubnet};

/// Docker's prefix, which scripts search for.
const PREFIX: &str = "SWMKEY-1-";

/// The key with which a person unlocks any node of a cluster.
#[derive(Debug, Clone)]
pub struct UnlockKey(SealKey);

impl UnlockKey {
    /// A random key.
    pub fn generate() -> Self {
        Self(SealKey::from_bytes(*swarm_file::vault::Key::generate().expose()))
    }

    /// The key as users keep it.
    pub fn text(&self) -> String {
        format!("{PREFIX}{}", STANDARD_NO_PAD.encode(self.0.expose()))
    }

    /// A public name of the key.
    pub fn id(&self) -> SealingKeyId {
        self.0.id()
    }

    pub(crate) fn of_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self(SealKey::from_bytes(bytes.try_into().ok()?)))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.0.expose()
    }

    /// The secret under whose name the replicated state has the key `id`.
    pub(super) fn secret(id: SealingKeyId) -> ObjectId {
        ObjectId::from_raw(id.raw())
    }

    fn derive(&self, purpose: &str, node: NodeId, data: &[u8]) -> [u8; 32] {
        let input = [format!("swarm unlock\0{purpose}\0{node}\0").as_bytes(), data].concat();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.bytes()), &input);
        tag.as_ref().try_into().expect("SHA-256 gives 32 bytes")
    }

    /// The key of the slot that a person opens on `node`.
    pub(super) fn of_node(&self, node: NodeId) -> [u8; 32] {
        self.derive("key", node, &[])
    }

    fn of_tickets(&self, node: NodeId) -> SealKey {
        SealKey::from_bytes(self.derive("ticket", node, &[]))
    }

    /// What `node` needs for its slots. Managers will accept its ticket only from `subnets`.
    pub(super) fn grant(&self, node: NodeId, subnets: &[UnlockSubnet]) -> LockGrant {
        let ticket = self.of_tickets(node).seal("subnets", &frame::encode(subnets));
        let ticket = ticket.expect("a few subnets are not too long");
        LockGrant {
            key: self.id(),
            by_key: self.of_node(node),
            by_peers: self.derive("peers", node, &ticket),
            ticket: ticket.into(),
        }
    }

    /// The subnets of a ticket that was made for `node`, and the managers' half.
    pub(super) fn redeem(
        &self,
        node: NodeId,
        ticket: &Data,
    ) -> Option<(Vec<UnlockSubnet>, [u8; 32])> {
        let subnets = self.of_tickets(node).open("subnets", ticket.as_slice()).ok()?;
        Some((frame::decode(&subnets).ok()?, self.derive("peers", node, ticket.as_slice())))
    }
}

impl FromStr for UnlockKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rest = text.trim_start_matches('\u{feff}').trim().strip_prefix(PREFIX);
        let key = rest.and_then(|it| Self::of_bytes(&STANDARD_NO_PAD.decode(it).ok()?));
        key.ok_or_else(|| {
            format!("invalid key string: an unlock key is {PREFIX} and 43 more characters")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_serves_only_its_node_under_its_key() {
        let (key, [own, other]) = (UnlockKey::generate(), [1, 2].map(NodeId::from_raw));
        let subnets = vec![UnlockSubnet([10, 0, 0, 7].into(), 24)];
        let grant = key.grant(own, &subnets);
        let typed: UnlockKey = format!(" {}\r\n", key.text()).parse().expect("a key");
        assert_eq!(typed.redeem(own, &grant.ticket), Some((subnets, grant.by_peers)));
        assert_eq!(key.redeem(other, &grant.ticket), None);
        assert_eq!(UnlockKey::generate().redeem(own, &grant.ticket), None);
        assert_ne!(key.of_node(other), grant.by_key);
        assert_ne!(key.grant(own, &[]).by_peers, grant.by_peers);
    }
}

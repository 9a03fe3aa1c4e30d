//! Reports attempts to impersonate a member: the daemon has refused certificates whose key differs from the
//! member's recorded key.

use swarm_gate::remote::finding::Finding;
use swarm_model::id::NodeId;

/// A finding if the daemon recently refused certificates that tried to impersonate a member.
pub(super) fn check(impersonated: &[NodeId]) -> Option<Finding> {
    if impersonated.is_empty() {
        return None;
    }
    let names: Vec<_> = impersonated.iter().map(ToString::to_string).collect();
    Some(Finding::warn(
        "impostors",
        format!("refused forged certificates of {} within the last day", names.join(", ")),
        "somebody has the key of the cluster's CA, perhaps from the disk of a removed manager: see \
         docs/secure/security.md",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impostor_is_reported_with_the_member() {
        assert_eq!(check(&[]), None);
        let found = check(&[NodeId::from_raw(7)]).expect("a finding").found;
        assert!(found.contains(&NodeId::from_raw(7).to_string()), "{found}");
    }
}

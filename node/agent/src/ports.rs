//! Chooses this node's ports for a task that publishes ports without a number. Pure.
//!
//! The leader does not know which ports other programs use, so it leaves the choice to the node.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use swarm_model::assignment::Assignment;
use swarm_model::port::{HostPort, Port};

/// Assigns a number to each port in `ports` that has no number. A port keeps the number that it had in the slot's
/// previous task (`before`), if that number is free. Any other port gets the next free number. The search starts
/// at position `first` of `range`.
///
/// # Errors
/// When no port of the range is free.
pub(crate) fn choose(
    ports: &[Port],
    before: &[Port],
    first: usize,
    range: &RangeInclusive<u16>,
    is_free: &dyn Fn(HostPort) -> bool,
) -> Result<Vec<Port>, String> {
    let mut taken: BTreeSet<_> = ports.iter().map(Port::host).collect();
    let mut chosen = ports.to_vec();
    for port in chosen.iter_mut().filter(|port| port.is_free()) {
        let wanted = |other: &&Port| {
            (other.target, other.protocol) == (port.target, port.protocol) && !other.is_free()
        };
        let former = before.iter().filter(wanted).map(|other| other.published);
        let turn = range.clone().cycle().skip(first % range.len().max(1)).take(range.len());
        let candidates = former.chain(turn).map(|published| Port { published, ..*port });
        let mut free = candidates.filter(|it| !taken.contains(&it.host()) && is_free(it.host()));
        *port = free.next().ok_or_else(|| {
            format!("no free port for {port}: {} to {} are in use", range.start(), range.end())
        })?;
        taken.insert(port.host());
    }
    Ok(chosen)
}

/// The position in the range where the search begins for a task. Neighbouring slots of a service get neighbouring
/// ports, and a global service usually gets the same port on all nodes.
pub(crate) fn first(assignment: &Assignment) -> usize {
    let service = assignment.service.raw();
    let spread = (service ^ service >> 64) % 1_000_003;
    let before = assignment.slot.number() as usize * assignment.template.ports.len();
    usize::try_from(spread).unwrap_or_default() + before
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::port::{ANY, Protocol, PublishMode};

    fn port(published: u16, target: u16) -> Port {
        Port { protocol: Protocol::Tcp, target, published, mode: PublishMode::Host }
    }

    /// Chooses from ports 100 to 104, starting at 103 and skipping those in `taken`.
    fn chosen(ports: &[Port], before: &[Port], taken: &[u16]) -> Result<Vec<u16>, String> {
        let is_free = |port: HostPort| !taken.contains(&port.number);
        let chosen = choose(ports, before, 13, &(100..=104), &is_free)?;
        assert!(chosen.iter().zip(ports).all(|(new, old)| new.target == old.target));
        Ok(chosen.into_iter().map(|port| port.published).collect())
    }

    #[test]
    fn the_next_free_port_is_taken() {
        let (web, tls) = (port(ANY, 80), port(ANY, 443));
        assert_eq!(chosen(&[web], &[], &[]), Ok(vec![103]));
        assert_eq!(chosen(&[web], &[], &[103, 104]), Ok(vec![100]));
        assert_eq!(chosen(&[web, port(8080, 81), tls], &[], &[]), Ok(vec![103, 8080, 104]));
        assert_eq!(chosen(&[web, port(103, 81)], &[], &[]), Ok(vec![104, 103]));
        let udp = Port { protocol: Protocol::Udp, ..web };
        assert_eq!(chosen(&[web, udp], &[], &[]), Ok(vec![103, 103]));
        let refused =
            chosen(&[web], &[], &[100, 101, 102, 103, 104]).expect_err("all ports are taken");
        assert_eq!(refused, "no free port for *:free->80/tcp: 100 to 104 are in use");
    }

    #[test]
    fn a_replacement_gets_the_port_of_the_previous_task() {
        let (web, tls) = (port(ANY, 80), port(ANY, 443));
        let before = [port(101, 443), port(7000, 80)];
        assert_eq!(chosen(&[web, tls], &before, &[]), Ok(vec![7000, 101]));
        assert_eq!(chosen(&[web, tls], &before, &[7000]), Ok(vec![103, 101]));
        assert_eq!(chosen(&[web], &[web], &[]), Ok(vec![103]), "no previous port");
    }
}

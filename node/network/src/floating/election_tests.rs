//! Properties of the election, in a simulated LAN.

use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_model::id::NodeId;

use super::advert::{self, Act, Advert};
use super::election::{Election, INTERVAL, LIFETIME, Output};
use crate::time::now;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 50));
/// The step of the clock, and the delay of each packet.
const STEP_MS: u64 = 10;

struct Node {
    id: NodeId,
    /// `None` while the machine is off.
    election: Option<Election>,
    /// Until when the kernel has the address.
    expires: Instant,
    is_stalled: bool,
    is_cut_off: bool,
}

struct Lan {
    nodes: Vec<Node>,
    now: Instant,
    packets: Vec<(usize, Output)>,
    /// The share of lost advertisements, in percent.
    loss: u64,
    random: u64,
    has_printer: bool,
    /// Where a client sends its packets.
    cached: Option<usize>,
    most_holders: usize,
}

impl Lan {
    fn new(count: usize, seed: u64) -> Self {
        let node = |at: usize| {
            let id = NodeId::from_raw(u128::from(seed) << 8 | at as u128);
            Node { id, election: None, expires: now(), is_stalled: false, is_cut_off: false }
        };
        let (packets, loss, has_printer, cached, most_holders) = Default::default();
        let nodes = (0..count).map(node).collect();
        let mut lan = Self {
            nodes,
            now: now(),
            packets,
            loss,
            random: seed,
            has_printer,
            cached,
            most_holders,
        };
        (0..count).for_each(|at| lan.mend(at));
        lan
    }

    fn mend(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        (node.is_stalled, node.is_cut_off) = (false, false);
        node.election.get_or_insert(Election::new(
            node.id,
            ADDRESS,
            node.expires > self.now,
            self.now,
        ));
    }

    fn kill(&mut self, at: usize) {
        (self.nodes[at].election, self.nodes[at].expires) = (None, self.now);
    }

    fn drain(&mut self, at: usize) {
        self.input(at, Election::resign);
        self.kill(at);
    }

    fn holders(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].expires > self.now).collect()
    }

    fn input(&mut self, at: usize, input: impl FnOnce(&mut Election, Instant) -> Vec<Output>) {
        let node = &mut self.nodes[at];
        let Some(election) = node.election.as_mut().filter(|_| !node.is_stalled) else { return };
        for output in input(election, self.now) {
            match output {
                Output::Hold => node.expires = self.now + LIFETIME,
                Output::Drop => node.expires = self.now,
                other => self.packets.push((at, other)),
            }
        }
    }

    fn deliver(&mut self, from: usize, packet: Output) {
        let Node { id, is_cut_off, .. } = self.nodes[from];
        let mac = |at: usize| [u8::try_from(at).unwrap(); 6];
        if packet == Output::Announce && !is_cut_off {
            self.cached = Some(from);
        }
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            match packet {
                _ if self.nodes[to].is_cut_off != is_cut_off => {}
                Output::Probe if self.has_printer || self.nodes[to].expires > self.now => {
                    self.input(from, |it, now| it.notice(mac(to), mac(from), now));
                }
                Output::Announce => self.input(to, |it, now| it.notice(mac(from), mac(to), now)),
                Output::Advertise(advert) if (self.random >> 33) % 100 >= self.loss => {
                    self.input(to, |it, now| it.hear(id, advert, now));
                }
                _ => {}
            }
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / STEP_MS {
            self.now += Duration::from_millis(STEP_MS);
            for (from, packet) in std::mem::take(&mut self.packets) {
                self.deliver(from, packet);
            }
            for at in 0..self.nodes.len() {
                self.input(at, |it, now| it.tick(now, now + INTERVAL));
            }
            self.most_holders = self.most_holders.max(self.holders().len());
        }
    }

    /// The only holder after this time, which the client must know.
    #[track_caller]
    fn holder_after(&mut self, millis: u64) -> usize {
        self.run(millis);
        assert_eq!(self.holders(), [self.cached.expect("the address was announced")]);
        self.holders()[0]
    }
}

#[test]
fn nodes_with_similar_ranks_agree_without_advertisements() {
    let mut lan = Lan { loss: 100, ..Lan::new(2, 864_785_535_059_548_184) };
    let holder = lan.holder_after(12_000);
    assert_eq!((lan.holder_after(10_000), lan.most_holders), (holder, 2));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_address_moves_in_time_and_never_back(count in 2..6_usize, seed: u64, fault in 0..4) {
        let mut lan = Lan::new(count, seed);
        let first = lan.holder_after(1400 + seed % 300);
        match fault {
            0 => lan.kill(first),
            1 => lan.drain(first),
            2 => lan.nodes[first].is_stalled = true,
            _ => lan.nodes[first].is_cut_off = true,
        }
        lan.run(match fault { 1 => 220, 2 => 3500, _ => 1400 });
        let second = lan.cached.unwrap();
        prop_assert_ne!(first, second);
        lan.mend(first);
        prop_assert_eq!(lan.holder_after(3000), second);
        prop_assert!(fault == 3 || lan.most_holders == 1);
    }

    #[test]
    fn lost_advertisements_do_not_move_the_address(count in 2..6_usize, seed: u64, loss in 0..=100_u64) {
        let mut lan = Lan::new(count, seed);
        let first = lan.holder_after(1400);
        lan.loss = loss;
        prop_assert_eq!((lan.holder_after(8000), lan.most_holders), (first, 1));
    }

    #[test]
    fn an_address_in_use_is_taken_only_once_it_is_free(count in 2..6_usize, seed: u64) {
        let mut lan = Lan { has_printer: true, ..Lan::new(count, seed) };
        lan.run(5000);
        prop_assert_eq!(lan.most_holders, 0);
        prop_assert!(lan.nodes.iter().flat_map(|it| &it.election).any(|it| it.occupant().is_some()));
        lan.has_printer = false;
        lan.holder_after(1400);
    }

    #[test]
    fn one_holder_remains_after_any_faults(
        count in 2..6_usize,
        seed: u64,
        faults in vec((0..7, 0..6_usize, 0..2500_u64), 0..12),
        has_frames: bool,
    ) {
        let mut lan = Lan::new(count, seed);
        for (fault, at, millis) in faults {
            let at = at % count;
            match fault {
                0 => lan.kill(at),
                1 => lan.drain(at),
                2 => lan.nodes[at].is_stalled = true,
                3 => lan.nodes[at].is_cut_off = true,
                4 => lan.nodes[at].election = None,
                5 => lan.loss = millis % 101,
                _ => lan.mend(at),
            }
            lan.run(millis);
        }
        (0..count).for_each(|at| lan.mend(at));
        lan.loss = if has_frames { 0 } else { 100 };
        lan.run(if has_frames { 4500 } else { 20_000 });
        let holders = lan.holders();
        prop_assert_eq!(holders, vec![lan.holder_after(10_000)]);
    }

    #[test]
    fn advertisements_survive_their_encoding(all in vec(any::<(IpAddr, u32)>(), 0..120), noise: Vec<u8>) {
        let act = |term: u32| [Act::Claims, Act::Holds, Act::Releases][term as usize % 3];
        let all = Vec::from_iter(all.iter().map(|&(ip, term)| (ip.to_canonical(), Advert { act: act(term), term })));
        let frames = Vec::from_iter(advert::encode(&all));
        prop_assert!(frames.iter().all(|it| advert::is_adverts(it)));
        prop_assert_eq!(Vec::from_iter(frames.iter().flat_map(|it| advert::decode(it))), all);
        advert::decode(&[&[0x42, 0, 0, 0], &noise[..]].concat()).for_each(drop);
    }
}

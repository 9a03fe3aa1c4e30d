//! Runs the elections of a data plane, and performs their outputs. Its thread exists only while the cluster has
//! floating addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use swarm_model::id::NodeId;
use swarm_model::ordering::IntoMap as _;

use super::advert::{self, Advert};
use super::election::{Election, INTERVAL, LIFETIME, Output};
use super::lan::{Lan, used_by};
use super::types::{Floating, Standing};
use crate::kernel::{HostLink, LinkEvents, Wake};
use crate::time::now;

/// Maximum number of frames that wait for the thread. Further ones are lost.
const FRAMES_MAX: usize = 256;
/// How often the interfaces are read without an event, and failed addresses are tried again.
const SURVEY: Duration = Duration::from_secs(3);

/// The rest of the data plane.
pub(crate) trait Neighbours: fmt::Debug + Send + Sync {
    /// Sends a frame to the nodes whose addresses are selected.
    fn send(&self, is_near: &dyn Fn(IpAddr) -> bool, content: &[u8]);
    /// Checks the path to a node.
    fn suspect(&self, node: NodeId);
    /// Whether this node lacks the rules for published ports; `None` while they are changing.
    fn lacks_rules(&self) -> Option<bool>;
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A frame's sender, source address, time of arrival and content.
type Frame = (NodeId, IpAddr, Instant, Vec<u8>);

/// The advertisements that have arrived.
#[derive(Debug)]
pub(crate) struct Inbox {
    frames: Mutex<Vec<Frame>>,
    wake: Wake,
}

impl Inbox {
    pub(crate) fn put(&self, from: NodeId, source: IpAddr, content: &[u8]) {
        let mut frames = lock(&self.frames);
        if frames.len() < FRAMES_MAX {
            frames.push((from, source, now(), content.to_vec()));
            self.wake.notify();
        }
    }
}

/// The floating addresses of a data plane.
#[derive(Debug)]
pub(crate) struct Keeper {
    pub(crate) inbox: Arc<Inbox>,
    neighbours: Arc<dyn Neighbours>,
    /// `Some` while the thread runs.
    state: Mutex<Option<State>>,
}

impl Keeper {
    pub(crate) fn new(neighbours: Arc<dyn Neighbours>) -> io::Result<Arc<Self>> {
        let inbox = Arc::new(Inbox { frames: Mutex::default(), wake: Wake::new()? });
        Ok(Arc::new(Self { inbox, neighbours, state: Mutex::default() }))
    }

    /// Replaces the addresses. Those that this node must give up are gone when the call returns.
    pub(crate) fn set(self: &Arc<Self>, wanted: Option<Floating>) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.is_none() && wanted.is_some() {
            let (new, events) = (State::new(self.neighbours.clone())?, LinkEvents::here()?);
            let keeper = self.clone();
            thread::Builder::new()
                .name("floating".to_owned())
                .spawn(move || keeper.run(&events))?;
            *state = Some(new);
        }
        if let Some(state) = state.as_mut().filter(|it| it.wanted != wanted) {
            state.wanted = wanted;
            state.survey();
            state.advertise();
            self.inbox.wake.notify();
        }
        Ok(())
    }

    /// Hands all addresses over, and takes none until the next call of [`Self::set`].
    pub(crate) fn resign(self: &Arc<Self>) {
        // Only the start of the thread can fail.
        self.set(None).ok();
    }

    pub(crate) fn status(&self) -> BTreeMap<IpAddr, Standing> {
        let state = lock(&self.state);
        let standing = |seat: &Seat| match seat {
            Ok((link, election)) if election.is_holder() => Standing::Held(link.name.clone()),
            Ok((_, election)) => election.occupant().map_or(Standing::Standby, used_by),
            Err(other) => other.clone(),
        };
        state.iter().flat_map(|it| &it.seats).map(|(ip, seat)| (*ip, standing(seat))).into_map()
    }

    fn run(&self, events: &LinkEvents) {
        loop {
            self.inbox.wake.forget();
            let mut guard = lock(&self.state);
            let Some(state) = guard.as_mut().filter(|it| it.wanted.is_some()) else {
                *guard = None;
                return;
            };
            if events.take() || now() >= state.next_survey {
                state.survey();
            }
            let frames = std::mem::take(&mut *lock(&self.inbox.frames));
            for (from, source, at, content) in frames {
                for (ip, advert) in advert::decode(&content) {
                    let Some(Ok((link, _))) = state.seats.get(&ip) else { continue };
                    if state.lan.is_near(link.index, source) {
                        state.step(ip, &|it| it.hear(from, advert, at));
                    }
                }
            }
            let (next, sockets) = (state.tick(), state.lan.sockets.clone());
            drop(guard);
            let all = sockets
                .iter()
                .map(|it| it.socket())
                .chain([events.socket(), self.inbox.wake.socket()]);
            let mut all: Vec<_> =
                all.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)).collect();
            poll(&mut all, Timespec::try_from(next.saturating_duration_since(now())).ok().as_ref())
                .ok();
        }
    }
}

/// This node's part in the election for an address, or the reason why it has none.
type Seat = Result<(HostLink, Election), Standing>;

#[derive(Debug)]
struct State {
    wanted: Option<Floating>,
    neighbours: Arc<dyn Neighbours>,
    lan: Lan,
    seats: BTreeMap<IpAddr, Seat>,
    /// The advertisements to send, by interface.
    outbox: BTreeMap<u32, Vec<(IpAddr, Advert)>>,
    lacks_rules: bool,
    beat: Instant,
    next_survey: Instant,
}

impl State {
    fn new(neighbours: Arc<dyn Neighbours>) -> io::Result<Self> {
        let (wanted, seats, outbox, lacks_rules) = Default::default();
        let (lan, beat, next_survey) = (Lan::here()?, now(), now());
        Ok(Self { wanted, neighbours, lan, seats, outbox, lacks_rules, beat, next_survey })
    }

    /// Enters and leaves elections according to the wanted addresses and the present interfaces.
    fn survey(&mut self) {
        // After a failure, the last reading stays valid.
        self.lan.read().ok();
        self.next_survey = now() + SURVEY;
        self.lacks_rules = self.neighbours.lacks_rules().unwrap_or(self.lacks_rules);
        let mut seats = BTreeMap::new();
        if let Some(Floating { node, addresses, obstacle }) = &self.wanted {
            let obstacle = obstacle
                .as_deref()
                .or(self.lacks_rules.then_some("its firewall rules are missing"));
            for &ip in addresses {
                let seat =
                    self.lan.link_for(ip).and_then(|link| match (obstacle, self.seats.get(&ip)) {
                        (Some(why), _) => Err(Standing::Unable(why.to_owned())),
                        (None, Some(Ok((old, _)))) if *old == link => {
                            self.seats.remove(&ip).expect("the seat was just found")
                        }
                        (None, old) => {
                            let is_left = old.is_none() && self.lan.has(&link, ip);
                            Ok((link, Election::new(*node, ip, is_left, now())))
                        }
                    });
                seats.insert(ip, seat);
            }
        }
        self.step_all(&|it| it.resign(now()));
        self.seats = seats;
    }

    /// Does what is due, and returns the time of the next call.
    fn tick(&mut self) -> Instant {
        let now = now();
        if now >= self.beat {
            self.beat = now + INTERVAL;
        }
        for (ip, user) in self.lan.users() {
            let Some(Ok((link, _))) = self.seats.get(&ip) else { continue };
            let own = link.ethernet;
            self.step(ip, &|it| it.notice(user, own, now));
        }
        let beat = self.beat;
        self.step_all(&|it| it.tick(now, beat));
        self.advertise();
        self.seats.values().flatten().map(|it| it.1.next()).fold(self.next_survey, Instant::min)
    }

    fn step_all(&mut self, input: &dyn Fn(&mut Election) -> Vec<Output>) {
        for ip in Vec::from_iter(self.seats.keys().copied()) {
            self.step(ip, input);
        }
    }

    fn step(&mut self, ip: IpAddr, input: &dyn Fn(&mut Election) -> Vec<Output>) {
        let Self { seats, lan, outbox, neighbours, .. } = self;
        let Some(Ok((link, election))) = seats.get_mut(&ip) else { return };
        let mut perform = |output: Output| {
            match output {
                Output::Hold => lan.kernel.set_floating(link.index, ip, Some(LIFETIME))?,
                Output::Probe => lan.socket(ip)?.probe(link, ip)?,
                // The address expires anyway, and announcements are repeated.
                Output::Drop => drop(lan.kernel.set_floating(link.index, ip, None)),
                Output::Announce => drop(lan.socket(ip)?.announce(link, ip)),
                Output::Advertise(advert) => {
                    outbox.entry(link.index).or_default().push((ip, advert))
                }
                Output::Suspect(node) => neighbours.suspect(node),
            }
            io::Result::Ok(())
        };
        if let Err(error) = input(election).into_iter().try_for_each(&mut perform) {
            election.resign(now()).into_iter().try_for_each(perform).ok();
            let why = format!("cannot use {}: {error}", link.name);
            seats.insert(ip, Err(Standing::Unable(why)));
        }
    }

    /// Only nodes in the LAN of an address are told, since each part of a split LAN needs a holder.
    fn advertise(&mut self) {
        for (index, all) in std::mem::take(&mut self.outbox) {
            for content in advert::encode(&all) {
                self.neighbours.send(&|it| self.lan.is_near(index, it), &content);
            }
        }
    }
}

//! The sessions between the copies. Their messages may wait for several ticks, and a cut loses them.

use std::collections::VecDeque;
use std::mem::take;

use swarm_mirror::protocol::{Answer, Hello, Input, Order, Replica};
use swarm_model::id::ObjectId;

use super::super::world::WORKERS;
use super::Site;

pub(super) struct Session {
    primary: usize,
    hello: Hello,
    orders: VecDeque<Order>,
    answers: VecDeque<Answer>,
}

impl Site {
    pub(super) fn replica(&self, volume: ObjectId, host: usize) -> Option<&Replica> {
        self.copies.get(&(volume, host))?.replica.as_ref()
    }

    pub(super) fn handle(&mut self, volume: ObjectId, host: usize, input: Input) {
        let Some(copy) = self.copies.get_mut(&(volume, host)) else { return };
        let Some(replica) = &mut copy.replica else { return };
        replica.handle(input, &mut copy.disk);
        let (orders, answers) = (take(&mut copy.disk.orders), take(&mut copy.disk.answers));
        for ((_, secondary), session) in self.sessions.iter_mut().filter(|it| it.0.0 == volume) {
            if *secondary == host {
                session.answers.extend(&answers);
            } else if session.primary == host {
                let own = orders.iter().filter(|(to, _)| *to == session.hello.secondary);
                session.orders.extend(own.map(|(_, order)| order.clone()));
            }
        }
    }

    /// Keeps the session of a secondary, and delivers some of its messages.
    pub(super) fn stream(&mut self, volume: ObjectId, host: usize) {
        let key = (volume, host);
        if let Some(&Session { primary, hello, .. }) = self.sessions.get(&key) {
            let is_open = self.replica(volume, primary).and_then(|it| it.session(hello.secondary));
            if self.hello(volume, primary, host) != Some(hello) || is_open.is_none() {
                self.sessions.remove(&key);
                self.handle(volume, primary, Input::Closed(hello.secondary));
            }
        } else if let Some((primary, hello)) =
            WORKERS.into_iter().find_map(|it| Some((it, self.hello(volume, it, host)?)))
        {
            let welcome = self.replica(volume, host).and_then(|it| it.welcome(hello));
            let (orders, answers) = Default::default();
            self.sessions.insert(key, Session { primary, hello, orders, answers });
            self.handle(volume, primary, Input::Welcome(hello, welcome.expect("it is granted")));
        }

        for _ in 0..self.world.chance.below(24) {
            let Some(session) = self.sessions.get_mut(&key) else { return };
            let (primary, hello) = (session.primary, session.hello);
            if let Some(order) = session.orders.pop_front() {
                self.handle(volume, host, Input::Order(hello, order));
            } else if let Some(answer) = session.answers.pop_front() {
                self.handle(volume, primary, Input::Answer(hello.secondary, answer));
            }
        }
    }

    /// The request of `primary` that reaches `secondary`, and is granted.
    fn hello(&self, volume: ObjectId, primary: usize, secondary: usize) -> Option<Hello> {
        let (follower, world) = (self.replica(volume, secondary)?, &self.world);
        let hello = self.replica(volume, primary)?.hello(follower.stored().id)?;
        let is_reached =
            |host: usize| world.is_linked(host) && self.muted_until[host] <= world.tick;
        (follower.grants(hello) && is_reached(primary) && is_reached(secondary)).then_some(hello)
    }
}

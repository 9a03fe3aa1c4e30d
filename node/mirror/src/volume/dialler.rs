//! The primary's thread for one secondary: it opens sessions, sends the pulse, and gives a silent secondary up.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::session::Session;
use super::shared::Shared;
use super::timing::{CATCH_UP, PAUSE_MAX, PULSE, SILENCE, SLOW, STABLE, now};
use crate::protocol::{CopyId, Hello, Input, Welcome};
use crate::stream::{self, Opening, Peer, Receiver};

/// The pause between attempts while flushes wait for the secondary.
const RETRY: Duration = Duration::from_millis(100);

struct Dialler<'a> {
    shared: &'a Shared,
    hello: Hello,
    /// When the last answered pulse was sent, or else when the term began.
    heard: Duration,
    /// When the secondary last had caught up, or was not required.
    harmless: Duration,
}

/// Runs while this copy is the primary of `copy`.
pub(super) fn run(shared: &Shared, copy: CopyId) {
    loop {
        let mut board = shared.board.lock();
        let Some(hello) = board.hello(copy) else {
            board.dialled.remove(&copy);
            return;
        };
        drop(board);
        Dialler { shared, hello, heard: now(), harmless: now() }.run_term();
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock)
}

impl Dialler<'_> {
    fn is_wanted(&self) -> bool {
        self.shared.board.lock().hello(self.hello.secondary) == Some(self.hello)
    }

    fn run_term(&mut self) {
        let (shared, hello) = (self.shared, self.hello);
        let mut pause = PULSE;
        while self.is_wanted() {
            let (began, ended) = (now(), self.session());
            let has_timed_out = self.heard >= began && ended.is_err_and(|it| is_timeout(&it));
            if has_timed_out || now() >= self.heard + SILENCE || self.holds_up_flushes() {
                shared.handle(Input::GiveUp(hello.secondary));
            }

            let flaps = has_timed_out && now() < began + STABLE;
            if flaps {
                pause = PAUSE_MAX.min(2 * pause);
            } else if self.heard >= began + STABLE {
                pause = PULSE;
            }
            // Without a quorum the copy stays required, and then only a new session lets the writes go on.
            shared.pause(RETRY);
            shared.wait(Some(if flaps { pause } else { PULSE }), |board| {
                !board.is_behind(hello.secondary) || board.hello(hello.secondary) != Some(hello)
            });
        }
    }

    /// Whether a required secondary has not caught up in time, in one session or in many.
    fn holds_up_flushes(&mut self) -> bool {
        let (board, copy) = (self.shared.board.lock(), self.hello.secondary);
        if board.is_behind(copy) || board.has_caught_up(copy) {
            self.harmless = now();
        }
        now() > self.harmless + CATCH_UP
    }

    /// How long the secondary may still be silent. After that, each attempt gets the whole time.
    fn patience(&self) -> Duration {
        (self.heard + SILENCE).checked_sub(now()).map_or(SILENCE, |it| it.max(RETRY))
    }

    fn peer(&self) -> Option<Peer> {
        self.shared.board.lock().peers.get(&self.hello.secondary).cloned()
    }

    fn connect(&self, peer: &Peer, opening: &Opening) -> io::Result<Receiver> {
        let receiver = stream::connect(&self.shared.identity, peer, self.patience())?;
        receiver.sender().send(opening)?;
        Ok(receiver)
    }

    fn session(&mut self) -> io::Result<()> {
        let (shared, hello) = (self.shared, self.hello);
        let peer = self.peer().ok_or(io::ErrorKind::NotFound)?;
        let mut pulse =
            self.connect(&peer, &Opening::Pulse { volume: shared.name.clone(), hello })?;
        self.beat(&mut pulse)?;
        let orders =
            self.connect(&peer, &Opening::Session { volume: shared.name.clone(), hello })?;
        let session = Arc::new(Session::new(orders.sender()));

        thread::scope(|scope| {
            let (session, pulse_end) = (&session, pulse.sender());
            let stream =
                thread::Builder::new().name("answers".into()).spawn_scoped(scope, move || {
                    let ended = stream(shared, hello, session, orders);
                    pulse_end.close();
                    ended
                })?;
            let ended = self.keep_beating(&peer, &mut pulse, session);
            // A write to a dead secondary may block with the core's lock.
            session.close();
            let streamed = stream.join().expect("a panic ends the process");
            if streamed.as_ref().is_err_and(is_timeout) { streamed } else { ended }
        })
    }

    fn keep_beating(
        &mut self,
        peer: &Peer,
        pulse: &mut Receiver,
        session: &Session,
    ) -> io::Result<()> {
        while self.is_wanted() && self.peer().as_ref() == Some(peer) {
            // A full socket stops all writes. A copy that is behind is not worth a long wait.
            let is_behind = self.shared.board.lock().is_behind(self.hello.secondary);
            session.set_patience(if is_behind { SILENCE } else { SLOW })?;
            pulse.expect_silence(PULSE)?;
            self.beat(pulse)?;
            if self.holds_up_flushes() {
                // The session goes on, because there may be no quorum.
                self.shared.try_handle(Input::GiveUp(self.hello.secondary), RETRY);
            }
            if session.delay() > SLOW {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(())
    }

    fn beat(&mut self, pulse: &mut Receiver) -> io::Result<()> {
        let sent = now();
        pulse.set_patience(Some(self.patience()))?;
        let is_leaving = self.shared.board.lock().is_leaving;
        pulse.sender().send(&is_leaving)?;
        pulse.receive::<()>()?;
        self.heard = sent;

        self.shared.board.lock().renew(self.hello, sent);
        self.shared.changed.notify_all();
        Ok(())
    }
}

/// Passes the secondary's messages to the replica, until the session ends.
fn stream(
    shared: &Shared,
    hello: Hello,
    session: &Arc<Session>,
    mut receiver: Receiver,
) -> io::Result<()> {
    receiver.set_patience(Some(SLOW))?;
    let welcome = receiver.receive::<Option<Welcome>>()?.ok_or(io::ErrorKind::ConnectionRefused)?;
    receiver.set_patience(None)?;

    let copy = hello.secondary;
    shared.with_core(|core| {
        core.world.sessions.insert(copy, session.clone());
        core.handle(Input::Welcome(hello, welcome));
    });
    let error = loop {
        match receiver.receive() {
            Ok(answer) => session.count_answer(|| shared.handle(Input::Answer(copy, answer))),
            Err(error) => break error,
        }
    };
    session.close();
    // This waits for a write that has stalled.
    shared.handle(Input::Closed(copy));
    Err(if session.has_stalled() { io::ErrorKind::TimedOut.into() } else { error })
}

//! A secondary's threads for the connections of its primary.

use std::io;

use super::core::Core;
use super::shared::Shared;
use super::status::Silence;
use super::timing::{SILENCE, SLOW, now};
use crate::protocol::{Hello, Input, Order, REGION_BYTES};
use crate::stream::{Opening, PublicKey, Receiver};

pub(super) fn run(shared: &Shared, opening: &Opening, key: &PublicKey, mut receiver: Receiver) {
    let (Opening::Session { hello, .. } | Opening::Pulse { hello, .. }) = *opening;
    // The key may belong to the node of another volume, or of another secondary.
    let is_primary =
        || shared.board.lock().peers.get(&hello.primary).is_some_and(|it| it.key == *key);
    // The primary learns of the end, and connects again.
    let _ended = match opening {
        Opening::Session { .. } => obey(shared, hello, &is_primary, &mut receiver),
        Opening::Pulse { .. } => answer_pulse(shared, hello, &is_primary, &mut receiver),
    };
}

fn answer_pulse(
    shared: &Shared,
    hello: Hello,
    is_primary: &dyn Fn() -> bool,
    receiver: &mut Receiver,
) -> io::Result<()> {
    receiver.set_patience(Some(2 * SILENCE))?;
    loop {
        let is_leaving = receiver.receive()?;
        let was_silent = shared.board.lock().silence(now()) != Silence::None;
        if !is_primary() || !shared.board.lock().promise(hello, is_leaving) {
            return Ok(());
        }
        if was_silent {
            shared.changed.notify_all();
        }
        receiver.sender().send(&())?;
    }
}

fn obey(
    shared: &Shared,
    hello: Hello,
    is_primary: &dyn Fn() -> bool,
    receiver: &mut Receiver,
) -> io::Result<()> {
    if !is_primary() {
        return Ok(());
    }
    let sender = receiver.sender();
    receiver.set_patience(None)?;
    sender.set_patience(SLOW)?;
    let welcome = shared.with_core(|core| {
        let welcome = core.replica.welcome(hello);
        if welcome.is_some() {
            core.world.upstream.replace(sender.clone()).inspect(|former| former.close());
        }
        welcome
    });
    sender.send(&welcome)?;

    let mut is_open = welcome.is_some();
    while is_open {
        let order = receiver.receive()?;
        is_open = is_primary()
            && shared.with_core(|core| {
                let is_last = core.world.upstream.as_ref().is_some_and(|it| it.is(&sender));
                let is_valid = is_last && fits(core, &order);
                if is_valid {
                    core.handle(Input::Order(hello, order));
                }
                is_valid && core.replica.grants(hello)
            });
    }
    Ok(())
}

/// Keeps a primary from using more of this disk than Raft or the owner has granted.
fn fits(core: &Core, order: &Order) -> bool {
    let reserved = core.world.reserved;
    match order {
        Order::Reserve(size) => *size <= reserved.max(core.replica.stored().record.size()),
        Order::Write { offset, data } => offset.saturating_add(data.len() as u64) <= reserved,
        Order::Compare { region, .. } => *region < reserved.div_ceil(REGION_BYTES),
        Order::Clean { base, .. } => *base <= core.replica.stored().stamp,
        Order::Flush { .. } => true,
    }
}

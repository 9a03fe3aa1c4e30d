//! The site's end of the control stream: targets come down, summaries go up.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use swarm_fleet::exchange::{DOWN_BYTES_MAX, Down, Up};
use swarm_fleet::{Summary, Target};
use swarm_link::{Kind, Stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::federation::Federation;
use crate::link::Links;

/// The least time between two summaries for which no rollout waits.
const SUMMARY_PAUSE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_secs(2);
const PING_PATIENCE: Duration = Duration::from_secs(15);

/// The newest value of each kind of message.
#[derive(Default)]
pub(super) struct Control {
    /// What the present link has delivered.
    pub(super) target: watch::Sender<Option<Arc<Target>>>,
    pub(super) summary: watch::Sender<Option<Summary>>,
    ping: watch::Sender<u64>,
    pong: watch::Sender<u64>,
}

impl Control {
    /// Keeps a stream open while there is a link. Never returns.
    pub(super) async fn run(&self, fed: &Federation) {
        let links = Links::of(fed);
        let mut state = links.state();
        while state.wait_for(|it| it.is_up()).await.is_ok() {
            let exchange = async {
                if let Ok(stream) = links.open_hub(Kind::Control).await {
                    let (reading, writing) = stream.split();
                    drop(tokio::try_join!(self.read(reading), self.write(writing)));
                }
                self.target.send_replace(None);
                sleep(RETRY).await;
            };
            tokio::select! {
                () = exchange => {}
                _ = state.changed() => drop(self.target.send_replace(None)),
            }
        }
        std::future::pending().await
    }

    async fn read(&self, mut stream: Stream) -> io::Result<()> {
        loop {
            match swarm_link::decode(&stream.receive_bytes(DOWN_BYTES_MAX).await?) {
                Ok(Down::Target(target)) => drop(self.target.send_replace(Some(target.into()))),
                Ok(Down::Pong(number)) => self.pong.send_modify(|it| *it = number),
                Err(error) => tracing::warn!(%error, "cannot read a message of the hub"),
            }
        }
    }

    async fn write(&self, mut stream: Stream) -> io::Result<()> {
        let (mut summaries, mut pings) = (self.summary.subscribe(), self.ping.subscribe());
        let (mut sent, mut next) = (None::<Summary>, Instant::now());
        loop {
            let mut new =
                summaries.borrow_and_update().clone().filter(|it| Some(it) != sent.as_ref());
            let is_due = |new: &mut Summary| {
                Instant::now() >= next || sent.as_ref().is_none_or(|sent| new.is_urgent(sent))
            };
            if let Some(summary) = new.take_if(is_due) {
                stream.send(&Up::Summary(summary.clone().into())).await?;
                (sent, next) = (Some(summary), Instant::now() + SUMMARY_PAUSE);
            }
            tokio::select! {
                _ = summaries.changed() => {}
                () = sleep_until(next), if new.is_some() => {}
                _ = pings.changed() => {
                    let ping = Up::Ping(*pings.borrow_and_update());
                    stream.send(&ping).await?;
                }
            }
        }
    }

    /// Whether the hub answers now.
    pub(super) async fn probe(&self) -> bool {
        self.ping.send_modify(|it| *it += 1);
        let number = *self.ping.borrow();
        timeout(PING_PATIENCE, self.pong.subscribe().wait_for(|it| *it >= number)).await.is_ok()
    }
}

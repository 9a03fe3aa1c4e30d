//! Links over the loopback interface, and streams in memory.

use std::io::{ErrorKind, Result};
use std::time::Duration;

use futures::FutureExt as _;
use swarm_link::greeting::Greeting;
use swarm_link::{ClusterKey, Dialer, Kind, Link, Listener, Stream, lineage, tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::time::timeout;

/// How long a test waits for what must not happen.
const MOMENT: Duration = Duration::from_millis(300);

struct Pair {
    hub: Link,
    site: Link,
    _open: (Listener, Stream, Stream),
}

fn key(seed: u8) -> ClusterKey {
    ClusterKey::from_seed([seed; 32])
}

/// The hub has had the keys 5 and 4, and now has key 1. The site has key 2.
async fn connect(pinned: u8) -> Result<Pair> {
    let loopback = ([127, 0, 0, 1], 0).into();
    let history = lineage::extend(&[], &key(5), key(4).public()).expect("short");
    let history = lineage::extend(&history, &key(4), key(1).public()).expect("short");
    let mut listener = Listener::bind(loopback, &key(1), &history, &[])?;
    let address = listener.address()?;
    let dial = async {
        let (link, mut stream) =
            Dialer::bind(loopback)?.dial(address, &key(2), key(pinned).public()).await?;
        let name = "a".parse().expect("valid");
        stream
            .send(&Greeting::Link {
                name,
                hostname: String::new(),
                version: String::new(),
                wants_key: false,
            })
            .await?;
        Result::Ok((link, stream))
    };
    let (site, hub) =
        tokio::join!(dial, async { listener.accept().await.expect("open").greeting().await });
    let ((site, first), (hub, proven, _, second)) = (site?, hub?);
    assert_eq!(proven, key(2).public());
    Ok(Pair { hub, site, _open: (listener, first, second) })
}

async fn open(from: &Link, to: &Link, kind: Kind) -> Result<(Stream, Stream)> {
    let opened = from.open(kind).await?;
    let (found, accepted) = to.accept().await?.identify().await?;
    assert_eq!(found, kind);
    Ok((opened, accepted))
}

fn in_memory() -> (Stream, Stream) {
    let (one, other) = duplex(4096);
    (Stream::new(one), Stream::new(other))
}

#[tokio::test]
async fn a_site_talks_only_to_the_pinned_hub_and_its_successors() {
    for pinned in [1, 4, 5] {
        assert!(connect(pinned).await.is_ok());
    }
    assert_eq!(connect(3).await.err().unwrap().to_string(), "another cluster answers there");
}

#[tokio::test]
async fn a_site_opens_streams_only_after_admission_and_within_limits() -> Result<()> {
    let Pair { hub, site, _open } = connect(1).await?;
    assert!(timeout(MOMENT, site.open(Kind::Control)).await.is_err());
    hub.admit();
    let mut kept = Vec::new();
    for _ in 0..256 {
        kept.push(open(&site, &hub, Kind::Service).await?);
    }
    assert!(open(&site, &hub, Kind::Service).await.is_err());
    open(&site, &hub, Kind::Control).await?;
    kept.clear();
    for _ in 0..1000 {
        open(&site, &hub, Kind::Service).await?;
        kept.push(open(&hub, &site, Kind::Service).await?);
    }
    Ok(())
}

#[tokio::test]
async fn a_hub_holds_few_unread_bytes_except_in_the_streams_that_it_wants() -> Result<()> {
    let ballast = vec![0; 250 << 10];
    for is_wanted in [false, true] {
        let Pair { hub, site, _open } = connect(1).await?;
        hub.admit();
        let (mut unread, mut sent) = (Vec::new(), 0);
        for _ in 0..48 {
            unread.push(match is_wanted {
                true => open(&hub, &site, Kind::Command).await.map(|(hub, site)| (site, hub))?,
                false => open(&site, &hub, Kind::Service).await?,
            });
        }
        for (sending, _) in &mut unread {
            let patience = if is_wanted { MOMENT * 100 } else { MOMENT };
            if timeout(patience, sending.write_all(&ballast)).await.is_err() {
                break;
            }
            sent += ballast.len();
        }
        assert_eq!(sent > 8 << 20, is_wanted, "{sent}");
    }
    Ok(())
}

#[tokio::test]
async fn a_command_overtakes_transfers() -> Result<()> {
    let Pair { hub, site, _open } = connect(1).await?;
    hub.admit();
    let (mut transfers, ballast) = (Vec::new(), vec![0; 1 << 20]);
    for _ in 0..8 {
        transfers.push(open(&site, &hub, Kind::Transfer).await?);
    }
    let (mut asking, mut asked) = open(&hub, &site, Kind::Command).await?;
    for (_unread, sending) in &mut transfers {
        sending.write_all(&ballast).await?;
    }
    asking.send_bytes(&ballast[..500_000]).await?;
    asked.receive_bytes(500_000).await?;
    // With equal priorities, 4.5 MB would have arrived by now.
    assert!(site.traffic() < 2_000_000, "{}", site.traffic());
    Ok(())
}

#[tokio::test]
async fn messages_are_bounded_and_survive_a_cancelled_receive() -> Result<()> {
    let (mut one, mut other) = in_memory();
    for byte in b"\0\0\0\x02a" {
        one.write_u8(*byte).await?;
        assert!(other.receive_bytes(2).now_or_never().is_none());
    }
    one.write_all(b"bc\0\0\0\x03").await?;
    assert_eq!(other.receive_bytes(2).await?, b"ab");
    assert_eq!(other.read_u8().await?, b'c');
    assert_eq!(other.receive_bytes(2).await.unwrap_err().kind(), ErrorKind::InvalidData);
    Ok(())
}

#[tokio::test]
async fn tls_through_a_relay_proves_both_keys() {
    for pinned in [1, 3] {
        let ((caller, near), (far, callee)) = (in_memory(), in_memory());
        let call =
            async { tls::connect(caller, &key(2), key(pinned).public()).await?.receive(64).await };
        let serve = async {
            let (mut stream, proven) = tls::accept(callee, &key(1)).await?;
            stream.send(&proven).await
        };
        let (answer, _, ()) = tokio::join!(call, serve, near.splice(far));
        assert_eq!(answer.ok(), (pinned == 1).then(|| key(2).public()));
    }
}

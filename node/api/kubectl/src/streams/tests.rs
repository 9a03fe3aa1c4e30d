//! Tests the WebSocket and SPDY decoders with valid, split and damaged input. Also tests the limits of a
//! connection.

use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use bytes::BytesMut;
use flate2::Compression;
use flate2::write::DeflateEncoder;
use futures::FutureExt as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use swarm_native::websocket;
use swarm_runtime::chunk::{DATA_MAX, Size};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::time::timeout;

use super::console::{self, Sizes, Wanted};
use super::link::{self, Transport};
use super::spdy;
use super::spdy_headers::{BLOCK_MAX, DICTIONARY_ID, Inflater, dictionary};

/// A masked frame, as a WebSocket client sends it. `first` is the frame's first byte.
fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = websocket::frame(0, &[payload]).to_vec();
    frame.truncate(frame.len() - payload.len());
    (frame[0], frame[1]) = (first, frame[1] | 0x80);
    let mask = [0x37, 0xfa, 0x21, 0x3d];
    frame.extend(mask);
    frame.extend(payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
    frame
}

/// Compressed SPDY header blocks with one header each. The blocks contain back-references to SPDY's compression
/// dictionary and to earlier blocks.
fn blocks(headers: &[(&str, &str)]) -> Vec<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
    let mut compress = |plain: &[u8]| {
        encoder.write_all(plain).and_then(|()| encoder.flush()).unwrap();
        std::mem::take(encoder.get_mut())
    };
    compress(&dictionary());
    let text = |it: &str| [&u32::try_from(it.len()).unwrap().to_be_bytes(), it.as_bytes()].concat();
    let block = |it: &(&str, &str)| compress(&[vec![0, 0, 0, 1], text(it.0), text(it.1)].concat());
    let mut all: Vec<_> = headers.iter().map(block).collect();
    all[0] = [&[0x78, 0xf9][..], &DICTIONARY_ID, &all[0]].concat();
    all
}

/// A WebSocket session: a message in two frames with a ping between them, a second message, and the end.
fn websocket_sample(payload: &[u8]) -> Vec<u8> {
    let frames =
        [(0x02, &b""[..]), (0x89, b"hi"), (0x80, payload), (0x8a, b""), (0x81, b"!"), (0x88, b"")];
    frames.into_iter().flat_map(|(first, payload)| masked(first, payload)).collect()
}

/// A SPDY session: two frames that open streams, settings, a data frame that ends its stream, a ping, and a reset.
fn spdy_sample(payload: &[u8]) -> Vec<u8> {
    let blocks = blocks(&[("Content-Type", "text/plain"), ("content-type", "image/png")]);
    let open = |id, block: &[u8]| spdy::control(1, id, &[&[0; 6], block].concat());
    let data = [&spdy::data_head(3, spdy::FIN, payload.len()), payload].concat();
    let (ping, reset) = (spdy::control(spdy::PING, 7, &[]), spdy::control(3, 1, &[0, 0, 0, 5]));
    [open(1, &blocks[0]), open(3, &blocks[1]), spdy::control(4, 0, &[]), data, ping, reset].concat()
}

/// Feeds a decoder `step` bytes at a time, and checks that it leaves at most `kept` bytes in the buffer.
fn feed<T>(
    bytes: &[u8],
    step: usize,
    kept: usize,
    mut take: impl FnMut(&mut BytesMut) -> Result<Option<T>, &'static str>,
) -> Result<Vec<T>, &'static str> {
    let (mut buffer, mut events) = (BytesMut::new(), Vec::new());
    for part in bytes.chunks(step) {
        buffer.extend_from_slice(part);
        while let Some(event) = take(&mut buffer)? {
            events.push(event);
        }
        assert!(buffer.len() <= kept, "the decoder left {} bytes in the buffer", buffer.len());
    }
    Ok(events)
}

/// The events of a WebSocket as text, and the payload of its messages.
fn read_websocket(bytes: &[u8], step: usize) -> Result<(String, Vec<u8>), &'static str> {
    let (mut decoder, mut told, mut payload) =
        (websocket::Decoder::default(), String::new(), vec![]);
    for event in feed(bytes, step, 14 + 125, |buffer| decoder.take(buffer))? {
        match event {
            websocket::Event::Data { bytes, is_first } => {
                assert!((1..=DATA_MAX).contains(&bytes.len()));
                told.extend(is_first.then(|| format!("at {} ", payload.len())));
                payload.extend(bytes);
            }
            other => told += &format!("{other:?} "),
        }
    }
    Ok((told, payload))
}

/// The events of SPDY as text, and the payload of its data frames.
fn read_spdy(bytes: &[u8], step: usize) -> Result<(String, Vec<u8>), &'static str> {
    let (mut decoder, mut told, mut payload) = (spdy::Decoder::default(), String::new(), vec![]);
    for event in feed(bytes, step, 8 + BLOCK_MAX, |buffer| decoder.take(buffer))? {
        match event {
            spdy::Event::Data(_, bytes) => {
                assert!((1..=DATA_MAX).contains(&bytes.len()));
                payload.extend(bytes);
            }
            other => told += &format!("{other:?} "),
        }
    }
    Ok((told, payload))
}

fn damaged(mut bytes: Vec<u8>, changes: &[(Index, u8)]) -> Vec<u8> {
    for (at, byte) in changes {
        *at.get_mut(&mut bytes) = *byte;
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..Default::default() })]

    #[test]
    fn frames_are_read_however_they_are_split(
        length in prop_oneof![1..4usize, 124..129usize, 65_534..65_539usize],
        step in prop_oneof![1..9usize, 9..100_000usize],
    ) {
        let payload: Vec<u8> = (0..=250).cycle().take(length).collect();
        let told = format!("Ping(b\"hi\") at 0 at {length} Close ");
        let both = [&payload[..], b"!"].concat();
        prop_assert_eq!(read_websocket(&websocket_sample(&payload), step), Ok((told, both)));
        let told = "Open(1, {\"content-type\": \"text/plain\"}) Open(3, {\"content-type\": \"image/png\"}) \
            End(3) Ping(7) Reset(1) ";
        prop_assert_eq!(read_spdy(&spdy_sample(&payload), step), Ok((told.to_owned(), payload)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4000, failure_persistence: None, ..Default::default() })]

    #[test]
    fn damaged_input_has_the_same_result_however_it_is_split(
        changes in vec(any::<(Index, u8)>(), 1..6),
        noise in vec(any::<u8>(), 0..64),
        step in 1..20usize,
    ) {
        static SAMPLE: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| spdy_sample(b"data"));
        for bytes in [damaged(websocket_sample(b"data"), &changes), noise.clone()] {
            prop_assert_eq!(read_websocket(&bytes, step), read_websocket(&bytes, usize::MAX));
        }
        for bytes in [damaged(SAMPLE.clone(), &changes), noise] {
            prop_assert_eq!(read_spdy(&bytes, step), read_spdy(&bytes, usize::MAX));
        }
    }
}

#[test]
fn violations_of_the_protocols_are_refused() {
    let unmasked = websocket::frame(websocket::BINARY, &[b"a"]).to_vec();
    let interleaved = [masked(0x02, b"a"), masked(0x82, b"b")].concat();
    let (compressed, long_ping) = (masked(0xc2, b"a"), masked(0x89, &[0; 126]));
    for bytes in
        [unmasked, interleaved, compressed, long_ping, masked(0x80, b"a"), masked(0x09, b"")]
    {
        assert!(read_websocket(&bytes, 1).is_err(), "{bytes:?}");
    }
    let (old, long) = ([0x80, 2, 0, 6, 0, 0, 0, 4], [0x80, 3, 0, 1, 0, 0xff, 0xff, 0xff]);
    for bytes in [&old[..], &long, &spdy::control(1, 1, &[]), &spdy::control(8, 1, &[])] {
        assert!(read_spdy(bytes, 1).is_err(), "{bytes:?}");
    }
    let bomb = blocks(&[("a", &"b".repeat(64 * BLOCK_MAX))]).remove(0);
    assert!(bomb.len() < BLOCK_MAX && Inflater::default().read(&bomb).is_err());
}

#[test]
fn the_dictionary_has_the_checksum_of_the_standard() {
    let add = |(a, b): (u32, u32), byte: u8| {
        let a = (a + u32::from(byte)) % 65521;
        (a, (a + b) % 65521)
    };
    let (a, b) = dictionary().into_iter().fold((1, 0), add);
    assert_eq!((b << 16 | a).to_be_bytes(), DICTIONARY_ID);
}

#[test]
fn sizes_are_read_across_pieces_and_after_garbage() {
    let mut sizes = Sizes::default();
    assert_eq!(sizes.push(&[b'x'; 10_000]), None);
    assert_eq!(sizes.push(b"}{\"Width\":1,\"Hei"), None);
    assert_eq!(sizes.push(b"ght\":2}\n{\"Width\":-1}"), Some(Size { rows: 2, columns: 1 }));
}

/// Both the program and the client keep writing, and neither of them reads.
#[tokio::test(start_paused = true)]
async fn both_directions_wait_for_their_reader() {
    let ((mut client, server), written) = (duplex(DATA_MAX), Arc::new(AtomicUsize::new(0)));
    let wanted = Wanted { stdin: true, stdout: true, stderr: false, tty: false };
    let counter = written.clone();
    let serve = link::serve(server, Transport::WebSocket, move |from| {
        let session = console::serve(
            from,
            (Transport::WebSocket, "v5.channel.k8s.io"),
            wanted,
            move |console| {
                Box::pin(async move {
                    loop {
                        console.screen.stdout(&[0; DATA_MAX]).await;
                        counter.fetch_add(1, SeqCst);
                    }
                })
            },
        );
        session.boxed()
    });
    let input = masked(0x82, &vec![0; 16 * DATA_MAX]);
    let flood = async move {
        assert!(timeout(Duration::from_secs(60), client.write_all(&input)).await.is_err());
        let before = written.load(SeqCst);
        assert!((1..16).contains(&before), "{before} pieces are buffered");
        client.read_exact(&mut vec![0; 32 * DATA_MAX]).await.unwrap();
        assert!(written.load(SeqCst) > before);
    };
    // `serve` ends because the client is dropped.
    tokio::join!(serve, flood);
}

#[tokio::test(start_paused = true)]
async fn keep_alives_are_frequent_only_while_the_client_is_not_read() {
    for (reads, seconds) in [(false, 5), (true, 90)] {
        let (mut client, server) = duplex(DATA_MAX);
        let serve = link::serve(server, Transport::WebSocket, move |from| {
            Box::pin(async move {
                while reads && from.next().await.is_some() {}
                std::future::pending().await
            })
        });
        let wait = async move {
            let begun = tokio::time::Instant::now();
            assert_eq!(client.read_u16().await.unwrap(), 0x8a00, "expected an empty pong");
            assert_eq!(begun.elapsed().as_secs(), seconds);
        };
        tokio::join!(serve, wait);
    }
}

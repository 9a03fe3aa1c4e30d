//! gRPC's health check: one request over HTTP/2 (RFC 9113). Only the message of the response is read.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::ProbeStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
/// The flag that ends a stream, or acknowledges settings.
const END: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
/// The largest frame that a server may send without permission.
const FRAME_MAX: usize = 1 << 14;
/// Number of frames within which the response has to arrive.
const FRAMES_MAX: usize = 64;
/// An uncompressed message whose field 1 has the value `SERVING`.
const SERVING: [u8; 7] = [0, 0, 0, 0, 2, 8, 1];

/// Succeeds if the server says that `service` is serving.
pub(super) async fn check(
    stream: &mut dyn ProbeStream,
    address: SocketAddr,
    service: &str,
) -> io::Result<()> {
    stream.write_all(&request(address, service)).await?;
    let mut message = Vec::new();
    for _frame in 0..FRAMES_MAX {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, ..] = head;
        let length = usize::from(u16::from_be_bytes([middle, low]));
        if high > 0 || length > FRAME_MAX {
            return Err(io::Error::other("the answer is not HTTP/2"));
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await?;
        match kind {
            SETTINGS if flags & END == 0 => stream.write_all(&frame(SETTINGS, END, &[])).await?,
            DATA => message.extend(body.iter().skip(usize::from(flags & PADDED != 0))),
            _ => {}
        }
        if message.starts_with(&SERVING) {
            return Ok(());
        }
        if kind == RESET || kind <= HEADERS && flags & END != 0 {
            break;
        }
    }
    Err(io::Error::other(match message.is_empty() {
        true => "the server has no health check for this service",
        false => "the service is not serving",
    }))
}

fn request(address: SocketAddr, service: &str) -> Vec<u8> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/grpc.health.v1.Health/Check"),
        (":authority", &address.to_string()),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        headers.extend([vec![0], text(name), text(value)].concat());
    }
    let field = [vec![0x0a], text(service)].concat();
    let message = [&[0][..], &size(&field), &field].concat();
    let frames = [
        frame(SETTINGS, 0, &[]),
        frame(HEADERS, END_HEADERS, &headers),
        frame(DATA, END, &message),
    ];
    [PREFACE, &frames.concat()].concat()
}

/// A text of up to 16 KiB with its length, as in protobuf. Below 127 bytes, HPACK has the same form.
fn text(text: &str) -> Vec<u8> {
    let length = match size(text.as_bytes()) {
        [.., 0, low @ ..0x80] => vec![low],
        [.., high, low] => vec![low | 0x80, (high << 1) | (low >> 7)],
    };
    [&length, text.as_bytes()].concat()
}

fn size(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes()
}

fn frame(kind: u8, flags: u8, body: &[u8]) -> Vec<u8> {
    [&size(body)[1..], &[kind, flags, 0, 0, 0, u8::from(kind != SETTINGS)], body].concat()
}

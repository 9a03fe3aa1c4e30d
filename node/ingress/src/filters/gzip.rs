//! Compresses text on its way to the client. Each part is sent as it comes.

use std::io::Write as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, TRAILER,
    VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use hyper::body::Frame;

use crate::body::{Body, Failure, Response};
use crate::headers::{elements, has_element};

/// A smaller body fits into one packet anyway.
const LENGTH_MIN: u64 = 1 << 10;
/// The memory of a compressor.
const STATE_BYTES: usize = 384 << 10;

struct Compressed {
    body: Body,
    /// `None` after the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

/// `charge` takes memory; without it, the response stays as it is.
pub(crate) fn compress(
    request: &Parts,
    mut response: Response,
    charge: impl FnOnce(usize) -> bool,
) -> Response {
    let headers = response.headers();
    let is_fit = response.status() == StatusCode::OK
        && is_text(headers)
        && !headers.contains_key(CONTENT_ENCODING)
        && !headers.contains_key(TRAILER)
        && !has_element(headers, &CACHE_CONTROL, "no-transform");
    if !is_fit {
        return response;
    }
    response.headers_mut().append(VARY, HeaderValue::from_static("Accept-Encoding"));
    let is_small = response.body().size_hint().exact().is_some_and(|length| length < LENGTH_MIN);
    if is_small
        || request.method == Method::HEAD
        || !accepts_gzip(&request.headers)
        || !charge(STATE_BYTES)
    {
        return response;
    }

    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(ACCEPT_RANGES);
    if let Some(tag) = headers.get_mut(ETAG).filter(|tag| tag.as_bytes().starts_with(b"\"")) {
        *tag = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
            .expect("has only parts of values");
    }
    let encoder = Some(GzEncoder::new(Vec::new(), Compression::fast()));
    response.map(|body| -> Body { Box::pin(Compressed { body, encoder }) })
}

fn is_text(headers: &HeaderMap) -> bool {
    let value = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let kind = value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let is_structured = ["json", "xml", "javascript", "wasm"].iter().any(|end| kind.ends_with(end));
    (kind.starts_with("text/") || is_structured) && !kind.starts_with("application/grpc")
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    elements(headers, &ACCEPT_ENCODING).filter_map(|element| str::from_utf8(element).ok()).any(
        |element| {
            let (coding, quality) = element.split_once(';').unwrap_or((element, "q=1"));
            let quality = quality.trim().get(2..).and_then(|number| number.parse::<f32>().ok());
            coding.trim().eq_ignore_ascii_case("gzip")
                && quality.is_some_and(|quality| quality > 0.0)
        },
    )
}

impl hyper::body::Body for Compressed {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let Self { body, encoder: slot } = &mut *self;
        let Some(encoder) = slot else { return Poll::Ready(None) };
        let frame = ready!(body.as_mut().poll_frame(context)).transpose()?;
        let output = match frame.and_then(|frame| frame.into_data().ok()) {
            Some(data) => {
                encoder
                    .write_all(&data)
                    .and_then(|()| encoder.flush())
                    .expect("a vector takes all bytes");
                std::mem::take(encoder.get_mut())
            }
            None => slot
                .take()
                .map_or(Ok(Vec::new()), GzEncoder::finish)
                .expect("a vector takes all bytes"),
        };
        Poll::Ready(Some(Ok(Frame::data(output.into()))))
    }
}

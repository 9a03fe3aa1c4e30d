//! The files of the dashboard as HTTP responses. They are public: the page gets all data from the API.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{HeaderMap, Response, StatusCode, header};

struct File {
    name: &'static str,
    media: &'static str,
    tag: &'static str,
    gzip: &'static [u8],
}

static FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

const POLICY: &str = "default-src 'none'; script-src 'self'; font-src 'self'; img-src 'self'; \
    connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'; style-src 'self'";

/// The response to a GET request with these headers; `None` if `path` is no file of the dashboard.
pub fn answer(path: &str, headers: &HeaderMap) -> Option<Response<Bytes>> {
    let name = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let file = FILES.iter().find(|it| it.name == name)?;
    let lists = |name, wanted| {
        let values = headers.get_all(name).iter().filter_map(|it| it.to_str().ok());
        values.flat_map(|it| it.split(',')).any(|it| it.trim() == wanted)
    };
    // xterm.js creates style elements.
    let inline = if name == "terminal.html" { " 'unsafe-inline'" } else { "" };
    let head = Response::builder()
        .header(header::CONTENT_TYPE, file.media)
        .header(header::ETAG, file.tag)
        .header(header::CACHE_CONTROL, "no-cache")
        .header(header::VARY, "Accept-Encoding")
        .header(header::CONTENT_SECURITY_POLICY, format!("{POLICY}{inline}"))
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::REFERRER_POLICY, "no-referrer")
        .header("cross-origin-opener-policy", "same-origin")
        .header("cross-origin-resource-policy", "same-origin");
    let response = if lists(header::IF_NONE_MATCH, file.tag) {
        head.status(StatusCode::NOT_MODIFIED).body(Bytes::new())
    } else if lists(header::ACCEPT_ENCODING, "gzip") {
        head.header(header::CONTENT_ENCODING, "gzip").body(Bytes::from_static(file.gzip))
    } else {
        let mut plain = Vec::new();
        GzDecoder::new(file.gzip).read_to_end(&mut plain).ok()?;
        head.body(plain.into())
    };
    response.ok()
}

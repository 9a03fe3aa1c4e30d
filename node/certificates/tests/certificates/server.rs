//! An HTTP server on the loopback interface, for the mocks.

use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// Serves until the test's runtime ends, and returns the URL. `None` closes the connection without an answer.
#[expect(clippy::disallowed_methods, reason = "the test's runtime owns the tasks")]
pub(crate) async fn serve(
    answer: impl Fn(&Parts, &[u8]) -> Option<Response<String>> + Clone + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let service = service_fn(move |request: Request<Incoming>| {
        let answer = answer.clone();
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await.or(Err("no body"))?.to_bytes();
            answer(&head, &body).map(|it| it.map(Full::<Bytes>::from)).ok_or("no answer")
        }
    });
    tokio::spawn(async move {
        loop {
            let stream = TokioIo::new(listener.accept().await.unwrap().0);
            // With a new connection for each request, the client repeats none by itself.
            tokio::spawn(
                http1::Builder::new().keep_alive(false).serve_connection(stream, service.clone()),
            );
        }
    });
    url
}

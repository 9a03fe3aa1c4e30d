//! Translates streams of JSON lines, which the native API sends for logs and transfers.

use bytes::{Bytes, BytesMut};
use futures::stream::unfold;
use futures::{Stream, StreamExt as _};
use http_body_util::BodyExt as _;
use swarm_native::{Body, BodyError};

/// Calls `translate` for each line of `body`, and with `None` at the end. Returns the output of `translate` as a
/// stream.
pub(crate) fn translated(
    body: Body,
    translate: impl FnMut(Option<&[u8]>, &mut BytesMut) + Send + 'static,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send + 'static {
    let state = (body.into_data_stream(), BytesMut::new(), translate, false);
    unfold(state, |(mut body, mut read, mut translate, mut is_over)| async move {
        while !is_over {
            let mut out = BytesMut::new();
            match body.next().await {
                Some(Ok(more)) => {
                    read.extend_from_slice(&more);
                    while let Some(end) = read.iter().position(|byte| *byte == b'\n') {
                        translate(Some(&read.split_to(end + 1)), &mut out);
                    }
                }
                Some(Err(error)) => return Some((Err(error), (body, read, translate, true))),
                None => {
                    is_over = true;
                    translate(None, &mut out);
                }
            }
            if !out.is_empty() {
                return Some((Ok(out.freeze()), (body, read, translate, is_over)));
            }
        }
        None
    })
}

/// The message of an error line.
pub(crate) fn failure(line: &[u8]) -> String {
    let error = serde_json::from_slice::<swarm_native::types::ErrorBody>(line);
    error.map_or_else(|error| error.to_string(), |error| error.message)
}

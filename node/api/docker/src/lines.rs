//! Translates the streams of the native API, such as logs and the progress of transfers.

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _, future, stream};
use swarm_native::{BodyError, Lines};

/// Maximum number of items in one piece of a response.
const ITEMS_AT_ONCE: usize = 64;

/// Calls `translate` with each value or error message, and with `None` at the end. Returns its output.
pub(crate) fn translated<T: Send + 'static>(
    lines: Lines<T>,
    mut translate: impl FnMut(Option<Result<T, String>>, &mut BytesMut) + Send + 'static,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send + 'static {
    let items =
        lines.0.map(|item| Some(item.map_err(|error| error.message))).chain(stream::iter([None]));
    items.ready_chunks(ITEMS_AT_ONCE).filter_map(move |items| {
        let mut out = BytesMut::new();
        items.into_iter().for_each(|item| translate(item, &mut out));
        future::ready((!out.is_empty()).then(|| Ok(out.freeze())))
    })
}

//! Which part handles which kind of stream of a link. A handler is dropped when its link ends.

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use swarm_link::{Kind, Stream};
use swarm_model::name::Name;

use crate::federation::Federation;

/// Runs on the manager that holds the link. The site is authenticated, approved and not cloned.
pub(crate) fn from_site(
    fed: Federation,
    site: Name,
    kind: Kind,
    stream: Stream,
) -> BoxFuture<'static, ()> {
    match kind {
        Kind::Service => crate::exports::relay(fed, site, stream).boxed(),
        Kind::Transfer => crate::transfer::serve(fed, site, stream).boxed(),
        Kind::Control => crate::hub::serve_control(fed, site, stream).boxed(),
        Kind::Release => crate::hub::serve_release(fed, site, stream).boxed(),
        _ => ready(()).boxed(),
    }
}

/// Runs on the site's leader.
pub(crate) fn from_hub(fed: Federation, kind: Kind, stream: Stream) -> BoxFuture<'static, ()> {
    match kind {
        Kind::Service => crate::exports::serve(fed, stream).boxed(),
        Kind::Command => async move { crate::commands::arrive(&fed, stream).await }.boxed(),
        _ => ready(()).boxed(),
    }
}

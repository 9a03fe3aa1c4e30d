//! Counts the bodies of requests. Archives are streams, and are not held in memory.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use swarm_manifest::weight::Weight;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::request::{Budget, FREE_BYTES, PATIENCE, check, reserve, step_aside};
use super::shares::{Permit, Share, lock};
use crate::errors::ApiError;

/// Time limit for receiving a body.
const ARRIVAL: Duration = Duration::from_secs(30);
/// A body that holds room may begin this late. The rest of the time is spread over its bytes.
const HEAD_START: Duration = Duration::from_secs(5);
/// An administrator's body up to this size is not weighed.
const TINY_BYTES: usize = 2 << 10;
/// A larger body is weighed on another thread.
const SCAN_BYTES: usize = 256 << 10;
/// The debt for a byte of a large body: 10 MB a second. The threads of the cluster decrypt and copy it.
const BYTE_COST: Duration = Duration::from_nanos(100);
/// With more debt than this, a large body waits.
const BURST: Duration = Duration::from_secs(5);

/// Receives a body of at most `most` bytes, and reserves the memory for its values if it is JSON.
///
/// # Errors
/// When the body is above a limit, is incomplete or late, or its party has no room for it in time.
pub(crate) async fn receive(body: Body, most: usize) -> Result<Bytes, ApiError> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    if body.size_hint().lower() > most as u64 {
        return Err(too_large(most));
    }
    let Some(budget) = Budget::current() else { return collect(body, most, None).await };
    let whole = match &budget.limited {
        Some(share) => Box::pin(collect_counted(&budget, share, body, most)).await?,
        None => collect(body, most, None).await?,
    };
    if whole.len() > SCAN_BYTES {
        step_aside().await;
    }
    if whole.len() > TINY_BYTES || budget.limited.is_some() {
        let weight = Weight::of_json(&whole);
        check(weight)?;
        Box::pin(reserve(weight)).await?;
    }
    Ok(whole)
}

fn too_large(most: usize) -> ApiError {
    ApiError::too_large(format!("the request's body is over the limit of {most} bytes"))
}

/// Receives a body into one buffer, since its pieces may be tiny. A body for which `room` bytes are held has to
/// keep the pace that fills them in time.
async fn collect(mut body: Body, most: usize, room: Option<usize>) -> Result<Bytes, ApiError> {
    let announced = body.size_hint().lower().try_into().unwrap_or(most);
    let (began, mut whole) = (Instant::now(), Vec::with_capacity(announced));
    loop {
        let done = room.map_or(1.0, |room| whole.len() as f64 / room as f64);
        let due = HEAD_START + (ARRIVAL - HEAD_START).mul_f64(done);
        let Ok(frame) = timeout_at(began + due, body.frame()).await else {
            let most = ARRIVAL.as_secs();
            let why = format!("the request's body is too slow to arrive within {most} s");
            return Err(ApiError::too_slow(why));
        };
        let incomplete =
            |why| ApiError::invalid(format!("the request's body is incomplete: {why}"));
        let Some(frame) = frame.transpose().map_err(incomplete)? else { return Ok(whole.into()) };
        let piece = frame.into_data().unwrap_or_default();
        if whole.len() + piece.len() > most {
            return Err(too_large(most));
        }
        whole.extend_from_slice(&piece);
        // A fast client would keep the thread for megabytes, while no other socket is read.
        if room.is_some() {
            yield_now().await;
        }
    }
}

/// Like [`collect`], but a large body stays in its socket until its party has room and little debt.
async fn collect_counted(
    budget: &Budget,
    share: &Share,
    body: Body,
    most: usize,
) -> Result<Bytes, ApiError> {
    let size = body.size_hint().upper().and_then(|it| it.try_into().ok()).unwrap_or(most);
    let turn = async {
        let room = share.take(&share.bodies, size >> 10).await;
        sleep(share.debt(Instant::now()).saturating_sub(BURST)).await;
        lock(&budget.held).body = room;
    };
    budget.is_receiving.store(true, Relaxed);
    let whole = if size <= FREE_BYTES {
        collect(body, most, None).await
    } else if timeout(PATIENCE, budget.queued(turn)).await.is_ok() {
        collect(body, most, Some(size)).await
    } else {
        Err(budget.crowded(&format!("{} MiB of open request bodies", share.bodies.size >> 10)))
    };
    budget.is_receiving.store(false, Relaxed);
    let whole = whole?;
    if whole.len() > FREE_BYTES {
        share.charge(BYTE_COST * u32::try_from(whole.len()).unwrap_or(u32::MAX));
    } else {
        // A body without a length has reserved the route's limit.
        lock(&budget.held).body = Permit::default();
    }
    if budget.is_aside() {
        yield_now().await;
    }
    Ok(whole)
}

//! Limits the writes of one party: a user, or all service accounts of a namespace. Unlike the limits of the gate,
//! this one counts bytes and refused requests, and also holds for an operator that is an administrator.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use http::StatusCode;
use tokio::time::Instant;

use crate::call::Call;
use crate::reply::Error;
use crate::resource::Target;

/// The cost of a write: 200 a second.
const WRITE_COST: Duration = Duration::from_millis(5);
/// The cost of a byte of its object: 2 MB a second.
const BYTE_COST: Duration = Duration::from_nanos(500);
/// How much a party may spend in advance.
const BURST: Duration = Duration::from_secs(5);

/// When each party will have paid for its writes. Leases count separately, so that a busy controller stays leader.
#[derive(Default)]
struct Debts(Mutex<BTreeMap<(String, bool), Instant>>);

/// Counts a write.
///
/// # Errors
/// Status 429, which clients answer with a pause.
pub(crate) fn check(call: &Call, target: &Target) -> Result<(), Error> {
    let pass = call.node.0.backend();
    let name = pass.caller().to_string();
    if !pass.caller().is_named() || pass.rights().is_admin() && !name.starts_with("account:") {
        return Ok(());
    }
    let stored = pass.view().resources.get(&target.key()).map_or(0, |it| it.spec.body.len());
    let bytes = u32::try_from(stored.max(call.body.len())).unwrap_or(u32::MAX);
    let party =
        (name.split('/').next().unwrap_or_default().to_owned(), target.resource.kind() == "Lease");
    let (debts, now) = (pass.shared::<Debts>(), Instant::now());
    let mut all = debts.0.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, due| *due > now);
    let due = all.entry(party).or_insert(now);
    if *due > now + BURST {
        let error =
            Error::new(StatusCode::TOO_MANY_REQUESTS, "Too many requests, please try again later.");
        return Err(Error { details: serde_json::json!({"retryAfterSeconds": 1}), ..error });
    }
    *due += WRITE_COST + BYTE_COST * bytes;
    Ok(())
}

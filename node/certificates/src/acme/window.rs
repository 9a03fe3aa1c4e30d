//! ACME Renewal Information (RFC 9773).

use std::time::Duration;

use instant_acme::{CertificateIdentifier, Error};
use swarm_model::units::Timestamp;
use time::OffsetDateTime;

use super::account::Account;
use super::session::{Session, other};
use crate::certificate::leaf;
use crate::record::{Record, Window};

/// The limits of the time between two checks, and the time after an error (RFC 9773, 4.3).
const CHECK_MIN: Duration = Duration::from_mins(1);
const CHECK_MAX: Duration = Duration::from_hours(24);
const CHECK_AFTER_ERROR: Duration = Duration::from_hours(6);

/// Updates the window. An error keeps the last one, and is no failure of the host.
pub(super) async fn ask(session: &Session, account: &Account, record: &mut Record) {
    let pause = match fetch(session, account, record).await {
        Ok(window) => {
            // A renewal that the CA has moved into the past is not late.
            let is_news = record.window != Some(window) && window.start < session.now;
            record.wanted_since = if is_news { session.now } else { record.wanted_since };
            record.window = Some(window);
            CHECK_MIN
        }
        Err(Error::Unsupported(_)) => CHECK_MAX,
        Err(error) => {
            let error = session.problem(error);
            tracing::warn!(host = %record.host, %error, "cannot get the renewal window");
            CHECK_AFTER_ERROR
        }
    };
    record.next_window_check = session.after(pause).min(session.now.after(CHECK_MAX));
}

async fn fetch(session: &Session, account: &Account, record: &Record) -> Result<Window, Error> {
    let id = certificate_id(record, &session.directory)?;
    let (answer, _delay) = account.open(session).await?.renewal_info(&id).await?;
    let time = |it: OffsetDateTime| {
        Timestamp::from_millis(it.unix_timestamp().max(0).unsigned_abs() * 1000)
    };
    let (start, end) = (time(answer.suggested_window.start), time(answer.suggested_window.end));
    (start < end).then_some(Window { start, end }).ok_or(Error::Str("a window that is not empty"))
}

/// The name under which the CA of `directory` knows the current certificate.
pub(super) fn certificate_id(
    record: &Record,
    directory: &str,
) -> Result<CertificateIdentifier<'static>, Error> {
    let issued = record.acme.as_ref().filter(|it| it.issuer == directory);
    let issued = issued.ok_or(Error::Str("a certificate of this CA"))?;
    let leaf = leaf(&issued.certificate.identity).map_err(other)?;
    let id = CertificateIdentifier::try_from(&leaf).or(Err(Error::Unsupported("a key id")))?;
    Ok(id.into_owned())
}

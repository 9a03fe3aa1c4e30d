//! Repeats a change whose object was modified between the read and the write.
//!
//! This is only for requests without a version. A client that sends a version must get the conflict, because that
//! client has done the read itself.

use crate::error::Error;

/// Maximum number of attempts. Each conflict means that another change has succeeded, so this many concurrent
/// changes of one object all succeed, and the attempts need no pause.
const ATTEMPTS_MAX: usize = 64;

/// Runs `attempt` until its result is not a version conflict. Each attempt must read the object again.
///
/// # Errors
/// The error of the last attempt.
///
/// # Cancel safety
/// The same as that of `attempt`.
pub(crate) async fn on_conflict<T, F>(mut attempt: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for _ in 1..ATTEMPTS_MAX {
        match Box::pin(attempt()).await {
            Err(error) if error.code == "version_conflict" => {}
            other => return other,
        }
    }
    Box::pin(attempt()).await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// Runs a change that fails `failures` times with `code`. Returns whether it succeeds, and its attempts.
    fn check(code: &str, failures: usize) -> (bool, usize) {
        let mut attempts = 0;
        let done = on_conflict(|| {
            attempts += 1;
            let error = Error { code: code.to_owned(), ..Error::conflict("refused") };
            std::future::ready(if attempts > failures { Ok(()) } else { Err(error) })
        });
        let is_done = done.now_or_never().expect("nothing waits").is_ok();
        (is_done, attempts)
    }

    #[test]
    fn only_version_conflicts_are_retried_and_only_up_to_the_limit() {
        assert_eq!(check("version_conflict", 0), (true, 1));
        assert_eq!(check("version_conflict", 3), (true, 4));
        assert_eq!(check("version_conflict", usize::MAX), (false, ATTEMPTS_MAX));
        assert_eq!(check("name_taken", 1), (false, 1));
    }
}

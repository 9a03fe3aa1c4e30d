//! Checks whether the node's certificate is valid according to this machine's clock.

use swarm_gate::remote::finding::Finding;
use swarm_model::units::Timestamp;

use super::Inputs;

pub(super) fn check(expires_at: Timestamp, inputs: &Inputs) -> Finding {
    judge(expires_at, inputs.now, inputs.is_running)
}

fn judge(expires_at: Timestamp, now: Timestamp, is_running: bool) -> Finding {
    const CHECK: &str = "certificate";
    if now <= expires_at {
        return Finding::ok(CHECK, format!("valid until {expires_at}"));
    }
    let found = format!("expired at {expires_at}");
    match is_running {
        true => Finding::bad(
            CHECK,
            format!(
                "{found}: other nodes refuse this node until a manager has renewed the certificate"
            ),
            "make a manager reachable: the daemon then gets a new certificate; if this \
             machine's clock is ahead, correct the clock",
        ),
        false => Finding::warn(
            CHECK,
            found,
            "start the daemon, which renews the certificate; if this machine's clock is ahead, \
             correct the clock",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    #[test]
    fn an_expired_certificate_is_worse_while_the_daemon_runs() {
        let (end, later) = (Timestamp::from_millis(1000), Timestamp::from_millis(1001));
        assert_eq!(judge(end, end, true).verdict, Verdict::Ok);
        assert_eq!(judge(end, later, true).verdict, Verdict::Bad);
        assert_eq!(judge(end, later, false).verdict, Verdict::Warn);
    }
}

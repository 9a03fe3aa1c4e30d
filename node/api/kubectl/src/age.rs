//! Times in the columns of `kubectl get`.

use serde_json::Value;
use swarm_model::clock::Clock as _;
use swarm_model::units::Timestamp;
use swarm_net::clock::SystemClock;

pub(crate) fn age(created: &Value) -> String {
    time_until(created, SystemClock.now())
}

pub(crate) fn time_until(start: &Value, end: Timestamp) -> String {
    let Ok(start) = Timestamp::parse_rfc3339(start.as_str().unwrap_or_default()) else {
        return String::new();
    };
    match end.since(start).as_secs() {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..10_800 => format!("{}m", seconds / 60),
        seconds @ ..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

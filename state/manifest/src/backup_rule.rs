//! Reads what a Compose file or a claim says about its backups.

use std::collections::BTreeMap;

use swarm_model::backup::{BackupKeep, BackupMode, BackupRuleSpec};
use swarm_model::schedule::Cron;

use crate::duration;

/// The rule with these `settings`; `None` if there are none.
///
/// # Errors
/// The first setting that is unknown or invalid, for users.
pub fn parse(settings: BTreeMap<String, String>) -> Result<Option<BackupRuleSpec>, String> {
    let mut found = None;
    for (key, value) in settings {
        set(found.get_or_insert_default(), &key, value).map_err(|why| format!("{key}: {why}"))?;
    }
    Ok(found)
}

fn set(rule: &mut BackupRuleSpec, key: &str, value: String) -> Result<(), String> {
    match (key, value.as_str()) {
        ("enabled", "true" | "false") => rule.is_off = value == "false",
        ("enabled", _) => return Err("write true or false".to_owned()),
        ("schedule", text) => {
            rule.schedule = Some(text.parse::<Cron>().map_err(|why| why.to_string())?.to_string())
        }
        ("keep", text) => rule.keep = Some(text.parse::<BackupKeep>()?.to_string()),
        ("mode", "freeze") => rule.mode = Some(BackupMode::Freeze),
        ("mode", "stop") => rule.mode = Some(BackupMode::Stop),
        ("mode", "live") => rule.mode = Some(BackupMode::Live),
        ("mode", _) => return Err("write freeze, stop or live".to_owned()),
        ("pre", _) => rule.pre = Some(value),
        ("on-node-loss", text) => rule.restore_after_ms = Some(node_loss(text)?),
        _ => {
            return Err(
                "the settings are enabled, schedule, keep, mode, pre and on-node-loss".to_owned()
            );
        }
    }
    Ok(())
}

/// The milliseconds until a failover; 0 for none.
///
/// # Errors
/// The message says how to write it.
pub fn node_loss(text: &str) -> Result<u64, String> {
    match text.split_once(':') {
        None if text == "wait" => Ok(0),
        Some(("restore", time)) => Ok(duration::millis(duration::parse(time)?).max(1)),
        _ => Err("write wait, or a time like restore:10m".to_owned()),
    }
}

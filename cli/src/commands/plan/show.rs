//! Prints a plan as text.

use std::time::Duration;

use swarm_manifest::duration;
use swarm_native::types::{Forecast, NodeName, RunForecast, ServiceForecast, Step, StepKind};

use crate::exit::Failure;
use crate::output::escape::one_line;
use crate::output::table;

/// The word for a step in the table.
fn word(kind: StepKind) -> &'static str {
    match kind {
        StepKind::Preempt => "preempt",
        StepKind::Stop => "stop",
        StepKind::Start => "start",
        StepKind::Replace => "replace",
        StepKind::Move => "move",
        StepKind::Wait => "wait",
    }
}

/// Describes `count` steps of one kind for a summary: the number of tasks, followed by a word like `started`.
fn counted(kind: StepKind, count: u64) -> String {
    let word = match kind {
        StepKind::Preempt => "preempted",
        StepKind::Stop => "stopped",
        StepKind::Start => "started",
        StepKind::Replace => "replaced",
        StepKind::Move => "moved",
        StepKind::Wait => "waiting",
    };
    format!("{count} {word}")
}

fn after(millis: u64) -> String {
    duration::format(Duration::from_millis(millis))
}

/// The effects on each service and task, followed by the command that applies the plan.
pub(crate) fn text(forecast: &Forecast, apply: &str) -> String {
    let mut parts: Vec<String> = Vec::new();
    let lines: Vec<_> =
        forecast.services.iter().map(|service| summary(service, forecast)).collect();
    if !lines.is_empty() {
        parts.push(lines.join("\n"));
    }
    if forecast.steps.is_empty() {
        parts.push("No task would change.".to_owned());
    } else {
        let rows: Vec<_> = forecast.steps.iter().map(row).collect();
        let headers = ["AFTER", "BATCH", "CHANGE", "TASK", "FROM", "TO", "REASON"];
        parts.push(table::render(&headers, &rows));
    }
    if forecast.left_out > 0 {
        parts.push(format!("and {} more", forecast.left_out));
    }
    if !forecast.finished {
        parts.push(
            "These are the first steps: the computation of the others took too long.".to_owned(),
        );
    }
    let revision = forecast.revision;
    parts.push(format!("Computed at revision {revision}. To make exactly this change:\n{apply}"));
    parts.join("\n\n")
}

fn summary(service: &ServiceForecast, forecast: &Forecast) -> String {
    let mut said: Vec<_> =
        service.steps.iter().map(|(kind, count)| counted(*kind, *count)).collect();
    let own = forecast.steps.iter().filter(|step| step.service == service.id);
    let batches = own.map(|step| step.batch).max().unwrap_or_default();
    if batches > 1 {
        said.push(format!("in {batches} batches"));
    }
    said.push(format!("{} unchanged", service.unchanged));
    let mut line = format!("service {}: {}", service.name, said.join(", "));
    if !service.update.is_empty() {
        line.push_str(&format!("; update: {}", service.update));
    }
    if !service.reason.is_empty() {
        line.push_str(&format!(" ({})", service.reason));
    }
    if let Some(run) = &service.run {
        line.push_str(&format!("; run {}", progress(run)));
    }
    if let Some(at) = service.next_run_at {
        line.push_str(&format!("; due next at {at}"));
    }
    one_line(&line)
}

/// The progress of a job's run after the change, as text.
fn progress(run: &RunForecast) -> String {
    let RunForecast { number, state, reason, completions, succeeded } = run;
    let why = if reason.is_empty() { "" } else { ": " };
    format!("{number}: {state}, {succeeded} of {completions} succeeded{why}{reason}")
}

fn row(step: &Step) -> Vec<String> {
    let place =
        |place: &Option<NodeName>| place.as_ref().map(NodeName::to_string).unwrap_or_default();
    let batch = if step.batch == 0 { String::new() } else { step.batch.to_string() };
    vec![
        after(step.after_ms),
        batch,
        word(step.kind).to_owned(),
        step.name.clone(),
        place(&step.from),
        place(&step.to),
        step.reason.clone(),
    ]
}

/// The problems that the change would cause.
fn verdict(forecast: &Forecast) -> String {
    if !forecast.finished {
        return "the computation took too long to tell whether everything would run".to_owned();
    }
    let mut said = Vec::new();
    for service in &forecast.services {
        let name = &service.name;
        if service.turns_back {
            said.push(format!("the update of {name} would be rolled back"));
        } else if service.named
            && !matches!(
                service.update.as_str(),
                "" | "completed" | "canary" | "rollback_completed"
            )
        {
            said.push(format!("the update of {name} would stay {}", service.update));
        }
        if let Some(run) = service.run.as_ref().filter(|run| run.state != "complete") {
            said.push(format!("run {} of {name} would stay {}", run.number, run.state));
        }
        match service.waiting {
            0 => {}
            1 => said.push(format!("a task of {name} would wait")),
            count => said.push(format!("{count} tasks of {name} would wait")),
        }
    }
    format!("the change would not complete: {}", said.join("; "))
}

/// Checks that the change would complete.
///
/// # Errors
/// The message names the problems that the change would cause.
pub(crate) fn judge(forecast: &Forecast) -> Result<(), Failure> {
    if forecast.is_well() { Ok(()) } else { Err(Failure::failed(verdict(forecast))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forecast() -> Forecast {
        serde_json::from_value(serde_json::json!({
            "Revision": 42, "Finished": true, "LastsMs": 5000, "LeftOut": 0,
            "Services": [{
                "ID": "0000000000000000000000007", "Name": "web", "Named": true,
                "Steps": {"replace": 2, "wait": 1}, "Unchanged": 1, "Waiting": 1,
                "Update": "paused", "Reason": "1 of 4 tasks failed", "TurnsBack": false
            }],
            "Steps": [
                {"AfterMs": 0, "Batch": 1, "Kind": "replace", "Name": "web.1", "Reason": "",
                 "ServiceID": "0000000000000000000000007", "Slot": {"Replica": 1},
                 "TaskID": null, "From": {"ID": "0000000000000000000000001", "Hostname": "n1"},
                 "To": {"ID": "0000000000000000000000002", "Hostname": "vm",
                        "HostnameShared": true}},
                {"AfterMs": 5000, "Batch": 2, "Kind": "replace", "Name": "web.2", "Reason": "",
                 "ServiceID": "0000000000000000000000007", "Slot": {"Replica": 2},
                 "TaskID": null, "From": null, "To": null},
                {"AfterMs": 5000, "Batch": 0, "Kind": "wait", "Name": "web.3", "Reason": "no room",
                 "ServiceID": "0000000000000000000000007", "Slot": {"Replica": 3},
                 "TaskID": null, "From": null, "To": null}
            ]
        }))
        .expect("is a forecast")
    }

    #[test]
    fn each_step_has_a_line_and_the_last_line_applies_the_plan() {
        let want = "\
service web: 2 replaced, 1 waiting, in 2 batches, 1 unchanged; update: paused (1 of 4 tasks failed)

AFTER   BATCH   CHANGE    TASK    FROM   TO                  REASON
0s      1       replace   web.1   n1     vm (000000000000)
5s      2       replace   web.2
5s              wait      web.3                              no room

Computed at revision 42. To make exactly this change:
swarm it";
        assert_eq!(text(&forecast(), "swarm it"), want);
    }

    #[test]
    fn tasks_that_would_not_run_are_reported() {
        let forecast = forecast();
        assert!(!forecast.is_well());
        let said = "the change would not complete: the update of web would stay paused; a task of \
                    web would wait";
        assert_eq!(verdict(&forecast), said);
        let mut other = forecast;
        other.services[0].named = false;
        let said = "the change would not complete: a task of web would wait";
        assert_eq!(
            verdict(&other),
            said,
            "a paused update is reported only if the change names its service"
        );
    }

    #[test]
    fn a_plan_without_changes_says_so() {
        let none = Forecast { services: Vec::new(), steps: Vec::new(), ..forecast() };
        assert!(none.is_well());
        let cut_off = Forecast { finished: false, ..none.clone() };
        assert!(!cut_off.is_well());
        assert_eq!(
            verdict(&cut_off),
            "the computation took too long to tell whether everything would run"
        );
        assert!(text(&none, "x").starts_with("No task would change."));
    }
}

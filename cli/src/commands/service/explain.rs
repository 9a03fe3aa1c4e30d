//! `swarm service explain`: shows why tasks wait, and how suitable each node is.

use clap::Args;
use serde_json::Value;
use swarm_manifest::{duration, quantity};
use swarm_model::explanation::{Explanation, NodeVerdict, PreferenceScore, Waiting};
use swarm_model::placement::Preference;
use swarm_native::json;
use swarm_native::types::ServiceEntry;

use super::path;
use super::ps::update_line;
use super::runs::run_line;
use super::scaling::scaling_line;
use crate::client::Client;
use crate::clock::{ago, now};
use crate::exit::Failure;
use crate::output::escape::one_line;
use crate::output::format::Format;
use crate::output::{inspect, line, table};

/// Show why tasks wait, and which nodes suit the service
///
/// Shows waiting tasks and tasks with failing probes, each with the reason.
///
/// Then ranks the nodes as the scheduler would for one more task, best node first. For each node, the table shows
/// why the node is unsuitable, if it is, and the node's score for each placement preference. Ties go to the node
/// with the fewest tasks of the service, then to the node with the fewest tasks in total. With binpack, the
/// fullest node is first.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm service explain web\n  \
    swarm service explain web --format '{{.Refusal}}'")]
pub(crate) struct Explain {
    /// Name or id
    service: String,
    /// json (one line) or a template like '{{.Refusal}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Explain {
    /// Shows the explanation.
    ///
    /// # Errors
    /// When the service does not exist, or the template is invalid.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let target = format!("{}/explain", path(&self.service));
        let object: Value = client.get(&target, &[]).await?;
        if let Some(format) = &self.format
            && *format != Format::Table
        {
            return inspect::one(&object, format);
        }
        let entry: ServiceEntry = client.get(&path(&self.service), &[]).await?;
        let explanation: Explanation = json::from_value(&object).map_err(|error| {
            Failure::failed(format!("the node's answer is not understood: {error}"))
        })?;
        let state = update_line(&entry).or_else(|| run_line(&entry));
        let state = state.into_iter().chain(scaling_line(&entry));
        let state: String = state.map(|state| format!("{}\n\n", one_line(&state))).collect();
        line(&format!("{state}{}", text(&explanation)))
    }
}

/// The host name of a node, with its id if several nodes share the name.
fn name_of(nodes: &[NodeVerdict], node: &NodeVerdict) -> String {
    match nodes.iter().filter(|other| other.hostname == node.hostname).count() {
        1 => node.hostname.clone(),
        _ => format!("{} ({})", node.hostname, node.node.short()),
    }
}

/// The explanation as tables and sentences.
fn text(explanation: &Explanation) -> String {
    let name = &explanation.service_name;
    let mut parts = Vec::new();
    for (title, tasks) in [
        ("WAITING TASK", &explanation.waiting),
        ("UNREADY TASK", &explanation.unready),
        ("BOUND TASK", &explanation.bound),
    ] {
        let row =
            |task: &Waiting| vec![format!("{name}.{}", task.slot), ago(task.since), reason(task)];
        let rows: Vec<_> = tasks.iter().map(row).collect();
        if !rows.is_empty() {
            parts.push(table::render(&[title, "SINCE", "REASON"], &rows));
        }
    }
    if !explanation.waits_for.is_empty() {
        parts.push(one_line(&format!("One more task of {name} {}.", explanation.waits_for)));
    }
    let place = if explanation.refusal.is_empty() {
        let first = explanation.nodes.iter().find(|node| node.refusals.is_empty());
        let first =
            first.map_or_else(|| "no node".to_owned(), |node| name_of(&explanation.nodes, node));
        format!("One more task of {name} would run on {first}.")
    } else {
        format!("No node can run one more task of {name}: {}", explanation.refusal)
    };
    parts.push(one_line(&place));
    if !explanation.preemption.is_empty() {
        parts.push(one_line(&format!("It would preempt others: {}.", explanation.preemption)));
    }
    let rows: Vec<_> = explanation.nodes.iter().map(row).collect();
    let wishes = explanation.nodes.first().map(|node| node.score.preferences.as_slice());
    let wishes: Vec<_> =
        wishes.unwrap_or_default().iter().map(|it| it.preference.to_string()).collect();
    let headers = ["NODE", "HOSTNAME", "FITS", "OWN TASKS", "ALL TASKS", "FREE CPU", "FREE MEMORY"];
    let headers = headers.into_iter().chain(wishes.iter().map(String::as_str));
    let headers: Vec<_> = headers.chain(["REMARK"]).collect();
    parts.push(table::render(&headers, &rows));
    parts.join("\n\n")
}

/// Why a task does not run and, if known, the time until its start.
fn reason(task: &Waiting) -> String {
    match task.until {
        Some(until) => {
            let span = duration::in_words(until.since(now())).to_lowercase();
            format!("starts in {span}: {}", task.reason)
        }
        None => task.reason.clone(),
    }
}

fn row(node: &NodeVerdict) -> Vec<String> {
    let remark = if !node.refusals.is_empty() {
        node.refusals.join("; ")
    } else if node.score.last_choice {
        "last choice: tasks of the service failed there repeatedly".to_owned()
    } else {
        String::new()
    };
    let mut row = vec![
        node.node.short(),
        node.hostname.clone(),
        if node.refusals.is_empty() { "yes" } else { "no" }.to_owned(),
        node.score.service_tasks.to_string(),
        node.score.tasks.to_string(),
        quantity::cpus_text(node.score.free_cpu),
        node.score.free_memory.to_string(),
    ];
    row.extend(node.score.preferences.iter().map(preference_text));
    row.push(remark);
    row
}

/// A node's value for a preference. Depending on the kind of preference, the value is a number of tasks, the
/// node's utilisation, or a score.
fn preference_text(score: &PreferenceScore) -> String {
    match &score.preference {
        Preference::Spread(_) => {
            let value = if score.value.is_empty() { "no value" } else { &score.value };
            let plural = if score.tasks == 1 { "" } else { "s" };
            format!("{value}: {} task{plural}", score.tasks)
        }
        // The value is the sum of the CPU and memory shares, in thousandths. Dividing by 20 gives their mean in
        // percent.
        Preference::Binpack => match score.value.parse::<u64>() {
            Ok(fullness) => format!("{}% full", fullness / 20),
            Err(_other_words) => score.value.clone(),
        },
        Preference::Affinity(_) => score.value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(id: u32, name: &str, refusals: &[&str], preferences: &Value) -> Value {
        json!({
            "NodeID": format!("{id:025}"), "Hostname": name, "Refusals": refusals,
            "Score": {
                "Preferences": preferences, "LastChoice": false, "ServiceTasks": 1, "Tasks": 2,
                "FreeCPUMilli": 1500, "FreeMemoryBytes": 1 << 20
            }
        })
    }

    fn explained(nodes: &[Value]) -> String {
        let explanation = json!({
            "ServiceID": "0".repeat(25), "ServiceName": "web", "Refusal": "",
            "Waiting": [], "Nodes": nodes
        });
        text(&serde_json::from_value(explanation).expect("is an explanation"))
    }

    #[test]
    fn each_node_has_its_reason_or_its_rank() {
        let none = json!([]);
        let [alpha, beta] = [node(1, "alpha", &[], &none), node(2, "beta", &["is drained"], &none)];
        let want = "\
One more task of web would run on alpha.

NODE           HOSTNAME   FITS   OWN TASKS   ALL TASKS   FREE CPU   FREE MEMORY   REMARK
000000000000   alpha      yes    1           2           1.5        1MiB
000000000000   beta       no     1           2           1.5        1MiB          is drained";
        assert_eq!(explained(&[alpha, beta]), want);
        let twins = explained(&[node(1, "same", &[], &none), node(2, "same", &[], &none)]);
        let first = "One more task of web would run on same (000000000000).";
        assert!(twins.starts_with(first), "{twins}");
    }

    #[test]
    fn a_dependency_that_a_task_waits_for_is_shown_before_the_nodes() {
        let explanation = json!({
            "ServiceID": "0".repeat(25), "ServiceName": "web", "Refusal": "",
            "WaitsFor": "waits for service db: it fails", "Waiting": [],
            "Nodes": [node(1, "alpha", &[], &json!([]))]
        });
        let text = text(&serde_json::from_value(explanation).expect("is valid"));
        let said =
            "One more task of web waits for service db: it fails.\n\nOne more task of web would";
        assert!(text.starts_with(said), "{text}");
    }

    #[test]
    fn each_node_shows_its_score_for_each_preference() {
        let score = |preference: &str, tasks: u32, value: &str| json!({"Preference": preference, "Tasks": tasks, "Value": value});
        let text = explained(&[node(
            1,
            "alpha",
            &[],
            &json!([
                score("spread=node.labels.zone", 1, "north"),
                score("spread=node.labels.rack", 0, ""),
                score("binpack", 0, "1300"),
                score("anti-affinity=service:db:80", 0, "-80")
            ]),
        )]);
        let table: Vec<_> = text.lines().skip(2).collect();
        for (header, cell) in [
            ("spread=node.labels.zone", "north: 1 task "),
            ("spread=node.labels.rack", "no value: 0 tasks "),
            ("binpack", "65% full "),
            ("anti-affinity=service:db:80", "-80"),
        ] {
            let at = table[0].find(header).expect(header);
            assert!(table[1][at..].starts_with(cell), "{header}: {text}");
        }
    }
}

//! `swarm rebalance`: moves tasks to better nodes.

use std::time::Duration;

use clap::Args;
use swarm_native::types::{Move, Rebalanced};

use super::guard::Guard;
use crate::client::Client;
use crate::exit::Failure;
use crate::interrupt;
use crate::output::format::Format;
use crate::output::{inspect, line, note, table};

/// Time limit for the response. The limit is generous, because any scheduling in progress has to finish first.
const DEADLINE: Duration = Duration::from_secs(40);
/// The message that is printed after Ctrl-C. It tells the user which work continues in the background.
const REST: &str = "tasks may still move without this command: see `swarm events`";
/// Printed after Ctrl-C with `--dry-run`.
const NO_REST: &str = "nothing was changed";

/// Move tasks to more suitable nodes
///
/// Use this command after nodes have joined or come back, because the cluster never moves running tasks by itself.
/// One move can make room for another move, so repeat the command until nothing moves.
///
/// Moves the tasks that benefit most, one task per service at a time. The new task starts before the old one
/// stops. Nodes are compared by placement preferences, then by the number of tasks of the service, then by the
/// number of all tasks; a move never makes a more important criterion worse. Global services, services with
/// binpack and services that are being updated stay as they are.
///
/// JSON fields: Moves Applied Refused.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm rebalance --dry-run\n  swarm rebalance --max-moves 3")]
pub(crate) struct Rebalance {
    /// Only show what would move
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Maximum number of moves, 1 to 100
    #[arg(long, value_name = "N", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    max_moves: u32,
    /// table, json (one line) or a template like '{{.Applied}}'
    #[arg(long, value_name = "FORMAT", default_value = "table", hide_default_value = true)]
    format: Format,
    #[command(flatten)]
    guard: Guard,
}

impl Rebalance {
    /// Requests the moves and shows them.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let most = self.max_moves.to_string();
        let (dry, rest) = if self.dry_run { ("true", NO_REST) } else { ("false", REST) };
        let query = self.guard.query(&[("dry-run", dry), ("max-moves", &most)]);
        let made = client.post_within("/v1/rebalance", &query, &(), DEADLINE);
        let made: Rebalanced = interrupt::watch(made, rest).await??;
        if self.format != Format::Table {
            let object = serde_json::to_value(&made)
                .map_err(|error| Failure::failed(format!("cannot write the answer: {error}")))?;
            return inspect::one(&object, &self.format);
        }
        if made.moves.is_empty() {
            note("no task would be placed better on another node");
            return Ok(());
        }
        line(&text(&made.moves))?;
        note(&verdict(&made, self.dry_run));
        Ok(())
    }
}

fn text(moves: &[Move]) -> String {
    let row = |it: &Move| {
        vec![it.name.clone(), it.from.to_string(), it.to.to_string(), it.reason.clone()]
    };
    let rows: Vec<_> = moves.iter().map(row).collect();
    table::render(&["TASK", "FROM", "TO", "REASON"], &rows)
}

fn verdict(made: &Rebalanced, dry: bool) -> String {
    let tasks =
        |count: usize| if count == 1 { "1 task".to_owned() } else { format!("{count} tasks") };
    let all = tasks(made.moves.len());
    match made.refused {
        _ if dry => format!("without --dry-run, {all} would be moved"),
        0 => format!("moving {all}: see `swarm service ps`"),
        _ => format!(
            "moving {} of {all}: the others changed meanwhile and are not moved",
            made.applied
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_are_shown_with_their_reasons() {
        let moves: Vec<Move> = serde_json::from_value(serde_json::json!([{
            "TaskID": "0000000000000000000000007", "Version": 4, "Name": "web.3", "Gain": 3,
            "From": {"ID": "0000000000000000000000001", "Hostname": "n1"},
            "To": {"ID": "0000000000000000000000002", "Hostname": "n2"},
            "Reason": "4 of its tasks on the old node, 1 on the new one"
        }]))
        .expect("is a move");
        let want = "\
TASK    FROM   TO   REASON
web.3   n1     n2   4 of its tasks on the old node, 1 on the new one";
        assert_eq!(text(&moves), want);
        let made = Rebalanced { moves, applied: 0, refused: 1 };
        assert!(verdict(&made, true).contains("1 task would be moved"));
        assert!(verdict(&made, false).contains("moving 0 of 1 task:"));
    }
}

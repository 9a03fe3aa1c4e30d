//! Formats what `apply` did to each object of a file.

use swarm_native::types::{AppliedObject, ObjectChange};

use crate::commands::service::difference_lines;

fn word(change: ObjectChange) -> &'static str {
    match change {
        ObjectChange::Created => "created",
        ObjectChange::Updated => "updated",
        ObjectChange::Removed => "removed",
        ObjectChange::Unchanged => "unchanged",
        ObjectChange::Ending => "ends with its tasks",
    }
}

fn row(object: &AppliedObject) -> String {
    format!("{} {} {}", object.kind, object.name, word(object.change))
}

/// A line for each object.
pub(super) fn text(objects: &[AppliedObject]) -> String {
    objects.iter().map(row).collect::<Vec<_>>().join("\n")
}

/// A line for each object. The line of a service is followed by the fields that differ.
pub(super) fn differences(objects: &[AppliedObject]) -> String {
    let mut lines = Vec::new();
    for object in objects {
        lines.push(row(object));
        let differences = difference_lines(&object.differences);
        lines.extend(differences.into_iter().map(|line| format!("  {line}")));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_object_has_a_line_and_a_plan_also_shows_the_fields() {
        let objects: Vec<AppliedObject> = serde_json::from_value(serde_json::json!([
            {"Kind": "config", "Name": "a", "ID": "", "Version": 1, "Change": "created", "Differences": []},
            {"Kind": "service", "Name": "b", "ID": "", "Version": null, "Change": "updated", "Differences":
                [{"Field": "Mode.Replicated.Replicas", "From": 2, "To": 3}]}
        ]))
        .expect("the objects are valid");
        assert_eq!(text(&objects), "config a created\nservice b updated");
        let want = "config a created\nservice b updated\n  - Mode.Replicated.Replicas: 2\n  \
                    + Mode.Replicated.Replicas: 3";
        assert_eq!(differences(&objects), want);
    }
}

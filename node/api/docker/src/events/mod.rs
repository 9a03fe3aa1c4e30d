//! `/events`: changes to the cluster's objects, and to this node's containers and images.
//!
//! This module translates the cluster's events, `journal` has those of the node, and `feed` merges both.

mod feed;
pub(crate) mod journal;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarm_native::types::EventEntry;

pub(crate) use self::feed::stream;
use super::filters::Filters;
use super::networks;

type Attributes = BTreeMap<String, String>;

/// An event in Docker's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Event {
    kind: String,
    action: String,
    id: String,
    attributes: Attributes,
}

/// Translates a native event. The events of a standalone container have the attribute `container_on`, which is the
/// id of the container's node. They are dropped unless that node is `here`.
fn translate(event: &EventEntry, here: &str) -> Vec<Event> {
    let attribute = |name: &str| event.attributes.get(name).cloned();
    let made = |kind: &str, action: &str, id: &str, name: &str| Event {
        kind: kind.to_owned(),
        action: action.to_owned(),
        id: id.to_owned(),
        attributes: [("name".to_owned(), name.to_owned())]
            .into_iter()
            .chain(attribute("image").map(|it| ("image".to_owned(), it)))
            .collect(),
    };
    let of_program = |id: &str, name: &str| -> Vec<Event> {
        let started = attribute("started").map(|_true| made("container", "start", id, name));
        let health = attribute("health")
            .map(|it| made("container", &format!("health_status: {it}"), id, name));
        let died = attribute("exit_code").map(|code| {
            let mut died = made("container", "die", id, name);
            died.attributes.insert("exitCode".to_owned(), code);
            died
        });
        started.into_iter().chain(health).chain(died).collect()
    };
    let (kind, action, name) = (event.kind.as_str(), event.action.as_str(), &event.name);
    match (kind, action, attribute("container_on")) {
        (_, _, Some(node)) if node != here => Vec::new(),
        ("service", "create", Some(_)) => vec![made("container", "create", &event.id, name)],
        ("service", "remove", Some(_)) => vec![made("container", "destroy", &event.id, name)],
        ("task", _, Some(_)) => {
            let (id, name) = (
                attribute("service").unwrap_or_default(),
                name.rsplit_once(".run").map_or("", |it| it.0),
            );
            of_program(&id, name)
        }
        // The container of a service has the id of its task.
        ("task", _, None)
            if attribute("image").is_some() && attribute("node").is_some_and(|it| it == here) =>
        {
            let (id, name) = (&event.id, format!("{name}.{}", event.id));
            if action == "remove" {
                return vec![made("container", "destroy", id, &name)];
            }
            let created = attribute("started").map(|_true| made("container", "create", id, &name));
            created.into_iter().chain(of_program(id, &name)).collect()
        }
        // A removed volume has a second event when its data are deleted. Docker reports only one `destroy`.
        ("volume", _, None) if attribute("deleted").is_some() => Vec::new(),
        ("volume" | "network", _, None) => {
            let shown = networks::name::shown(name);
            let (id, name) = if kind == "volume" { (name, name) } else { (&event.id, &shown) };
            vec![made(kind, if action == "remove" { "destroy" } else { action }, id, name)]
        }
        // Docker has no events for the runs of a job (`run`) or for the end of a service's removal (`deleted`), so
        // drop these events. They lack `container_on` even if the service is a standalone container.
        ("service", _, None) if attribute("run").or(attribute("deleted")).is_some() => Vec::new(),
        ("service" | "node" | "secret" | "config", _, None) => {
            vec![made(kind, action, &event.id, name)]
        }
        _ => Vec::new(),
    }
}

impl Event {
    fn scope(&self) -> &'static str {
        if matches!(&*self.kind, "container" | "image") { "local" } else { "swarm" }
    }

    fn matches(&self, key: &str, value: &str) -> bool {
        let attribute = |name: &str| self.attributes.get(name).map_or("", String::as_str);
        match key {
            "type" => self.kind == value,
            "scope" => self.scope() == value,
            "event" => self.action == value || self.action.split(':').next() == Some(value),
            "label" => Filters::has_label(&self.attributes, value),
            "image" if self.kind == "image" && self.id == value => true,
            "image" => attribute(if self.kind == "image" { "name" } else { "image" })
                .strip_prefix(value)
                .is_some_and(|tag| tag.is_empty() || tag.starts_with(':')),
            kind => self.kind == kind && (self.id.starts_with(value) || attribute("name") == value),
        }
    }

    fn to_docker(&self, millis: u64) -> Value {
        let mut shown = json!({
            "Type": self.kind,
            "Action": self.action,
            "Actor": { "ID": self.id, "Attributes": self.attributes },
            "scope": self.scope(),
            "time": millis / 1000,
            "timeNano": millis.saturating_mul(1_000_000),
        });
        if self.kind == "container" {
            // Older API versions have only these fields.
            (shown["status"], shown["id"], shown["from"]) =
                (json!(self.action), json!(self.id), json!(self.attributes.get("image")));
        } else if self.kind == "image" {
            (shown["status"], shown["id"]) = (json!(self.action), json!(self.id));
        }
        shown
    }
}

/// Puts `destroy` after `die`. The cluster reports a removal when it begins, which is before the program exits.
#[derive(Debug, Default)]
struct Removals {
    /// The ids of the running containers.
    running: BTreeSet<String>,
    /// The delayed `destroy` events by container id.
    delayed: BTreeMap<String, Event>,
}

impl Removals {
    /// The events to send for a native event.
    fn events(&mut self, entry: &EventEntry, here: &str) -> Vec<Event> {
        let mut events = Vec::new();
        for event in translate(entry, here) {
            let id = event.id.clone();
            match (event.kind.as_str(), event.action.as_str()) {
                ("container", "start") => {
                    self.running.insert(id);
                    events.push(event);
                }
                ("container", "die") => {
                    events.push(event);
                    events.extend(self.ended(&id));
                }
                // The removal of a task is its last event.
                ("container", "destroy") if entry.kind == "task" => {
                    self.running.remove(&id);
                    events.push(event);
                }
                ("container", "destroy") if self.running.contains(&id) => {
                    self.delayed.insert(id, event);
                }
                _ => events.push(event),
            }
        }
        // A task can end without an exit code, and then has no `die`.
        if entry.attributes.contains_key("deleted") {
            events.extend(self.ended(&entry.id));
        }
        events
    }

    fn ended(&mut self, id: &str) -> Option<Event> {
        self.running.remove(id);
        self.delayed.remove(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_and_the_end_of_a_removal_are_no_events_of_a_service() {
        for (action, attribute, count) in
            [("update", "run", 0), ("remove", "deleted", 0), ("remove", "mode", 1)]
        {
            let event = json!({
                "Revision": 1, "Time": "2026-01-01T00:00:00Z", "Type": "service", "Action": action,
                "ID": "s", "Name": "web", "Attributes": { attribute: "1" },
            });
            let event: EventEntry = serde_json::from_value(event).expect("is an event");
            assert_eq!(translate(&event, "a").len(), count, "{attribute}");
        }
    }

    #[test]
    fn a_running_container_dies_before_it_is_destroyed() {
        let task = |key: &str| ("task", json!({ "container_on": "a", "service": "s", key: "1" }));
        let removal = || ("service", json!({ "container_on": "a" }));
        let deleted = || ("service", json!({ "deleted": "true" }));
        for (native, expected) in [
            (vec![task("started"), removal(), task("exit_code"), deleted()], "start die destroy"),
            (vec![task("started"), removal(), deleted()], "start destroy"),
            (vec![removal()], "destroy"),
        ] {
            let (mut removals, mut actions) = (Removals::default(), Vec::new());
            for (kind, attributes) in native {
                let event = json!({
                    "Revision": 1, "Time": "2026-01-01T00:00:00Z", "Type": kind, "Action": "remove",
                    "ID": "s", "Name": "web", "Attributes": attributes,
                });
                let event: EventEntry = serde_json::from_value(event).expect("is an event");
                actions.extend(removals.events(&event, "a").into_iter().map(|it| it.action));
            }
            assert_eq!(actions.join(" "), expected);
        }
    }

    #[test]
    fn a_volume_with_data_is_destroyed_once() {
        let removal = |attributes: Value| {
            let event = json!({
                "Revision": 1, "Time": "2026-01-01T00:00:00Z", "Type": "volume", "Action": "remove",
                "ID": "v", "Name": "pages", "Attributes": attributes,
            });
            let event: EventEntry = serde_json::from_value(event).expect("is an event");
            translate(&event, "a")
        };
        let [removed] = &removal(json!({}))[..] else { panic!("expected one event") };
        assert!(removed.matches("event", "destroy") && removed.matches("volume", "pages"));
        assert_eq!(removal(json!({ "deleted": "true" })), []);
    }

    #[test]
    fn a_short_program_starts_and_dies_on_its_own_node_only() {
        let event = json!({
            "Revision": 1, "Time": "2026-01-01T00:00:00Z", "Type": "task", "Action": "update",
            "ID": "t", "Name": "web.run2.1",
            "Attributes": {
                "container_on": "a", "service": "s", "image": "app:1", "started": "true",
                "exit_code": "3",
            },
        });
        let event: EventEntry = serde_json::from_value(event).expect("is an event");
        assert_eq!(translate(&event, "b"), []);
        let [start, die] = &translate(&event, "a")[..] else { panic!("expected two events") };
        assert!(
            start.matches("event", "start")
                && start.matches("container", "web")
                && start.matches("image", "app")
        );
        assert!(
            die.matches("label", "exitCode=3")
                && die.matches("container", "s")
                && !die.matches("service", "s")
        );
    }
}

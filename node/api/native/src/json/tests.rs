//! Tests of reading JSON.

use std::collections::BTreeMap;

use super::*;
use swarm_model::service::{ServiceMode, ServiceSpec};

#[test]
fn misspelt_fields_are_named_at_any_depth() {
    let spec = |priority: &str, env: &str| {
        format!(
            r#"{{"Name": "web", "{priority}": 3, "Mode": {{"Replicated": {{"Replicas": 1}}}}, "TaskTemplate":
            {{"Runtime": {{"Process": {{"Command": ["/bin/web"], "{env}": {{"A": "b"}}}}}}}}}}"#
        )
    };
    let read = |text: String| strict::<ServiceSpec>(text.as_bytes());
    assert_eq!(read(spec("Priority", "Env")).expect("a valid spec").priority.0, 3);
    let one = read(spec("Priorty", "Env")).expect_err("misspelt").to_string();
    assert_eq!(one, "there is no field Priorty");
    let both = read(spec("Priorty", "Envs")).expect_err("misspelt").to_string();
    assert_eq!(both, "there are no fields Priorty, TaskTemplate.Runtime.Envs");
    assert!(read(spec("Priority", "Env") + "x").is_err(), "text after the value is refused");
    assert!(
        read("\u{feff}".to_owned() + &spec("Priority", "Env")).is_ok(),
        "a byte order mark is ignored"
    );
}

#[test]
fn an_array_in_place_of_an_object_is_refused_everywhere() {
    let read = |text: &str| strict::<ServiceSpec>(text.as_bytes()).map_err(|it| it.to_string());
    let spec = |mode: &str, process: &str| {
        format!(
            r#"{{"Name": "web", "Mode": {{"Replicated": {mode}}}, "TaskTemplate":
            {{"Runtime": {{"Process": {process}}}}}}}"#
        )
    };
    let (mode, process) = (r#"{"Replicas": 1}"#, r#"{"Command": ["/bin/web"]}"#);
    assert_eq!(read(&spec(mode, process)).map(|spec| spec.name.to_string()), Ok("web".to_owned()));
    for (text, expected) in [
        (spec("[1]", process), "struct variant ServiceMode::Replicated"),
        (spec(mode, r#"[["/bin/web"]]"#), "struct Program"),
    ] {
        let refused = read(&text).expect_err(&text);
        assert!(refused.contains(expected), "{refused}");
    }
    let nothing = strict::<crate::types::LeaveRequest>(b"[]").expect_err("an array is refused");
    assert!(nothing.to_string().contains("expected struct LeaveRequest"), "{nothing}");
}

#[test]
fn written_specs_are_read_back() {
    use swarm_model::fuzz::sample;
    let modes = [
        ServiceMode::Replicated { replicas: 3 },
        ServiceMode::Global {},
        ServiceMode::GlobalJob {},
    ];
    for spec in modes.map(sample::service).into_iter().chain([sample::job()]) {
        let text = serde_json::to_vec(&spec).expect("serializable");
        assert_eq!(strict::<ServiceSpec>(&text).expect("a valid spec"), spec);
    }
}

#[test]
fn a_wrong_value_is_named_by_its_path() {
    let text = br#"{"Name": "web", "Mode": {"Global": {}}, "TaskTemplate":
        {"Runtime": {"Process": {"Command": ["/bin/web", 7]}}}}"#;
    let wrong =
        strict::<ServiceSpec>(text).expect_err("a number in a command is refused").to_string();
    assert!(
        wrong.starts_with("TaskTemplate.Runtime.Command.1: invalid type: integer `7`"),
        "{wrong}"
    );
    let twice = strict::<ServiceSpec>(br#"{"Name": "a", "Name": "b"}"#)
        .expect_err("a duplicate field is refused");
    assert_eq!(twice.to_string(), "duplicate field `Name`");
}

#[test]
fn answers_are_read_as_serde_json_reads_them() {
    fn check<T: DeserializeOwned + PartialEq + std::fmt::Debug>(texts: &[&str]) {
        for text in texts {
            let expected = serde_json::from_str::<T>(text).ok();
            assert_eq!(from_slice::<T>(text.as_bytes()).ok(), expected, "{text}");
        }
    }
    check::<BTreeMap<u16, Option<i8>>>(&[
        r#"{"80": -1, "81": null}"#,
        r#"{"x": 1}"#,
        r#"{"1": "1"}"#,
    ]);
    check::<(u8, f64)>(&["[1, 2]", "[1, 2.5]", "[1]", "[1, 2, 3]", "[256, 0]", "[1.5, 0]"]);
    check::<ServiceMode>(&[r#"{"Replicated": {"Replicas": 1, "New": []}}"#, "{}", r#""Other""#]);
    check::<Value>(&[r#"{"a": [null, true, 18446744073709551615, -1, 0.5, "\n"]}"#, "{"]);
    check::<()>(&["null", "0"]);
}

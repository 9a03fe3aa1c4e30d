//! Tests which changes to a type keep its encoded values readable, and which bytes each format writes.
//!
//! A declaration is a type that users write, such as `ServiceSpec`. The third format stores its fields by name.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::*;
use crate::cluster::ClusterSpec;
use crate::config::ConfigSpec;
use crate::fuzz::sample;
use crate::node::NodeSpec;
use crate::service::{ServiceMode, ServiceSpec};

fn written<T: Serialize>(format: Format, value: &T) -> Vec<u8> {
    encode(0, format, value).expect("plain data").split_off(1)
}

fn version<T: Serialize>(value: &T) -> Option<Format> {
    Format::of_version(encode(1, Format::First, value).expect("plain data")[0], 1)
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let (value, left) = decode(Format::Third, bytes)?;
    assert_eq!(left, 0);
    Ok(value)
}

/// A declaration as an old version of the program defines it. The module `two` has the newer definition.
mod one {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct ThingSpec {
        pub(super) name: String,
        pub(super) size: u64,
        pub(super) parts: Vec<Part>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct Part {
        pub(super) kind: Kind,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Kind {
        Wheel,
        Axle { length: u32 },
    }
}

mod two {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct ThingSpec {
        pub(super) colour: Option<String>,
        pub(super) parts: Vec<Part>,
        pub(super) name: String,
        pub(super) mode: Mode,
        pub(super) size: u64,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct Part {
        pub(super) weight: u32,
        pub(super) kind: Kind,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Kind {
        Wheel,
        Spring(u8),
        Axle { length: u32 },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Mode {
        Usual,
        Other,
    }
}

fn newer(colour: Option<&str>, kind: two::Kind) -> two::ThingSpec {
    let parts = vec![two::Part { weight: 0, kind }];
    let (name, colour) = ("cart".to_owned(), colour.map(str::to_owned));
    two::ThingSpec { colour, parts, name, mode: two::Mode::Usual, size: 0 }
}

#[test]
fn declaration_is_read_by_each_version_that_knows_its_fields() {
    let parts = vec![one::Part { kind: one::Kind::Axle { length: 3 } }];
    let old = one::ThingSpec { name: "cart".to_owned(), size: 0, parts };
    let new = newer(None, two::Kind::Axle { length: 3 });
    assert_eq!(read(&written(Format::Third, &old)), Ok(newer(None, two::Kind::Axle { length: 3 })));
    assert_eq!(read(&written(Format::Third, &new)), Ok(old));
}

#[test]
fn unknown_fields_and_variants_are_refused_by_name() {
    let refused = |spec| {
        let error =
            read::<one::ThingSpec>(&written(Format::Third, &spec)).expect_err("a newer name");
        error.to_string()
    };
    let rest = "in this version of swarm: upgrade this node";
    let coloured = newer(Some("red"), two::Kind::Wheel);
    assert_eq!(refused(coloured), format!("ThingSpec has no \"colour\" {rest}"));
    let sprung = newer(None, two::Kind::Spring(1));
    assert_eq!(refused(sprung), format!("Kind has no \"Spring\" {rest}"));
}

#[test]
fn a_struct_outside_of_declarations_may_grow_at_its_end() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Short {
        a: u8,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Long {
        a: u8,
        b: Option<u8>,
    }
    let short = written(Format::Third, &Short { a: 7 });
    assert_eq!(short, [1, 7]);
    assert_eq!(read(&short), Ok(Long { a: 7, b: None }));
    let long = written(Format::Third, &Long { a: 7, b: Some(1) });
    assert!(matches!(read::<Short>(&long), Err(Error::Unknown { name: "Short", .. })));
}

#[test]
fn plain_values_have_the_same_bytes_in_all_formats() {
    type All = (
        (bool, char, i8, i16, i32, i64, i128),
        (u8, u16, u32, u64, u128, f32, f64),
        (String, Option<u8>, Vec<u16>, BTreeMap<u8, bool>, BTreeSet<char>, [u8; 2], ()),
    );
    let all: All = (
        (true, 'ü', -1, -2, 3, -300, i128::MIN),
        (255, 251, 1 << 20, 1 << 40, 1 << 70, 1.5, -0.0),
        ("ab".into(), Some(0), vec![1], [(2, false)].into(), ['€', '𝄞'].into(), [4, 5], ()),
    );
    let expect = [
        &[1, 0xc3, 0xbc, 255, 3, 6, 251, 87, 2, 254][..],
        &[255; 16],
        &[255, 251, 251, 0, 252, 0, 0, 16, 0, 253, 0, 0, 0, 0, 0, 1, 0, 0],
        &[254, 0, 0, 0, 0, 0, 0, 0, 0, 64, 0, 0, 0, 0, 0, 0, 0],
        &[0, 0, 0xc0, 0x3f, 0, 0, 0, 0, 0, 0, 0, 0x80],
        &[2, b'a', b'b', 1, 0, 1, 1, 1, 2, 0],
        &[2, 0xe2, 0x82, 0xac, 0xf0, 0x9d, 0x84, 0x9e, 4, 5],
    ];
    for format in Format::ALL {
        assert_eq!(written(format, &all), expect.concat());
        assert_eq!(decode(format, &expect.concat()), Ok((all.clone(), 0)));
    }
}

/// The oldest format that can express the declaration in `json`.
fn needed<T: DeserializeOwned + Serialize + PartialEq + std::fmt::Debug>(json: &str) -> Format {
    let spec: T = serde_json::from_str(json).expect(json);
    assert_eq!(read(&written(Format::Third, &spec)).as_ref(), Ok(&spec));
    version(&spec).expect("a known version")
}

/// A new field whose default is not zero needs a line in `defaults.rs`. Without that line, every value would
/// require the newest format.
#[test]
fn omitted_fields_are_read_with_their_defaults() {
    assert_eq!(needed::<ClusterSpec>("{}"), Format::First);
    assert_eq!(needed::<NodeSpec>(r#"{"Role":"worker"}"#), Format::First);
    assert_eq!(needed::<ConfigSpec>(r#"{"Name":"a","Data":""}"#), Format::First);
    let hook = r#"{"Command":["a"],"TimeoutMs":1}"#;
    let process = format!(r#"{{"Pre":{hook},"Sidecars":[{{"Name":"a","Command":["a"]}}]}}"#);
    let more = r#""HealthCheck":{"Check":{"Tcp":{"Port":1}}},"Ports":[{"TargetPort":1,"PublishedPort":1}]"#;
    let template = format!(r#"{{"Runtime":{{"Process":{process}}},{more}}}"#);
    let mode = r#"{"ReplicatedJob":{"TotalCompletions":1}}"#;
    let more = r#""Schedule":{"Cron":"* * * * *"},"Autoscale":{"Min":1,"Max":2,"CPUPercent":3}"#;
    let service = format!(r#"{{"Name":"a","Mode":{mode},"TaskTemplate":{template},{more}}}"#);
    assert_eq!(needed::<ServiceSpec>(&service), Format::Second);
}

#[test]
fn declaration_contains_names_and_no_default_values() {
    let least = r#"{"Name":"a","Mode":{"Global":{}},"TaskTemplate":{"Runtime":{"Process":{}}}}"#;
    assert_eq!(needed::<ServiceSpec>(least), Format::First);
    let least: ServiceSpec = serde_json::from_str(least).expect("valid");
    let names =
        ["Name", "a", "Mode", "Global", "", "TaskTemplate", "Runtime", "Process", "", "", ""];
    let named =
        |name: &str| [&[u8::try_from(name.len()).expect("short")], name.as_bytes()].concat();
    assert_eq!(written(Format::Third, &least), names.map(named).concat());
}

fn small(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// A service with random fields, many of them with their defaults.
fn drawn(seed: u64) -> ServiceSpec {
    let mut state = seed | 1;
    let mut below = |most: u64| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 11) % most
    };
    let mut number = move || match below(4) {
        0 => 0,
        1 => [1, 3, 5, 10, 50, 250, 251, 1000, 5000, 10_000, 300_000]
            [usize::try_from(below(11)).unwrap_or(0)],
        _ => below(1 << 40) >> below(40),
    };
    let mut spec = match number() % 4 {
        0 => sample::job(),
        1 => sample::service(ServiceMode::Global {}),
        2 => sample::service(ServiceMode::Replicated { replicas: small(number()) }),
        _ => sample::service(ServiceMode::GlobalJob {}),
    };
    spec.priority.0 = u8::try_from(number() % 256).unwrap_or(0);
    (spec.update.parallelism, spec.update.delay_ms) = (small(number()), number());
    (spec.update.monitor_ms, spec.update.start_timeout_ms) = (number(), number());
    (spec.rollback.monitor_ms, spec.job.keep_runs) = (number(), small(number()));
    let template = &mut spec.task_template;
    (template.stop_grace_ms, template.force_update) = (number(), number());
    template.resources.limits.pids = Some(number());
    template.resources.reservations.cpu.0 = number();
    template.restart_policy.delay_ms = Some(number());
    template.placement.max_replicas_per_node = small(number());
    if let Some(probe) = &mut template.health {
        (probe.interval_ms, probe.timeout_ms) = (number(), number());
        (probe.start_period_ms, probe.retries) = (number(), small(number()));
    }
    let process = template.runtime.program_mut();
    process.env = (0..number() % 9).map(|key| (key.to_string(), number().to_string())).collect();
    process.configs[0].mode = small(number());
    for part in 0..12 {
        if number() % 2 == 0 {
            clear(&mut spec, part);
        }
    }
    spec
}

fn clear(spec: &mut ServiceSpec, part: u8) {
    let template = &mut spec.task_template;
    let process = template.runtime.program_mut();
    match part {
        0 => spec.labels.clear(),
        1 => spec.update = Default::default(),
        2 => spec.min_available = None,
        3 => (spec.autoscale, spec.schedule) = (None, None),
        4 => spec.depends_on.clear(),
        5 => (template.health, template.ready) = (None, None),
        6 => template.resources = Default::default(),
        7 => template.restart_policy = Default::default(),
        8 => template.placement = Default::default(),
        9 => *process = Default::default(),
        10 => (process.user, process.pre, process.post) = (None, None, None),
        _ => template.ports.clear(),
    }
}

proptest! {
    #[test]
    fn service_round_trips_in_each_format_that_can_express_it(seed: u64) {
        let spec = drawn(seed);
        for oldest in Format::ALL {
            let bytes = encode(1, oldest, &spec).expect("plain data");
            let format = Format::of_version(bytes[0], 1).expect("a known version");
            prop_assert!(format >= oldest);
            prop_assert_eq!(decode(format, &bytes[1..]), Ok((spec.clone(), 0)));
        }
    }

    #[test]
    fn hostile_bytes_never_panic(bytes: Vec<u8>) {
        for format in Format::ALL {
            drop(decode::<ServiceSpec>(format, &bytes));
            drop(decode::<Vec<Option<ServiceSpec>>>(format, &bytes));
        }
    }
}

#[test]
fn a_claimed_length_is_checked_before_it_is_allocated() {
    let claimed = [&[253][..], &(u64::MAX >> 1).to_le_bytes()].concat();
    for format in Format::ALL {
        assert_eq!(decode::<Vec<u8>>(format, &claimed), Err(Error::TooShort));
        assert_eq!(decode::<String>(format, &claimed), Err(Error::TooShort));
    }
}

#[test]
fn number_of_structs_without_fields_is_limited() {
    let many = |count: u32| {
        let bytes = [&[252][..], &count.to_le_bytes(), &vec![0; count as usize]].concat();
        read::<Vec<ClusterSpec>>(&bytes).map(|all| all.len())
    };
    assert_eq!(many(4096), Ok(4096));
    assert!(many(1 << 20).expect_err("too many").to_string().contains("have no fields"));
}

//! The stored form of commands and snapshots: a version byte, then the model's encoding.
//!
//! Each value is written in the oldest format that can express it, so programs of several versions can share a
//! cluster until a new feature is used. Golden bytes in the tests pin each format.

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_model::command::Command;
use swarm_model::encoding::{self, Format};

/// The version byte of a command in the first format.
const COMMANDS: u8 = 1;
/// The version byte of a snapshot in the first format.
const SNAPSHOTS: u8 = 2;
/// Maximum size of one stored command in bytes.
pub const COMMAND_BYTES_MAX: usize = 2 << 20;
/// Maximum size of one snapshot in bytes.
pub const SNAPSHOT_BYTES_MAX: usize = 1 << 30;

/// Why bytes could not be read or written. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The format is unknown: a newer program wrote the bytes, or they are garbage.
    #[error("format version {found} is not known here (this program reads up to {known})")]
    UnknownFormat {
        /// The version byte.
        found: u8,
        /// The newest known version.
        known: u8,
    },
    /// The input is empty.
    #[error("no bytes")]
    Empty,
    /// The input exceeds the size limit.
    #[error("{bytes} bytes are more than the {limit} allowed")]
    TooLarge {
        /// Its length.
        bytes: usize,
        /// The size limit.
        limit: usize,
    },
    /// Bytes are left after the value.
    #[error("{0} bytes follow the value")]
    Trailing(usize),
    /// The bytes cannot be decoded.
    #[error("malformed bytes")]
    Malformed(#[source] encoding::Error),
    /// The value cannot be stored.
    #[error("value cannot be stored")]
    Unwritable(#[source] encoding::Error),
}

fn encode<T: Serialize>(
    first: u8,
    oldest: Format,
    limit: usize,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    let bytes = encoding::encode(first, oldest, value).map_err(CodecError::Unwritable)?;
    if bytes.len() > limit {
        return Err(CodecError::TooLarge { bytes: bytes.len(), limit });
    }
    Ok(bytes)
}

fn decode<T: DeserializeOwned>(first: u8, limit: usize, bytes: &[u8]) -> Result<T, CodecError> {
    if bytes.len() > limit {
        return Err(CodecError::TooLarge { bytes: bytes.len(), limit });
    }
    let (found, body) = bytes.split_first().ok_or(CodecError::Empty)?;
    let Some(format) = Format::of_version(*found, first) else {
        let known = Format::NEWEST.version(first);
        return Err(CodecError::UnknownFormat { found: *found, known });
    };
    match encoding::decode(format, body).map_err(CodecError::Malformed)? {
        (value, 0) => Ok(value),
        (_, left) => Err(CodecError::Trailing(left)),
    }
}

/// The stored form of a command.
///
/// # Errors
/// When the encoded command is larger than [`COMMAND_BYTES_MAX`].
pub fn encode_command(command: &Command) -> Result<Vec<u8>, CodecError> {
    encode_command_from(Format::First, command)
}

/// Like [`encode_command`], in a format that is not older than `oldest`.
///
/// # Errors
/// The same as for [`encode_command`].
pub fn encode_command_from(oldest: Format, command: &Command) -> Result<Vec<u8>, CodecError> {
    encode(COMMANDS, oldest, COMMAND_BYTES_MAX, command)
}

/// The format of a stored command.
pub fn format_of_command(bytes: &[u8]) -> Option<Format> {
    Format::of_version(*bytes.first()?, COMMANDS)
}

/// Reads a stored command.
///
/// # Errors
/// When the bytes are not exactly one command of a known format.
pub fn decode_command(bytes: &[u8]) -> Result<Command, CodecError> {
    decode(COMMANDS, COMMAND_BYTES_MAX, bytes)
}

/// The stored form of a snapshot, in a format that is not older than `oldest`. The encoder tries `oldest` first,
/// and starts again in a newer format if the value needs one. Pass the best known `oldest`, because each failed
/// attempt can cost as much as writing the whole snapshot.
pub(crate) fn encode_snapshot<T: Serialize>(
    oldest: Format,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    encode(SNAPSHOTS, oldest, SNAPSHOT_BYTES_MAX, value)
}

pub(crate) fn decode_snapshot<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    decode(SNAPSHOTS, SNAPSHOT_BYTES_MAX, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::actor::Actor;
    use swarm_model::authority::NewAuthority;
    use swarm_model::autoscale::Autoscale;
    use swarm_model::cluster::LimitedToken;
    use swarm_model::command::Op;
    use swarm_model::companion::CompanionSpec;
    use swarm_model::edit::Edit;
    use swarm_model::fuzz::sample;
    use swarm_model::id::{NodeId, ObjectId, RequestId, SealingKeyId, ServiceId, TokenId};
    use swarm_model::kind::Kind;
    use swarm_model::meta::Version;
    use swarm_model::node::Role;
    use swarm_model::plan::Change;
    use swarm_model::public_key::PublicKey;
    use swarm_model::runtime::Program;
    use swarm_model::service::{ServiceMode, ServiceSpec};
    use swarm_model::units::Timestamp;

    fn small() -> Command {
        Command {
            request: Some(RequestId::from_raw(7)),
            at: Timestamp::from_millis(1000),
            actor: Actor { node: NodeId::from_raw(3), uid: Some(0), user: None },
            op: Op::RemoveService { id: ServiceId::from_raw(9) },
            if_revision: None,
            admission: None,
        }
    }

    #[test]
    fn golden_bytes_of_a_command() {
        // format 1 | Some 7 | 1000 | node 3, Some uid 0 | variant 11, id 9
        let golden = [1, 1, 7, 251, 232, 3, 3, 1, 0, 11, 9];
        assert_eq!(encode_command(&small()).expect("small"), golden);
        assert_eq!(decode_command(&golden).expect("valid"), small());
    }

    fn bytes(hex: &str) -> Vec<u8> {
        let byte = |pair| u8::from_str_radix(str::from_utf8(pair).expect("text"), 16);
        hex.as_bytes().chunks(2).map(|pair| byte(pair).expect("hex")).collect()
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Removes from the samples everything that format 1 does not know, such as preemptions.
    fn without_newer_fields(mut op: Op) -> Op {
        match &mut op {
            Op::InitCluster { node, .. } | Op::AddNode(node) => {
                node.description.resources.generic.clear();
            }
            Op::DescribeNode { description, .. } => description.resources.generic.clear(),
            Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } => {
                spec.priority = Default::default();
                spec.update = Default::default();
                spec.rollback = Default::default();
                spec.min_available = None;
                spec.task_template.resources.reservations.generic.clear();
                let process = spec.task_template.runtime.program_mut();
                process.namespaces.clear();
                (process.pre, process.post) = (None, None);
                process.sidecars.clear();
                spec.depends_on.clear();
                spec.autoscale = None;
                spec.task_template.health = None;
                spec.task_template.ready = None;
                spec.task_template.drain_delay_ms = 0;
                spec.task_template.ports.clear();
            }
            Op::ReportStatus { reports, .. } => {
                reports.iter_mut().for_each(|report| report.status.health = None);
            }
            Op::ApplyPlan { changes, .. } => {
                changes.retain(|change| {
                    let new = matches!(change, Change::Yield { .. } | Change::Update { .. });
                    let newer = matches!(change, Change::Preempt { .. } | Change::EndRun { .. });
                    !new && !newer && !matches!(change, Change::Scale { .. })
                });
                for change in changes {
                    if let Change::CreateTask(new) = change {
                        new.voluntary = false;
                        new.restart.failed_update = None;
                        new.restart.displaced = false;
                    }
                }
            }
            _unchanged => {}
        }
        if let Op::UpdateService { steered, .. } = &mut op {
            *steered = false;
        }
        op
    }

    /// The sample operations that format 1 knows. Newer operations come after them in the list of samples.
    fn ops_of_format_1() -> Vec<Op> {
        let first = |op: &Op| matches!(op, Op::RollbackService { .. });
        sample::ops().into_iter().take_while(|op| !first(op)).collect()
    }

    #[test]
    fn commands_of_the_previous_format_are_read() {
        let golden: Vec<_> = include_str!("../golden/commands-1.hex").lines().collect();
        let ops = ops_of_format_1();
        assert_eq!(golden.len(), ops.len());
        for (line, op) in golden.into_iter().zip(ops) {
            let read = decode_command(&bytes(line)).expect(line);
            assert_eq!(read, sample::command(without_newer_fields(op)));
        }
    }

    #[test]
    fn commands_without_newer_features_are_written_in_format_1() {
        let golden = include_str!("../golden/commands-1.hex").lines();
        for (line, op) in golden.zip(ops_of_format_1()) {
            let command = sample::command(without_newer_fields(op));
            assert_eq!(hex(&encode_command(&command).expect("small")), line);
        }
    }

    /// Applies `change` to a service that format 1 can express. Returns the format of the command that creates the
    /// changed service.
    fn create(change: &dyn Fn(&mut ServiceSpec)) -> u8 {
        let mut found = sample::ops().into_iter().find_map(|op| match without_newer_fields(op) {
            Op::CreateService { spec, .. } => Some(spec),
            _other => None,
        });
        let mut spec = found.take().expect("a sample creates a service");
        change(&mut spec);
        let id = ServiceId::from_raw(9);
        let command = sample::command(Op::CreateService { id, spec });
        let bytes = encode_command(&command).expect("small");
        assert_eq!(decode_command(&bytes).ok(), Some(command));
        bytes[0]
    }

    #[test]
    fn each_feature_that_format_1_lacks_makes_a_command_use_format_2() {
        assert_eq!(create(&|_spec| {}), 1);
        assert_eq!(create(&|spec| spec.priority.0 = 51), 2);
        assert_eq!(create(&|spec| spec.update.parallelism = 2), 2);
        assert_eq!(create(&|spec| spec.update.start_timeout_ms += 1), 2);
        assert_eq!(create(&|spec| spec.rollback.max_failure_permille = 1), 2);
        let pause = Some(swarm_model::update::FailureAction::Pause);
        assert_eq!(create(&|spec| spec.rollback.failure_action = pause), 2);
        assert_eq!(create(&|spec| spec.priority.0 = 0), 2);
        let share = Some(swarm_model::share::Share::Count(0));
        assert_eq!(create(&|spec| spec.min_available = share), 2);
        assert_eq!(create(&|spec| spec.task_template.drain_delay_ms = 1), 2);
        assert_eq!(create(&|spec| spec.task_template.ports = sample::template().ports), 2);
        let probe = swarm_model::probe::Probe::new(swarm_model::probe::Check::Tcp { port: 80 });
        assert_eq!(create(&|spec| spec.task_template.health = Some(probe.clone())), 2);
        assert_eq!(create(&|spec| spec.task_template.ready = Some(probe.clone())), 2);
        let rule = |text: &'static str| {
            move |spec: &mut ServiceSpec| {
                spec.task_template.placement.constraints = vec![text.parse().expect(text)];
            }
        };
        assert_eq!(create(&rule("node.id!=a")), 1);
        assert_eq!(create(&rule("node.id in a,b")), 2);
        assert_eq!(create(&rule("node.labels.n>3")), 2);
        let prefer = |text: &'static str| {
            move |spec: &mut ServiceSpec| {
                spec.task_template.placement.preferences = vec![text.parse().expect(text)];
            }
        };
        assert_eq!(create(&prefer("spread=node.hostname")), 1);
        assert_eq!(create(&prefer("binpack")), 2);
        assert_eq!(create(&prefer("anti-affinity=service:db")), 2);
        assert_eq!(
            create(&|spec| {
                let kinds = &mut spec.task_template.resources.reservations.generic;
                kinds.insert("licence".into(), 1);
            }),
            2
        );
        let isolated = |spec: &mut ServiceSpec| {
            let process = spec.task_template.runtime.program_mut();
            process.namespaces.insert(swarm_model::runtime::Namespace::Net);
        };
        assert_eq!(create(&isolated), 2);
    }

    #[test]
    fn hooks_sidecars_and_dependencies_use_format_2() {
        assert_eq!(create(&|spec| spec.depends_on = "db".parse().into_iter().collect()), 2);
        let scale = Autoscale { min: 1, max: 9, cpu_percent: 70, window_ms: 0, rules: None };
        assert_eq!(create(&|spec| spec.autoscale = Some(scale)), 2);
        let around = |change: &dyn Fn(&mut Program)| {
            create(&move |spec| {
                let process = spec.task_template.runtime.program_mut();
                change(process);
            })
        };
        let words = || vec!["x".to_owned()];
        assert_eq!(around(&|process| process.pre = Some(CompanionSpec::pre(words(), 1).into())), 2);
        assert_eq!(
            around(&|process| process.post = Some(CompanionSpec::post(words(), 1).into())),
            2
        );
        assert_eq!(
            around(&|process| {
                let (name, command) = ("a".parse().expect("a valid name"), vec!["x".to_owned()]);
                process.sidecars = vec![CompanionSpec::sidecar(name, command)];
            }),
            2
        );
    }

    #[test]
    fn placement_rules_keep_their_golden_bytes() {
        let found = sample::ops().into_iter().find_map(|op| match op {
            Op::CreateService { spec, .. } => Some(spec),
            _other => None,
        });
        let mut spec = found.expect("a sample creates a service");
        let placement = &mut spec.task_template.placement;
        let rules = ["node.id in a,b", "node.labels.n>=3", "node.ip==10.0.0.0/8"];
        placement.constraints = rules.map(|rule| rule.parse().expect(rule)).into();
        let wishes = ["binpack", "affinity=service:db:20", "anti-affinity=node.labels.zone==a"];
        placement.preferences = wishes.map(|wish| wish.parse().expect(wish)).into();
        let command = sample::command(Op::CreateService { id: ServiceId::from_raw(9), spec });
        let golden = include_str!("../golden/placement-2.hex").trim();
        assert_eq!(hex(&encode_command(&command).expect("small")), golden);
        assert_eq!(decode_command(&bytes(golden)).ok(), Some(command));
    }

    #[test]
    fn container_options_keep_their_golden_bytes() {
        let spec = include_str!("../golden/container-3.json");
        let spec: Box<ServiceSpec> = serde_json::from_str(spec).expect("a valid spec");
        let command = sample::command(Op::CreateService { id: ServiceId::from_raw(9), spec });
        let golden = include_str!("../golden/container-3.hex").trim();
        assert_eq!(hex(&encode_command(&command).expect("small")), golden);
        assert_eq!(decode_command(&bytes(golden)).ok(), Some(command));
    }

    /// The operations that version 0.3.0 added, with each of its new fields.
    fn operations_of_format_4() -> Vec<Op> {
        let edits = include_str!("../golden/objects-4.json");
        let edits: Vec<Edit> = serde_json::from_str(edits).expect("valid edits");
        let (id, version) = (ObjectId::from_raw(4), Some(Version(7)));
        let spec = |edit| match edit {
            Some(Edit::CreateObject { spec, .. }) => spec,
            other => unreachable!("the first edit must create an object: {other:?}"),
        };
        let (created, updated) = (spec(edits.first().cloned()), spec(edits.first().cloned()));
        let node = NodeId::from_raw(3);
        vec![
            Op::CreateObject { id, spec: created, key: None },
            Op::UpdateObject { id, version, spec: updated, key: None },
            Op::RemoveObject { kind: Kind::Volume, id },
            Op::SetSealingKey { id: SealingKeyId::from_raw(8), holders: vec![node] },
            Op::ReportVolume { node, volume: id, has_data: true },
            Op::EditAll { edits },
        ]
    }

    #[test]
    fn objects_and_their_services_keep_their_golden_bytes() {
        let written: Vec<_> = operations_of_format_4().into_iter().map(sample::command).collect();
        let hexes = written.iter().map(|command| hex(&encode_command(command).expect("small")));
        let text: String = hexes.map(|line| line + "\n").collect();
        assert_eq!(text, include_str!("../golden/objects-4.hex"));
        for (line, command) in text.lines().zip(written) {
            assert!(line.starts_with("04"), "{line}");
            assert_eq!(decode_command(&bytes(line)).ok(), Some(command));
        }
    }

    #[test]
    fn keys_and_authorities_keep_their_golden_bytes() {
        let (id, token) = (NodeId::from_raw(5), TokenId::from_raw(9));
        let new = NewAuthority {
            former: vec![1],
            certificate: vec![2],
            bridge: vec![3],
            holders: vec![id],
            tokens: vec![(
                token,
                LimitedToken {
                    secret_sha256: [8; 32],
                    role: Role::Manager,
                    expires_at: None,
                    uses_left: None,
                },
            )],
        };
        let ops = [
            Op::PinKey { id, key: PublicKey::from_bytes([7; 32]) },
            Op::ReplaceCa(new.into()),
            Op::ReportCertificate { id, ca: 1 },
            Op::RetireCa { ca: 1 },
        ];
        let written = ops.map(sample::command);
        let hexes = written.iter().map(|command| hex(&encode_command(command).expect("small")));
        let text: String = hexes.map(|line| line + "\n").collect();
        assert_eq!(text, include_str!("../golden/authority-5.hex"));
        for (line, command) in text.lines().zip(written) {
            assert_eq!(decode_command(&bytes(line)).ok(), Some(command));
        }
    }

    #[test]
    fn guarded_command_uses_format_2() {
        let guarded = Command { if_revision: Some(swarm_model::meta::Revision(300)), ..small() };
        let golden = [2, 1, 7, 251, 232, 3, 3, 1, 0, 11, 9, 1, 251, 44, 1];
        assert_eq!(encode_command(&guarded).expect("small"), golden);
        assert_eq!(decode_command(&golden).expect("valid"), guarded);
    }

    #[test]
    fn every_command_keeps_its_golden_bytes() {
        let written: Vec<_> = sample::ops().into_iter().map(sample::command).collect();
        let hexes = written.iter().map(|command| hex(&encode_command(command).expect("small")));
        let text: String = hexes.map(|line| line + "\n").collect();
        assert_eq!(text, include_str!("../golden/commands-2.hex"));
        for command in written {
            assert_eq!(
                decode_command(&encode_command(&command).expect("small")).ok(),
                Some(command)
            );
        }
    }

    /// Checks that each of the `edits` is written in `format`, and that the bytes equal the matching line of
    /// `golden`.
    fn check_golden_edits(edits: &str, format: Format, golden: &str) {
        let mut text = String::new();
        for edit in serde_json::from_str::<Vec<Edit>>(edits).expect("valid edits") {
            let command = sample::command(Op::EditAll { edits: vec![edit] });
            let written = encode_command(&command).expect("small");
            assert_eq!(format_of_command(&written), Some(format), "{command:?}");
            assert_eq!(decode_command(&written).ok(), Some(command));
            text += &(hex(&written) + "\n");
        }
        assert_eq!(text, golden);
    }

    #[test]
    fn networks_and_their_services_keep_their_golden_bytes() {
        let edits = include_str!("../golden/networks-6.json");
        check_golden_edits(edits, Format::Sixth, include_str!("../golden/networks-6.hex"));
    }

    #[test]
    fn chosen_addresses_and_holds_keep_their_golden_bytes() {
        let edits = include_str!("../golden/settings-7.json");
        check_golden_edits(edits, Format::Seventh, include_str!("../golden/settings-7.hex"));
    }

    #[test]
    fn forgetting_the_data_of_a_volume_keeps_its_golden_bytes() {
        let (node, volume) = (NodeId::from_raw(3), ObjectId::from_raw(4));
        let command = sample::command(Op::ForgetVolumeData { node, volume, slot: Some(2) });
        let bytes = encode_command(&command).expect("small");
        assert_eq!(format_of_command(&bytes), Some(Format::Seventh));
        assert_eq!(hex(&bytes), include_str!("../golden/volumes-7.hex").trim_end());
        assert_eq!(decode_command(&bytes).ok(), Some(command));
    }

    #[test]
    fn every_command_reads_back_from_the_newest_format() {
        for op in sample::ops() {
            let command = sample::command(op);
            let bytes = encode_command_from(Format::NEWEST, &command).expect("small");
            assert_eq!(bytes[0], Format::NEWEST.version(COMMANDS));
            assert_eq!(decode_command(&bytes).ok(), Some(command));
        }
    }

    #[test]
    fn size_of_a_service_by_field_name_is_as_documented() {
        let bytes = |spec: &ServiceSpec| {
            let id = ServiceId::from_raw(u128::MAX);
            let op = Op::CreateService { id, spec: spec.clone().into() };
            let command = sample::command(op);
            let length = |format| encode_command_from(format, &command).expect("small").len();
            Format::ALL.map(length)
        };
        let plain = r#"{"Name":"web","Mode":{"Replicated":{"Replicas":3}},
            "TaskTemplate":{"Runtime":{"Process":{"Command":["/usr/bin/sleep","infinity"]}}}}"#;
        let plain: ServiceSpec = serde_json::from_str(plain).expect("valid");
        let big = sample::service(ServiceMode::Replicated { replicas: 3 });
        assert_eq!(
            (bytes(&plain), bytes(&big)),
            (
                [97, 144, 138, 138, 138, 138, 138, 138, 138, 139, 139, 139, 139, 139],
                [411, 411, 1327, 1327, 1327, 1327, 1327, 1327, 1327, 1328, 1328, 1328, 1328, 1328]
            )
        );
    }

    #[test]
    fn damaged_bytes_are_refused_by_name() {
        let good = encode_command(&small()).expect("small");
        assert!(matches!(decode_command(&[]), Err(CodecError::Empty)));
        assert!(matches!(
            decode_command(&[15, 1]),
            Err(CodecError::UnknownFormat { found: 15, known: 14 })
        ));
        assert!(matches!(decode_command(&good[..5]), Err(CodecError::Malformed(_))));
        let long = [good, vec![0]].concat();
        assert!(matches!(decode_command(&long), Err(CodecError::Trailing(1))));
    }
}

//! Lists the catalogue's faults that are not injected into real clusters. Each entry names the tests that cover
//! the fault instead. A test below checks that the named tests exist.

use std::fmt;

use super::{Run, Scenario};

/// The place where a fault is tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// A test, given by the path of its file in the repository and its name.
    Test(&'static str, &'static str),
    /// A scenario of the simulation (`fuzz --scenario NAME`).
    Simulated(&'static str),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Test(file, name) => write!(f, "{name} in {file}"),
            Self::Simulated(name) => write!(f, "fuzz --scenario {name}"),
        }
    }
}

/// The places as text.
pub(super) fn told(places: &[Place]) -> String {
    let places: Vec<_> = places.iter().map(Place::to_string).collect();
    places.join("; ")
}

const DAMAGE: &str = "state/tests/disk/damage.rs";
const POWER: &str = "state/tests/disk/power.rs";
const BAD_DATA_DIR: &str = "chaos-tests/tests/real/bad_data_dir.rs";
const ABSENCES: &str = "chaos-tests/tests/real/absences.rs";
const LOST_REPLICA: &str = "chaos-tests/tests/real/lost_replica.rs";
const ADMISSION: &str = "net/src/quic/tests/admission.rs";
const HOSTILE: &str = "net/src/quic/tests/hostile.rs";
const TRICKLE: &str = "net/src/quic/tests/trickle.rs";
const SESSION: &str = "node/src/dispatch/session.rs";
const DOUBLES: &str = "chaos-tests/tests/real/duplicate_nodes.rs";
const HISTORIES: &str = "chaos-tests/tests/real/histories.rs";
const VOLUMES: &str = "chaos-tests/tests/real/volumes.rs";
const DRAINED_UPDATES: &str = "chaos-tests/tests/real/drained_updates.rs";
const LATE_STARTS: &str = "chaos-tests/tests/real/late_starts.rs";

const DAMAGED_FILE: Place = Place::Test(DAMAGE, "damaged_file_is_named_or_has_no_effect");
const CUT_ANYWHERE: Place =
    Place::Test(POWER, "power_cut_at_any_change_loses_no_acknowledged_data");

/// An entry that other tests cover. `injects` describes the fault, and `figure` describes the expected result.
const fn tested(
    number: u8,
    name: &'static str,
    injects: &'static str,
    figure: &'static str,
    places: &'static [Place],
) -> Scenario {
    Scenario { number, name, injects, figure, needs: &[], run: Run::Elsewhere(places) }
}

pub(super) const ALL: [Scenario; 31] = [
    tested(
        10,
        "reorder",
        "reordered and replayed packets",
        "each packet is handled once",
        &[Place::Simulated("replayed-datagrams")],
    ),
    tested(
        15,
        "lanes",
        "either gossip or Raft traffic is cut",
        "tasks stay while the other kind of traffic gets through",
        &[Place::Simulated("gossip-lane-cut"), Place::Simulated("raft-lane-cut")],
    ),
    tested(
        23,
        "out-of-memory",
        "a node is killed while it writes a snapshot, as when memory runs out",
        "starts again with its earlier data",
        &[Place::Simulated("killed-while-taking-a-snapshot")],
    ),
    tested(
        35,
        "torn-tail",
        "a torn tail of the log",
        "all acknowledged data is there",
        &[CUT_ANYWHERE, DAMAGED_FILE],
    ),
    tested(
        36,
        "flips-in-log",
        "bit flips in the log",
        "no undetected flip",
        &[
            DAMAGED_FILE,
            Place::Test(BAD_DATA_DIR, "a_flipped_byte_in_the_log_is_found_and_its_file_named"),
        ],
    ),
    tested(
        38,
        "old-copy",
        "an old copy of the data directory",
        "does not vote until it has recovered its records",
        &[
            Place::Test(LOST_REPLICA, "a_node_detects_that_its_data_directory_is_an_old_copy"),
            Place::Simulated("old-copy"),
        ],
    ),
    tested(
        39,
        "wiped-disk",
        "a wiped disk",
        "not accepted as the same node",
        &[
            Place::Test(LOST_REPLICA, "a_daemon_with_a_wiped_disk_exits_and_suggests_a_join"),
            Place::Test(
                LOST_REPLICA,
                "a_node_with_an_emptied_store_is_not_a_new_node_and_recovers",
            ),
        ],
    ),
    tested(
        40,
        "crash-points",
        "killed at every write, sync, rename",
        "no acknowledged write lost",
        &[CUT_ANYWHERE],
    ),
    tested(
        46,
        "started-twice",
        "a copied data directory started twice",
        "the earlier process stops; a directory in use is refused",
        &[
            Place::Test(DOUBLES, "the_earlier_of_two_processes_of_one_node_stops"),
            Place::Test(
                DOUBLES,
                "a_leader_hands_over_if_a_later_process_of_its_node_needs_a_replica",
            ),
            Place::Test(ADMISSION, "a_copy_of_the_node_itself_is_not_let_in"),
            Place::Test(
                "state/src/store/tests.rs",
                "directory_in_use_is_refused_until_the_last_table_is_dropped",
            ),
        ],
    ),
    tested(
        47,
        "foreign-identity",
        "the identity of another cluster",
        "refused",
        &[
            Place::Test(BAD_DATA_DIR, "tables_or_identity_of_another_cluster_are_refused"),
            Place::Test(ADMISSION, "a_node_of_another_cluster_is_not_let_in"),
        ],
    ),
    tested(
        49,
        "snapshot-members",
        "snapshots, membership changes and partitions",
        "the usual checks",
        &[Place::Simulated("members-change-under-partitions")],
    ),
    tested(
        50,
        "force-new-cluster",
        "two of three managers are lost, and return after the cluster was recovered without them",
        "the old nodes are fenced",
        &[
            Place::Simulated("majority-lost-and-recovered"),
            Place::Test(
                "chaos-tests/tests/real/recovery.rs",
                "a_survivor_continues_alone_without_restarting_tasks_and_fences_the_lost_managers",
            ),
        ],
    ),
    tested(
        51,
        "restored",
        "backup restored while old nodes return",
        "the old nodes are fenced",
        &[Place::Test(
            "chaos-tests/tests/real/recovery.rs",
            "a_restored_backup_replaces_the_cluster_and_fences_its_managers",
        )],
    ),
    tested(
        55,
        "monotonic-offsets",
        "offsets of the monotonic clock: different in every simulated run",
        "the usual checks",
        &[Place::Simulated("wall-clocks-apart")],
    ),
    tested(
        56,
        "short-certificates",
        "certificates that expire after a short time",
        "renewed before they expire, refused afterwards",
        &[
            Place::Test(ADMISSION, "a_renewed_certificate_is_shown_before_the_old_one_expires"),
            Place::Test(ADMISSION, "an_expired_certificate_is_refused_until_it_is_renewed"),
        ],
    ),
    tested(
        57,
        "off-for-a-season",
        "all nodes are off until their certificates have expired",
        "each node returns automatically, unless it was removed",
        &[Place::Test(ABSENCES, "nodes_that_were_off_for_100_days_come_back_except_a_removed_one")],
    ),
    tested(
        58,
        "ca-rotated",
        "the CA is replaced while a minority with the leader is cut off",
        "the minority cannot replace the CA, and gets new certificates when the partition ends",
        &[
            Place::Simulated("ca-replaced-during-a-partition"),
            Place::Test(
                "chaos-tests/tests/real/authority.rs",
                "the_ca_is_replaced_under_a_running_service_and_its_old_key_is_refused",
            ),
        ],
    ),
    tested(
        60,
        "slow-loris",
        "streams that announce many bytes and send one a second",
        "each ends at its deadline, and no small call waits",
        &[
            Place::Test(
                TRICKLE,
                "requests_that_trickle_are_refused_at_their_deadline_and_nobody_waits",
            ),
            Place::Test(
                TRICKLE,
                "messages_that_trickle_end_their_streams_at_their_deadline_and_nobody_waits",
            ),
            Place::Test(
                HOSTILE,
                "large_requests_of_a_member_fill_its_budget_and_delay_no_small_call",
            ),
        ],
    ),
    tested(
        61,
        "hostile-frames",
        "hostile frames (10 M cases: `decoders --cases 10000000`)",
        "0 panics",
        &[
            Place::Test(
                "chaos-tests/tests/decoders/main.rs",
                "no_changed_sample_causes_a_panic_or_takes_too_much_memory",
            ),
            Place::Test(
                "chaos-tests/tests/real/hostile_peer.rs",
                "invalid_data_from_a_member_is_refused_and_the_cluster_continues",
            ),
        ],
    ),
    tested(
        62,
        "status-flood",
        "a flood of statuses",
        "the sender is slowed to the rate limit; other nodes are not affected",
        &[
            Place::Test(
                SESSION,
                "a_flood_of_reports_waits_in_its_stream_and_does_not_delay_other_agents",
            ),
            Place::Test(
                "node/src/dispatch/rate_limit.rs",
                "a_burst_passes_and_a_flood_is_slowed_to_the_rate",
            ),
        ],
    ),
    tested(
        67,
        "volumes-cut",
        "daemons killed and machines lost while volumes are written, filled and imported",
        "the volumes keep all their data; no partial import is left",
        &[
            Place::Test(
                VOLUMES,
                "data_survive_updates_crashes_and_reboots_until_their_volume_is_removed",
            ),
            Place::Test(VOLUMES, "a_killed_daemon_leaves_no_part_of_an_import"),
            Place::Test(
                "node/runtime/src/container/copy_up.rs",
                "a_volume_without_enough_space_is_filled_by_the_next_start",
            ),
        ],
    ),
    tested(
        68,
        "foreign-disk",
        "a machine gets the disk of a clone of the cluster that ran separately",
        "all replicas become equal; the node names the records that it loses",
        &[
            Place::Test(HISTORIES, "a_disk_from_a_copied_cluster_gets_the_records_of_the_majority"),
            Place::Simulated("disk-of-a-clone"),
        ],
    ),
    tested(
        69,
        "majority-went-back",
        "a majority lacks acknowledged records, because one disk is an old copy",
        "all replicas become equal; the lost records are named",
        &[
            Place::Test(HISTORIES, "acknowledged_records_that_a_majority_lacks_are_named"),
            Place::Simulated("majority-went-back"),
        ],
    ),
    tested(
        70,
        "removed-founder",
        "a removed manager is started with `init --force-new-cluster`; then a new manager joins",
        "the cluster continues with its services",
        &[
            Place::Test(
                "chaos-tests/tests/real/removed_managers.rs",
                "removed_manager_does_not_take_over_managers_that_missed_its_removal",
            ),
            Place::Simulated("removed-founder"),
        ],
    ),
    tested(
        71,
        "boot-without-space",
        "a machine boots with a full disk",
        "its tasks run; changes are refused until there is space",
        &[Place::Test(
            "chaos-tests/tests/real/bad_disk.rs",
            "machine_that_boots_with_a_full_disk_runs_its_tasks_and_refuses_changes",
        )],
    ),
    tested(
        72,
        "clocks-behind",
        "all nodes start with clocks so far behind that their certificates are not valid yet",
        "all are ready",
        &[
            Place::Test(ABSENCES, "nodes_with_clocks_behind_the_newest_certificate_keep_running"),
            Place::Test(
                ABSENCES,
                "a_worker_that_boots_alone_starts_its_tasks_with_an_expired_certificate_or_in_1970",
            ),
            Place::Simulated("wall-clocks-behind"),
        ],
    ),
    tested(
        73,
        "all-addresses-change",
        "all nodes get other addresses at the same time",
        "all are ready at their new addresses, with the same tasks",
        &[
            Place::Test(
                "chaos-tests/tests/real/addresses.rs",
                "nodes_that_all_move_find_each_other_even_after_a_recovery",
            ),
            Place::Test(
                "chaos-tests/tests/real/addresses.rs",
                "nodes_with_expired_certificates_find_managers_that_have_moved",
            ),
            Place::Simulated("addresses-change"),
        ],
    ),
    tested(
        74,
        "machine-shutdown",
        "the machine shuts down while tasks run",
        "tasks get their stop signal and their grace period, and run again after the boot",
        &[Place::Test(
            "chaos-tests/tests/real/reboots.rs",
            "tasks_survive_a_restart_of_the_daemon_and_stop_gracefully_at_a_reboot",
        )],
    ),
    tested(
        75,
        "drain-while-paused",
        "a node is drained while a failed update is paused",
        "its tasks are replaced with the working version",
        &[
            Place::Simulated("drained-while-an-update-is-paused"),
            Place::Test(
                DRAINED_UPDATES,
                "a_drain_during_a_paused_update_starts_the_version_that_works",
            ),
        ],
    ),
    tested(
        83,
        "update-while-drained",
        "a service is updated while all its suitable nodes are drained",
        "the update is rolled back at once, and the command fails",
        &[
            Place::Simulated("updated-while-drained"),
            Place::Test(
                DRAINED_UPDATES,
                "an_update_is_rolled_back_at_once_if_its_only_node_is_drained",
            ),
        ],
    ),
    tested(
        84,
        "late-address-or-mount",
        "the daemon starts before the machine has its address or its data directory",
        "the node starts as soon as they exist",
        &[
            Place::Test(LATE_STARTS, "a_daemon_waits_for_its_address"),
            Place::Test(LATE_STARTS, "a_daemon_waits_for_its_data_directory"),
        ],
    ),
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::sim::scenarios;

    #[test]
    fn every_listed_test_exists() {
        let own = Path::new(env!("CARGO_MANIFEST_DIR"));
        let root = own.parent().expect("the crate is in the workspace");
        for entry in ALL {
            let Run::Elsewhere(places) = entry.run else { continue };
            assert!(!places.is_empty(), "{} is tested nowhere", entry.name);
            for place in places {
                let found = match place {
                    Place::Test(file, name) => std::fs::read_to_string(root.join(file))
                        .is_ok_and(|text| text.contains(&format!("fn {name}("))),
                    Place::Simulated(name) => scenarios::ALL.iter().any(|it| it.name == *name),
                };
                assert!(found, "{} {}: there is no {place}", entry.number, entry.name);
            }
        }
    }
}

//! Every method that nodes call on each other, with its rule: which connection carries the call, whether the call
//! is a stream, and who may call.
//!
//! A method that is not listed here does not exist. A call may reach the handler twice (it is sent again if the
//! peer has restarted), so each method must be idempotent.

/// A class of traffic. Each lane has its own connection, so that Raft never waits for other traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Calls of nodes without a valid certificate.
    Join,
    /// Commands, reads, sessions, logs.
    Rpc,
    /// Consensus.
    Raft,
    /// Liveness and status: datagrams, and the direct exchange of statuses between two nodes (push/pull).
    Gossip,
    /// Images, volumes and programs, which must not delay other traffic.
    Bulk,
    /// TCP connections of tasks, which may stall indefinitely.
    Proxy,
    /// Datagrams with the packets of containers, between nodes whose data planes cannot reach each other.
    Overlay,
    /// Datagrams with the QUIC packets of two members that cannot dial each other.
    Relay,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 8] = [
        Self::Join,
        Self::Rpc,
        Self::Raft,
        Self::Gossip,
        Self::Bulk,
        Self::Proxy,
        Self::Overlay,
        Self::Relay,
    ];

    /// The protocol name in the TLS handshake (ALPN).
    pub const fn protocol(self) -> &'static [u8] {
        match self {
            Self::Join => b"swarm/join/1",
            Self::Rpc => b"swarm/rpc/1",
            Self::Raft => b"swarm/raft/1",
            Self::Gossip => b"swarm/gossip/1",
            Self::Bulk => b"swarm/bulk/1",
            Self::Proxy => b"swarm/proxy/1",
            Self::Overlay => b"swarm/overlay/1",
            Self::Relay => b"swarm/relay/1",
        }
    }

    /// The lane that was negotiated in a TLS handshake.
    pub fn from_protocol(protocol: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.protocol() == protocol)
    }
}

/// The shape of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// One request, one answer.
    Unary,
    /// An opening message (the hello), then messages in both directions.
    Stream,
}

/// The callers that are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Callers {
    /// Anyone, without a certificate.
    Anonymous,
    /// Any node that has a certificate and has not been removed, even if the callee does not list that node as a
    /// member. The callee may have been offline for so long that it knows none of the current members.
    Certified,
    /// Managers, workers and witnesses: the calls that every member needs for itself.
    AnyRole,
    /// Managers and workers. A witness gets no images, logs, credentials or access to networks.
    NoWitness,
    /// Managers only.
    Manager,
}

/// The rule of one method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Rule {
    /// The lane that carries the method. A call on any other lane is refused.
    pub lane: Lane,
    /// Its shape.
    pub kind: Kind,
    /// The callers that are allowed.
    pub callers: Callers,
}

macro_rules! methods {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $lane:ident $kind:ident $callers:ident;)*) => {
        /// One call between nodes. The numbers are the wire format: never reuse one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Method {$(
            $(#[$doc])*
            $name = $number,
        )*}

        impl Method {
            /// All methods.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The rule of this method.
            pub const fn rule(self) -> Rule {
                match self {$(
                    Self::$name => Rule {
                        lane: Lane::$lane, kind: Kind::$kind, callers: Callers::$callers,
                    },
                )*}
            }

            /// The number on the wire.
            pub const fn number(self) -> u8 {
                self as u8
            }

            /// The method with this number on the wire, if this build knows it.
            pub const fn from_number(number: u8) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }
        }
    };
}

methods! {
    /// A new node presents its token and gets a certificate.
    Join = 1, Join Unary Anonymous;
    /// A node presents its expired certificate, proves that it has the key, and gets a new certificate.
    RenewExpired = 2, Join Unary Anonymous;
    /// A locked node presents its ticket, and gets the managers' half of its key.
    Unlock = 130, Join Unary Anonymous;
    /// A node that is locked, or cannot write, tells a manager why it does not take part.
    Absent = 133, Join Unary Anonymous;
    /// The keys with which the caller locks its own key.
    LockGrant = 131, Rpc Unary AnyRole;
    /// Asks whether the callee's TPM can keep a key.
    ProbeTpm = 132, Rpc Unary Manager;
    /// A manager passes the request of a new node on to the leader.
    JoinFor = 120, Rpc Unary Manager;
    /// The leader's heartbeat.
    RaftHeartbeat = 10, Raft Unary Certified;
    /// A candidate asks for a vote.
    RaftVote = 11, Raft Unary Certified;
    /// A candidate asks whether it would get a vote.
    RaftPreVote = 12, Raft Unary Certified;
    /// The leader asks the callee to take over the leadership.
    RaftTransferLeader = 13, Raft Unary Certified;
    /// Pipelined appends and their answers.
    RaftAppend = 14, Raft Stream Certified;
    /// A snapshot in chunks.
    RaftSnapshot = 15, Raft Stream Certified;
    /// Streams newly committed records and the id of the current leader. The caller is a node that the leader does
    /// not replicate to.
    RaftTail = 16, Raft Stream AnyRole;
    /// A summary of the callee's log, which the caller compares with its own.
    RaftOutline = 17, Raft Unary Certified;
    /// A command for the leader.
    Propose = 20, Rpc Unary AnyRole;
    /// The revision that a linearizable read needs.
    ReadIndex = 21, Rpc Unary AnyRole;
    /// An agent's session with the leader: the leader sends assignments, and the agent sends statuses.
    Session = 22, Rpc Stream AnyRole;
    /// Log lines of tasks on the callee.
    TaskLogs = 23, Rpc Stream NoWitness;
    /// The keys that managers share: the CA and the cluster secret.
    ManagerKeys = 24, Rpc Unary Manager;
    /// A new certificate for the caller.
    RenewCertificate = 25, Rpc Unary AnyRole;
    /// The caller leaves the cluster.
    Leave = 26, Rpc Unary AnyRole;
    /// The callee's own status.
    NodeStatus = 27, Rpc Unary AnyRole;
    /// The caller has lost its replica. The callee removes the caller from the consensus group, so that the caller
    /// can start again as a learner.
    Readmit = 28, Rpc Unary AnyRole;
    /// The caller sends its incarnation. The callee returns the newest other incarnation of the caller's node that
    /// it knows.
    Incarnation = 29, Rpc Unary Certified;
    /// The time on the callee.
    Clock = 30, Rpc Unary AnyRole;
    /// The caller runs an additional program in a task of the callee.
    Exec = 31, Rpc Stream Manager;
    /// The caller copies files out of or into a task of the callee.
    Files = 32, Rpc Stream Manager;
    /// The resource usage of the processes in tasks of the callee.
    TaskTop = 33, Rpc Unary Manager;
    /// A connection to a port that a task of the callee listens on.
    Forward = 34, Rpc Stream Manager;
    /// The processor time that tasks of the callee have used.
    TaskLoad = 35, Rpc Unary Manager;
    /// The callee's counters, its newest sample, or its history.
    Metrics = 65, Rpc Unary NoWitness;
    /// Asks which parts of an image the callee has.
    ImageFind = 36, Rpc Unary NoWitness;
    /// A part of an image from the callee.
    ImageBlob = 37, Bulk Stream NoWitness;
    /// Seals (encrypts) a secret that the caller wants to store, and returns the result.
    Seal = 38, Rpc Unary NoWitness;
    /// The caller sends a new key for sealing secrets, and the callee stores the key.
    HoldSealingKey = 39, Rpc Unary Manager;
    /// The caller sends the key of a new certificate authority, and the callee stores the key.
    HoldCa = 45, Rpc Unary Manager;
    /// The registry login that the caller's tasks need.
    RegistryLogin = 42, Rpc Unary NoWitness;
    /// The caller and the callee agree on keys for the packets of their containers.
    NetworkKeys = 46, Rpc Unary NoWitness;
    /// The caller copies all files of a volume from or to the callee.
    Volume = 43, Bulk Stream Manager;
    /// The target of a move fetches the files of its volumes. The callee checks that the caller is that target.
    VolumeMove = 110, Bulk Stream NoWitness;
    /// The caller has the callee make, list or remove snapshots and backups.
    Backup = 100, Rpc Stream Manager;
    /// The password and the credentials for the backups of a volume that the caller holds or restores.
    BackupKeys = 101, Rpc Unary NoWitness;
    /// The caller reads or changes one file of the backups that the callee stores.
    BackupStore = 102, Bulk Stream NoWitness;
    /// The caller sends a binary that replaces the callee's daemon, or asks for the progress of the upgrade.
    Upgrade = 44, Bulk Stream Manager;
    /// The caller runs a program in a sidecar or init container of a task, or attaches to the task's program.
    Enter = 50, Rpc Stream Manager;
    /// Carries a TCP connection within a container network to a task on the callee. Used if one of the two nodes
    /// runs without root.
    Proxy = 47, Proxy Stream NoWitness;
    /// Asks which of some folders have files on the callee.
    FolderContent = 51, Rpc Unary Manager;
    /// Asks which firewalls of the callee are in the way of published ports.
    Firewalls = 52, Rpc Unary Manager;
    /// Asks for the findings of `doctor`, the network paths or the sizes of volumes on the callee.
    Checkup = 90, Rpc Unary NoWitness;
    /// Log lines of tasks on the callee that contain a text.
    LogSearch = 91, Rpc Stream NoWitness;
    /// The URL and the credentials of a log sink.
    LogSinkTarget = 70, Rpc Unary NoWitness;
    /// The callee's progress with each log sink.
    LogSinkStatus = 71, Rpc Unary NoWitness;
    /// The certificate of a routed host, with its key.
    RouteKeys = 72, Rpc Unary NoWitness;
    /// Searches the callee's audit log.
    Audit = 53, Rpc Unary Manager;
    /// Signs a token of a service account. A worker gets only the tokens of its own tasks.
    SignToken = 60, Rpc Unary NoWitness;
    /// Carries a task's TLS connection to the APIs of the callee.
    TaskApi = 61, Proxy Stream NoWitness;
    /// Carries bytes between the parts of a hub or site on two nodes. Each topic checks the caller's role.
    Federation = 80, Proxy Stream NoWitness;
    /// The caller and the callee exchange the node statuses that they know (gossip's push/pull).
    GossipSync = 40, Gossip Unary Certified;
}

impl Method {
    /// Maximum size in bytes of a request body or a stream's hello. Longer ones are refused before they are read.
    pub const fn longest_request(self) -> usize {
        match self {
            // A command of 2 MiB, and the identity of its author.
            Self::Propose => (2 << 20) + LITTLE,
            // Up to 512 KiB of node statuses, and the known status version of each of a few thousand nodes.
            Self::GossipSync => 2 << 20,
            // A program with all of its arguments and variables.
            Self::Exec | Self::Enter => 512 << 10,
            // A secret, or the files of a release.
            Self::Seal => (1536 << 10) + LITTLE,
            // The ids of all tasks of a node, or of all members.
            Self::TaskLogs
            | Self::LogSearch
            | Self::TaskTop
            | Self::TaskLoad
            | Self::RaftSnapshot => 1 << 20,
            // The ids of all services.
            Self::Metrics => 1 << 20,
            // Votes, certificate requests, a node's own status.
            _ => LITTLE,
        }
    }
}

/// The limit for requests that have no reason to be long.
const LITTLE: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_methods_map_one_to_one() {
        for &method in Method::ALL {
            assert_eq!(Method::from_number(method.number()), Some(method));
        }
        let known = (0..=u8::MAX).filter(|number| Method::from_number(*number).is_some()).count();
        assert_eq!(known, Method::ALL.len());
    }

    #[test]
    fn only_nodes_without_a_mesh_need_no_certificate_and_they_have_their_own_lane() {
        for method in Method::ALL {
            let rule = method.rule();
            let wants_one = matches!(
                method,
                Method::Join | Method::RenewExpired | Method::Unlock | Method::Absent
            );
            assert_eq!(rule.callers == Callers::Anonymous, wants_one, "{method:?}");
            assert_eq!(rule.lane == Lane::Join, wants_one, "{method:?}");
        }
        for method in Method::ALL {
            let rule = method.rule();
            let is_certified = rule.callers == Callers::Certified;
            let serves_catching_up =
                matches!(rule.lane, Lane::Raft | Lane::Gossip) || *method == Method::Incarnation;
            // `RaftTail` sends the cluster's records, which only members may see.
            let expected = serves_catching_up && *method != Method::RaftTail;
            assert_eq!(is_certified, expected, "{method:?}");
        }
        let reach = [Method::Exec, Method::Files, Method::Forward, Method::Volume, Method::Upgrade];
        let asked = [
            Method::Enter,
            Method::JoinFor,
            Method::ProbeTpm,
            Method::ManagerKeys,
            Method::HoldSealingKey,
            Method::HoldCa,
            Method::TaskTop,
            Method::TaskLoad,
            Method::FolderContent,
            Method::Firewalls,
            Method::Backup,
            Method::Audit,
        ];
        let managers = [&reach[..], &asked].concat();
        for method in Method::ALL {
            let only = method.rule().callers == Callers::Manager;
            assert_eq!(only, managers.contains(method), "{method:?}");
        }
    }

    #[test]
    fn lanes_are_known_by_their_protocol() {
        for lane in Lane::ALL {
            assert_eq!(Lane::from_protocol(lane.protocol()), Some(lane));
        }
        assert_eq!(Lane::from_protocol(b"h3"), None);
    }
}

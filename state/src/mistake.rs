//! Bugs that are typical of distributed systems, called mistakes here. Planting a mistake shows whether the test
//! suite detects it: the script `chaos-tests/mistakes` runs the suite against each mistake.
//!
//! The mistakes are compiled only with the feature `mistakes`, which only that script enables. The feature does
//! not compile without debug assertions. Each mistake is a call of [`plant`] or [`planted`] on a separate line, so
//! that the code around it stays readable. The list below describes the mistakes.

#[cfg(all(feature = "mistakes", not(debug_assertions)))]
compile_error!("the feature `mistakes` breaks the program on purpose: it is only for tests");

/// A mistake that can be planted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    /// Records are acknowledged without a sync.
    SkipSync,
    /// Committed records are cut off when a leader has different records.
    CutAgreed,
    /// Records of a diverged log are accepted if their terms and indexes match those of the local log.
    TrustNumbers,
    /// A vote request is answered before the vote is durable, and the vote is never written.
    ForgetVote,
    /// The position of the newest durable record, called the log's high-water mark, is never saved.
    LoseHighWater,
    /// A leader answers before the command is committed.
    AnswerBeforeCommit,
    /// Campaigns begin without a pre-vote.
    NoPreVote,
    /// Linearizable reads are answered from the local replica.
    ServeReadsLocally,
    /// A leader answers reads without checking that it still leads.
    ReadWithoutQuorum,
    /// A retried request is applied again.
    ApplyRetryTwice,
    /// A snapshot omits the list of answered requests, which is needed to recognize retries.
    ForgetRequests,
    /// A removed node's id may join again.
    ReuseNodeId,
    /// The list of removed nodes is not kept.
    DropTombstones,
    /// The caller's identity is taken from the request's body.
    TrustBody,
    /// A plan of a deposed leader is applied.
    TakeStalePlan,
    /// A plan's changes are applied although their objects have changed.
    IgnoreVersion,
    /// A plan adds a task to a slot, although the slot got another task after the plan was made.
    FillSlotTwice,
    /// Plans that are unaware of each other overcommit a node's resources.
    PromiseTwice,
    /// A repeated report of a job's successful task is counted again, for another slot.
    CountTwice,
    /// A schedule starts a second run for the same due time.
    FireTwice,
    /// A node may report statuses of other nodes' tasks.
    TrustForeignStatus,
    /// An older status replaces a newer one.
    StatusGoesBack,
    /// An agent obeys a deposed leader.
    ForgetGeneration,
    /// An agent does not store its assignments.
    ForgetAssignments,
    /// An agent does not stop tasks that the leader no longer assigns to it.
    KeepUnnamed,
    /// A slot with state or identity gets a new task as soon as its node is silent.
    IgnoreAnchor,
    /// A slot's task is placed without regard to the node that has its data.
    IgnoreData,
    /// A task is told to stop as soon as its node is silent, even if nothing can replace it.
    StopSilent,
    /// A node without a leader does not restart its tasks.
    WaitForLeader,
}

impl Mistake {
    /// All mistakes, each with the name that selects it in the environment variable `SWARM_MISTAKE`.
    pub const ALL: [(&'static str, Self); 29] = [
        ("skip-sync", Self::SkipSync),
        ("cut-agreed", Self::CutAgreed),
        ("trust-numbers", Self::TrustNumbers),
        ("forget-vote", Self::ForgetVote),
        ("lose-high-water", Self::LoseHighWater),
        ("answer-before-commit", Self::AnswerBeforeCommit),
        ("no-pre-vote", Self::NoPreVote),
        ("serve-reads-locally", Self::ServeReadsLocally),
        ("read-without-quorum", Self::ReadWithoutQuorum),
        ("apply-retry-twice", Self::ApplyRetryTwice),
        ("forget-requests", Self::ForgetRequests),
        ("reuse-node-id", Self::ReuseNodeId),
        ("drop-tombstones", Self::DropTombstones),
        ("trust-body", Self::TrustBody),
        ("take-stale-plan", Self::TakeStalePlan),
        ("ignore-version", Self::IgnoreVersion),
        ("fill-slot-twice", Self::FillSlotTwice),
        ("promise-twice", Self::PromiseTwice),
        ("count-twice", Self::CountTwice),
        ("fire-twice", Self::FireTwice),
        ("trust-foreign-status", Self::TrustForeignStatus),
        ("status-goes-back", Self::StatusGoesBack),
        ("forget-generation", Self::ForgetGeneration),
        ("forget-assignments", Self::ForgetAssignments),
        ("keep-unnamed", Self::KeepUnnamed),
        ("ignore-anchor", Self::IgnoreAnchor),
        ("ignore-data", Self::IgnoreData),
        ("stop-silent", Self::StopSilent),
        ("wait-for-leader", Self::WaitForLeader),
    ];
}

/// Whether this mistake is active: the environment variable `SWARM_MISTAKE` names it.
#[cfg(feature = "mistakes")]
pub fn planted(mistake: Mistake) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<Mistake>> = std::sync::OnceLock::new();
    let chosen = CHOSEN.get_or_init(|| {
        let name = std::env::var("SWARM_MISTAKE").ok()?;
        let found = Mistake::ALL.into_iter().find(|(known, _)| *known == name);
        Some(found.expect("SWARM_MISTAKE names a mistake").1)
    });
    *chosen == Some(mistake)
}

/// Always false: the feature `mistakes` is off.
#[cfg(not(feature = "mistakes"))]
#[inline]
pub const fn planted(_mistake: Mistake) -> bool {
    false
}

/// Replaces the correct `value` by `wrong` if this mistake is active.
#[inline]
pub fn plant<T>(mistake: Mistake, value: &mut T, wrong: T) {
    if planted(mistake) {
        *value = wrong;
    }
}

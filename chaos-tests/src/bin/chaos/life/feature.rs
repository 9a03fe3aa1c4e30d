//! What a life consists of: the properties of its site, and the actions of its steps.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result};

use super::ledger::Consent;

/// Defines an enum with a list of its variants, and with their names on the command line.
macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($(#[$more:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum $type { $($(#[$more])* $variant,)* }

        impl $type {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(super) fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        impl FromStr for $type {
            type Err = anyhow::Error;

            fn from_str(text: &str) -> Result<Self> {
                let found = Self::ALL.iter().copied().find(|it| it.name() == text);
                found.with_context(|| format!("{text:?} is none of: {}", [$($name,)*].join(", ")))
            }
        }
    };
}

named! {
    /// A property of a site.
    Property {
        ThreeManagers = "three-managers",
        Witness = "witness",
        Workers = "workers",
        OneVolume = "one-volume",
        TwoVolumes = "two-volumes",
        /// A volume, and a folder beside the Compose file.
        Folder = "folder",
        /// An existing folder with an absolute path, and no volume.
        AbsoluteFolder = "absolute-folder",
        ToShare = "to-share",
        ToNode = "to-node",
        /// Each machine has a directory of its own at the target's path.
        ToDisks = "to-disks",
        ToS3 = "to-s3",
        CommandLine = "command-line",
        Compose = "compose",
        Manifest = "manifest",
        Alone = "alone",
        /// The service is a fleet of a hub.
        Hub = "hub",
        Autolock = "autolock",
        Tenant = "tenant",
        Failover = "failover",
        BackupStop = "backup-stop",
        Scheduled = "scheduled",
        /// A backup of the first volume takes several seconds.
        SlowBackups = "slow-backups",
        /// One policy covers the volumes and the folder.
        DefaultPolicy = "default-policy",
        /// `another-node` is the second target.
        TwoTargets = "two-targets",
        Plain = "plain",
        /// The volumes have two copies.
        Mirrored = "mirrored",
    }
}

named! {
    /// What a step does.
    Action {
        Backup = "backup",
        Check = "check",
        Snapshot = "snapshot",
        Restore = "restore",
        RestoreEarlier = "restore-earlier",
        RestoreElsewhere = "restore-elsewhere",
        Move = "move",
        Drain = "drain",
        Redeploy = "redeploy",
        BadDeploy = "bad-deploy",
        /// Of the stack or the fleet.
        Rollback = "rollback",
        Recreate = "recreate",
        Prune = "prune",
        Rebalance = "rebalance",
        RotateCa = "rotate-ca",
        RotateKey = "rotate-key",
        RemoveNode = "remove-node",
        Drill = "drill",
        /// The hub loses its disk, and returns from a backup that lacks the latest releases.
        RestoreHub = "restore-hub",
        /// All machines of the site lose their disks.
        RestoreSite = "restore-site",
        KillDaemon = "kill-daemon",
        PowerCut = "power-cut",
        Blackout = "blackout",
        CutLink = "cut-link",
        DestroyDisk = "destroy-disk",
        FullDisk = "full-disk",
        ClockAhead = "clock-ahead",
        ClockBack = "clock-back",
        TargetOutage = "target-outage",
        HubOutage = "hub-outage",
        /// Ends all faults, and waits for the site.
        Heal = "heal",
    }
}

named! {
    /// The machine that a fault hits. It is relative to the service, so that a step keeps its meaning when earlier
    /// steps are left out.
    Victim {
        Holder = "holder",
        Next = "next",
        Last = "last",
    }
}

impl Action {
    pub(super) fn has_victim(self) -> bool {
        self.silences() || self.shifts_clock() || self == Self::FullDisk
    }

    pub(super) fn shifts_clock(self) -> bool {
        matches!(self, Self::ClockAhead | Self::ClockBack)
    }

    /// What the user agrees to with this command.
    pub(super) fn consent(self) -> Option<Consent> {
        match self {
            Self::Restore | Self::RestoreElsewhere => Some(Consent::Newest),
            Self::RestoreEarlier => Some(Consent::Earlier),
            _ => None,
        }
    }

    pub(super) fn is_fault(self) -> bool {
        self.has_victim() || matches!(self, Self::Blackout | Self::TargetOutage | Self::HubOutage)
    }

    /// Whether the cluster sees the victim as down.
    pub(super) fn silences(self) -> bool {
        matches!(self, Self::KillDaemon | Self::PowerCut | Self::CutLink | Self::DestroyDisk)
    }
}

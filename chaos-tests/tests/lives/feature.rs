//! What can occur in a life, and in how many lives each pair has occurred.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

macro_rules! features {
    ($($name:ident)*) => {
        /// A command counts only if it has had its effect.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Feature { $($name),* }

        const ALL: &[Feature] = &[$(Feature::$name),*];
    };
}

features! {
    TwoVolumes Folder ToBucket ToNode ToAnotherNode TwoTargets DefaultPolicy
    Backup BrokenRun Prune Move Restore RestoreByName Failover Expiry NodeRemoval
    CutLink PowerCut DestroyedDisk ClockJump TargetOutage
}

type Pair = (Feature, Feature);

/// These are drawn too, but the product refuses them.
const REFUSED: [Pair; 2] = [(Feature::Folder, Feature::Move), (Feature::Folder, Feature::Failover)];

fn pairs() -> impl Iterator<Item = Pair> {
    let all = ALL.iter().flat_map(|one| ALL.iter().map(move |other| (*one, *other)));
    all.filter(|pair| pair.0 < pair.1 && !REFUSED.contains(pair))
}

#[derive(Default)]
pub(super) struct Coverage(BTreeMap<Pair, u32>);

impl Coverage {
    pub(super) fn add(&mut self, life: &BTreeSet<Feature>) {
        for one in life {
            for other in life.range(*one..) {
                *self.0.entry((*one, *other)).or_default() += 1;
            }
        }
    }

    pub(super) fn missing(&self) -> Vec<Pair> {
        pairs().filter(|pair| !self.0.contains_key(pair)).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, row) in ALL.iter().enumerate() {
            for column in &ALL[..=number] {
                write!(f, "{:6}", self.0.get(&(*column, *row)).unwrap_or(&0))?;
            }
            writeln!(f, " {row:?}")?;
        }
        let all = pairs().count();
        write!(f, "{} of {all} pairs of features have occurred", all - self.missing().len())
    }
}

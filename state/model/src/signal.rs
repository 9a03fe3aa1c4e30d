//! The signals that stop or notify a program.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A Linux signal. It is displayed and serialized by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(value_type = String))]
pub struct Signal(u8);

/// Name and Linux number of every signal that is allowed as a task's stop signal, except the realtime signals.
const SIGNALS: [(&str, u8); 14] = [
    ("SIGHUP", 1),
    ("SIGINT", 2),
    ("SIGQUIT", 3),
    ("SIGABRT", 6),
    ("SIGKILL", 9),
    ("SIGUSR1", 10),
    ("SIGUSR2", 12),
    ("SIGALRM", 14),
    ("SIGTERM", 15),
    ("SIGCONT", 18),
    ("SIGSTOP", 19),
    ("SIGTSTP", 20),
    ("SIGWINCH", 28),
    ("SIGPWR", 30),
];

/// The first and the last realtime signal that the C library leaves to programs.
const RTMIN: u8 = 34;
const RTMAX: u8 = 64;

/// Why a text is not a stop signal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "\"{0}\" is not a signal that can stop a task: use a name like SIGTERM or a number like 15"
)]
pub struct ParseSignalError(String);

impl Signal {
    /// The default stop signal, which a program can handle.
    pub const TERM: Self = Self(15);
    /// The signal after which servers read their configuration again.
    pub const HUP: Self = Self(1);
    /// The signal that a program cannot handle.
    pub const KILL: Self = Self(9);

    /// The Linux number.
    pub fn number(self) -> i32 {
        i32::from(self.0)
    }
}

impl Default for Signal {
    fn default() -> Self {
        Self::TERM
    }
}

impl FromStr for Signal {
    type Err = ParseSignalError;

    fn from_str(text: &str) -> Result<Self, ParseSignalError> {
        let upper = text.to_ascii_uppercase();
        let full = if upper.starts_with("SIG") { upper } else { format!("SIG{upper}") };
        let number = text.parse::<u8>().ok();
        SIGNALS
            .iter()
            .find(|(name, value)| *name == full || Some(*value) == number)
            .map(|(_, value)| *value)
            .or_else(|| realtime(&full))
            .or(number.filter(|number| (RTMIN..=RTMAX).contains(number)))
            .map(Self)
            .ok_or_else(|| ParseSignalError(text.to_owned()))
    }
}

/// The number of `SIGRTMIN`, `SIGRTMIN+N`, `SIGRTMAX` or `SIGRTMAX-N`.
fn realtime(name: &str) -> Option<u8> {
    let number = match (name.strip_prefix("SIGRTMIN"), name.strip_prefix("SIGRTMAX")) {
        (Some(""), _) => RTMIN,
        (_, Some("")) => RTMAX,
        (Some(above), _) => RTMIN.checked_add(above.strip_prefix('+')?.parse().ok()?)?,
        (_, Some(below)) => RTMAX.checked_sub(below.strip_prefix('-')?.parse().ok()?)?,
        (None, None) => return None,
    };
    (RTMIN..=RTMAX).contains(&number).then_some(number)
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match SIGNALS.iter().find(|(_, value)| *value == self.0) {
            Some((name, _)) => f.pad(name),
            None if self.0 == RTMIN => f.pad("SIGRTMIN"),
            None => f.pad(&format!("SIGRTMIN+{}", self.0.saturating_sub(RTMIN))),
        }
    }
}

impl Serialize for Signal {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Signal {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

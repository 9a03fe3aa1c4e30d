//! A share of a service's tasks: a number or a percentage.
//!
//! This module only computes the number of tasks. How that number is used is decided elsewhere.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::spec_error::SpecError;

/// A share of a service's tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Share {
    /// A number of tasks.
    Count(u32),
    /// A percentage of the tasks. The resulting number of tasks is rounded up.
    Percent(u8),
}

/// Why a text is not a share.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{given}\" is not a share of the tasks: write a number like 2, or 0% to 100%")]
pub struct NoShare {
    /// The text.
    pub given: String,
}

impl Share {
    /// This share of `total` tasks as a number. A fixed number may be larger than `total`.
    pub fn of(self, total: usize) -> usize {
        match self {
            Self::Count(count) => usize::try_from(count).unwrap_or(usize::MAX),
            Self::Percent(percent) => total.saturating_mul(usize::from(percent)).div_ceil(100),
        }
    }

    /// Checks the rules that the type cannot express. `field` is the share's name in the spec.
    ///
    /// # Errors
    /// When the share is more than 100 %.
    pub(crate) fn validate(self, field: &str) -> Result<(), SpecError> {
        match self {
            Self::Percent(percent) if percent > 100 => {
                Err(SpecError::new(field, format!("must be at most 100%, not {percent}%")))
            }
            Self::Count(_) | Self::Percent(_) => Ok(()),
        }
    }
}

impl FromStr for Share {
    type Err = NoShare;

    fn from_str(text: &str) -> Result<Self, NoShare> {
        let digits = text.strip_suffix('%').unwrap_or(text);
        let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
        let share = if digits.len() == text.len() {
            text.parse().ok().map(Self::Count)
        } else {
            digits.parse().ok().filter(|percent| *percent <= 100).map(Self::Percent)
        };
        share.filter(|_| plain).ok_or_else(|| NoShare { given: text.to_owned() })
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_numbers_or_percents() {
        for text in ["0", "2", "100000", "0%", "50%", "100%"] {
            let share: Share = text.parse().expect("a valid share");
            assert_eq!(share.to_string(), text);
            assert_eq!(share.validate("S"), Ok(()));
        }
        for text in ["", "%", "-1", "+1", "101%", "256%", "1.5", "a", "5 %", "1%%"] {
            let refused = text.parse::<Share>().expect_err("an invalid share").to_string();
            assert!(refused.contains("0% to 100%"), "{refused}");
        }
        assert_eq!(Share::Percent(101).validate("S").expect_err("over 100%").field, "S");
    }

    #[test]
    fn percents_are_rounded_up() {
        for (percent, total, count) in [(50, 3, 2), (50, 4, 2), (1, 1, 1), (0, 9, 0), (100, 7, 7)] {
            assert_eq!(Share::Percent(percent).of(total), count);
        }
        assert_eq!(Share::Count(5).of(3), 5);
    }
}

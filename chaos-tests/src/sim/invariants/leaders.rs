//! Invariant E: there is at most one leader per term.

use std::collections::BTreeMap;

/// The leader of each term.
#[derive(Debug, Default)]
pub struct Leaders {
    by_term: BTreeMap<u64, u32>,
}

impl Leaders {
    /// Records that a node is the leader in `term`. Returns whether this is new information.
    ///
    /// # Errors
    /// When another node was the leader in that term.
    pub fn see(&mut self, term: u64, number: u32) -> Result<bool, String> {
        match self.by_term.insert(term, number) {
            None => Ok(true),
            Some(known) if known == number => Ok(false),
            Some(known) => Err(format!("E: n{known} and n{number} both lead in term {term}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_of_one_term_are_found() {
        let mut leaders = Leaders::default();
        assert_eq!(leaders.see(1, 1), Ok(true));
        assert_eq!(leaders.see(1, 1), Ok(false));
        assert_eq!(leaders.see(2, 2), Ok(true));
        assert!(leaders.see(1, 3).is_err());
    }
}

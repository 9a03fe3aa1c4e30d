//! Divides a number of connections among users, so that one of them cannot take all.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use super::messages::refusal;
use crate::lock::lock;

/// The open connections, in all and by user.
#[derive(Debug, Clone, Default)]
pub(super) struct Limit(Arc<Mutex<(usize, BTreeMap<String, usize>)>>);

/// Counts a connection until it is dropped.
pub(super) struct Share(Limit, String);

impl Limit {
    /// A user gets at most half of what the others leave free of `capacity`.
    pub(super) fn take(&self, user: &str, capacity: usize) -> io::Result<Share> {
        let (all, by_user) = &mut *lock(&self.0);
        if *all + by_user.get(user).unwrap_or(&0) >= capacity {
            return Err(refusal(&format!("{user} has too many connections to exported services")));
        }
        *all += 1;
        *by_user.entry(user.to_owned()).or_default() += 1;
        Ok(Share(self.clone(), user.to_owned()))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let (all, by_user) = &mut *lock(&self.0.0);
        *all -= 1;
        if let Some((user, count @ 2..)) = by_user.remove_entry(&self.1) {
            by_user.insert(user, count - 1);
        }
    }
}

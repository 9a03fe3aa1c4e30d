//! Registers are configs that contain increasing numbers. Each register is written by one client.
//!
//! For each register, the last attempted and the last acknowledged number are recorded. An unanswered write may
//! still take effect later, so the client stops writing to that register.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use swarm_model::config::Config;

/// Marks a register without an acknowledged write.
const NOTHING: u64 = u64::MAX;

/// One register.
#[derive(Debug)]
pub struct Register {
    /// The name of the register and of its config.
    pub name: String,
    tried: AtomicU64,
    acknowledged: AtomicU64,
}

impl Register {
    /// A register that is about to be created with the number 0.
    pub fn new(name: String) -> Self {
        Self { name, tried: AtomicU64::new(0), acknowledged: AtomicU64::new(NOTHING) }
    }

    /// Records that `number` is about to be written.
    pub fn trying(&self, number: u64) {
        self.tried.store(number, Ordering::SeqCst);
    }

    /// Records that the last attempted number was acknowledged.
    pub fn acknowledge(&self) {
        self.acknowledged.store(self.tried.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    /// The highest number that was acknowledged.
    pub fn acknowledged(&self) -> Option<u64> {
        Some(self.acknowledged.load(Ordering::SeqCst)).filter(|number| *number != NOTHING)
    }

    /// Checks the result of a read. `floor` is the highest number that had been acknowledged when the read began.
    ///
    /// # Errors
    /// When the result is wrong.
    pub fn check(&self, seen: Option<u64>, floor: Option<u64>) -> Result<(), String> {
        let tried = self.tried.load(Ordering::SeqCst);
        let name = &self.name;
        match (seen, floor) {
            (None, None) => Ok(()),
            (None, Some(floor)) => Err(format!("{name} is gone, but {floor} was acknowledged")),
            (Some(seen), Some(floor)) if seen < floor => {
                Err(format!("{name} is {seen}, but {floor} was acknowledged"))
            }
            (Some(seen), _) if seen > tried => {
                Err(format!("{name} is {seen}, but nothing above {tried} was written"))
            }
            (Some(_), _) => Ok(()),
        }
    }
}

/// The number in the config of a register.
///
/// # Errors
/// When the config does not contain a number.
pub fn number(config: &Config) -> Result<u64> {
    let text = std::str::from_utf8(config.spec.data.as_slice())?;
    text.trim_end().parse().with_context(|| format!("\"{text}\" is not a number"))
}

/// All registers of a run.
#[derive(Debug, Clone, Default)]
pub struct Registers(Arc<Mutex<Vec<Arc<Register>>>>);

impl Registers {
    /// Adds a new register.
    pub fn add(&self, name: String) -> Arc<Register> {
        let register = Arc::new(Register::new(name));
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(register.clone());
        register
    }

    /// All registers.
    pub fn all(&self) -> Vec<Arc<Register>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_invented_numbers_are_found() {
        let register = Register::new("r".to_owned());
        assert!(
            register.check(None, register.acknowledged()).is_ok(),
            "the register may not exist yet"
        );
        register.acknowledge();
        assert!(
            register.check(None, register.acknowledged()).is_err(),
            "an acknowledged register must exist"
        );
        register.trying(1);
        assert!(register.check(Some(0), register.acknowledged()).is_ok());
        assert!(
            register.check(Some(1), register.acknowledged()).is_ok(),
            "an unanswered write may be visible"
        );
        register.acknowledge();
        assert!(
            register.check(Some(0), register.acknowledged()).is_err(),
            "the number must not go back"
        );
        assert!(
            register.check(Some(2), register.acknowledged()).is_err(),
            "the number 2 was never written"
        );
    }
}

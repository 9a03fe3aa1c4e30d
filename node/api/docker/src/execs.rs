//! The table of exec instances.
//!
//! The table is needed because Docker's API spreads one session over several requests that share an id. The ids
//! need not survive a restart of the daemon, because the programs do not survive it either.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use serde::Deserialize;
use swarm_access::Caller;
use swarm_model::id::TaskId;
use swarm_runtime::chunk::Size;
use tokio::sync::watch;

use super::error::Error;

/// Maximum number of exec instances. This limit is higher than a node's limit for concurrent `exec` sessions.
const EXECS_MAX: usize = 1024;
const BYTES_MAX: usize = 16 << 20;

/// The body of `POST /containers/{id}/exec`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Config {
    pub(crate) attach_stdin: bool,
    pub(crate) attach_stdout: bool,
    pub(crate) attach_stderr: bool,
    pub(crate) privileged: bool,
    pub(crate) tty: bool,
    pub(crate) console_size: Option<(u16, u16)>,
    pub(crate) cmd: Vec<String>,
    pub(crate) env: Vec<String>,
    pub(crate) user: String,
    /// docker-py spells this field with a lower-case first letter.
    #[serde(alias = "detachKeys")]
    pub(crate) detach_keys: String,
    pub(crate) working_dir: String,
}

/// An exec instance.
#[derive(Debug)]
pub(crate) struct Exec {
    pub(crate) container: String,
    pub(crate) task: TaskId,
    pub(crate) config: Config,
    /// The size of the client's terminal.
    pub(crate) size: watch::Sender<Size>,
    /// `None` until the program has exited.
    pub(crate) exit_code: Option<u8>,
    pub(crate) is_started: bool,
}

impl Exec {
    /// The estimated bytes of this entry.
    fn size(&self) -> usize {
        let Config { cmd, env, user, detach_keys, working_dir, .. } = &self.config;
        1024 + cmd
            .iter()
            .chain(env)
            .chain([user, detach_keys, working_dir])
            .map(|it| 24 + it.len())
            .sum::<usize>()
    }

    /// Whether the session is still open. The session holds the receiver of `size`.
    pub(crate) fn is_running(&self) -> bool {
        self.exit_code.is_none() && !self.size.is_closed()
    }
}

/// The exec instances with their ids, oldest first.
#[derive(Debug, Clone, Default)]
pub(crate) struct Execs {
    all: Arc<Mutex<VecDeque<(Key, Exec)>>>,
    /// The account whose instances this handle reaches; empty for the users of the socket.
    account: String,
}

/// An account and an id.
type Key = (String, String);

impl Execs {
    /// The instances of one caller.
    pub(crate) fn of(&self, caller: &Caller) -> Self {
        let account = if caller.is_named() { caller.to_string() } else { String::new() };
        Self { all: self.all.clone(), account }
    }

    /// Adds an instance, and returns its id. A full table evicts the oldest instance that is not running, or the
    /// oldest of all if every instance is running.
    pub(crate) fn add(&self, exec: Exec) -> String {
        let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        while all.len() >= EXECS_MAX || all.iter().map(|it| it.1.size()).sum::<usize>() > BYTES_MAX
        {
            // The party that takes the most gives way. All service accounts of a namespace are one party.
            let mut sizes = BTreeMap::<_, usize>::new();
            all.iter().for_each(|(key, it)| {
                *sizes.entry(key.0.split('/').next()).or_default() += it.size()
            });
            let party = sizes.into_iter().max_by_key(|it| it.1).and_then(|it| it.0);
            let own =
                all.iter().enumerate().filter(|(_, (key, _))| key.0.split('/').next() == party);
            let oldest = own.min_by_key(|(_, (_, exec))| exec.is_running()).map_or(0, |it| it.0);
            all.remove(oldest);
        }
        let id = format!("{:032x}", rand::random::<u128>());
        all.push_back(((self.account.clone(), id.clone()), exec));
        id
    }

    /// The ids of the instances in `task` that have not ended.
    pub(crate) fn open_in(&self, task: TaskId) -> Vec<String> {
        let all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        let is_open = |it: &Exec| it.task == task && (!it.is_started || it.is_running());
        all.iter()
            .filter(|(key, exec)| key.0 == self.account && is_open(exec))
            .map(|(key, _)| key.1.clone())
            .collect()
    }

    /// Calls `change` with the instance `id`.
    ///
    /// # Errors
    /// When no instance has this id.
    pub(crate) fn with<T>(
        &self,
        id: &str,
        change: impl FnOnce(&mut Exec) -> T,
    ) -> Result<T, Error> {
        let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        let found = all
            .iter_mut()
            .rfind(|(key, _)| key.0 == self.account && key.1 == id)
            .map(|(_, exec)| change(exec));
        found.ok_or_else(|| Error::not_found(format!("No such exec instance: {id}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exec() -> Exec {
        Exec {
            container: String::new(),
            task: TaskId::from_raw(1),
            config: Config::default(),
            size: watch::Sender::new(Size::default()),
            exit_code: None,
            is_started: false,
        }
    }

    #[test]
    fn the_oldest_programs_are_forgotten_unless_they_run() {
        let execs = Execs::default();
        let [running, idle] = [execs.add(exec()), execs.add(exec())];
        let _session = execs.with(&running, |exec| exec.size.subscribe());
        (0..EXECS_MAX).for_each(|_| drop(execs.add(exec())));
        assert!(execs.with(&idle, |_exec| ()).is_err_and(|error| error.is_not_found()));
        assert_eq!(execs.with(&running, |exec| exec.is_running()), Ok(true));
    }
}

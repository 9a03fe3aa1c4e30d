//! The variables and settings that are in effect at one line of a Dockerfile stage.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use swarm_images::ImageConfig;
use swarm_images::memory::Memory;

use crate::dockerfile::{Instruction, list, words};
use crate::expand::Expander;

/// Size limit of all variables together, in bytes.
const VARIABLES_MAX: usize = 512 << 10;
/// Maximum size of all that a plan expands and copies. A short Dockerfile could otherwise exhaust the memory.
const PLAN_MAX: usize = 128 << 20;
/// The same for a tenant. 200 instructions with 100 variables take about 2 MiB.
const TENANT_PLAN_MAX: usize = 16 << 20;
/// The memory that a text takes in addition to its bytes.
const TEXT_OVERHEAD: usize = 64;

/// Names and values.
pub(super) type Values = BTreeMap<String, String>;

/// The state of a stage between two instructions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Scope {
    pub(super) config: ImageConfig,
    pub(super) author: Option<String>,
    /// The `ARG` variables that have a value.
    pub(super) arguments: Values,
    /// Whether this stage has its own `CMD`. `ENTRYPOINT` clears an inherited `CMD`.
    pub(super) has_cmd: bool,
    pub(super) escape: char,
    /// The size of the plan so far, which all its scopes share.
    pub(super) spent: Rc<Cell<usize>>,
}

impl Scope {
    /// Counts `times` copies of `texts` towards the size of the plan.
    pub(super) fn spend<'a>(
        &self,
        times: usize,
        texts: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), String> {
        let size: usize = texts.into_iter().map(|it| it.len() + TEXT_OVERHEAD).sum();
        self.spent.set(self.spent.get().saturating_add(size.saturating_mul(times)));
        let most = if Memory::current().is_limited() { TENANT_PLAN_MAX } else { PLAN_MAX };
        if self.spent.get() > most {
            return Err(format!("the instructions expand to more than {} MiB", most >> 20));
        }
        Ok(())
    }

    /// Counts the variables and settings that the step of `instruction` may copy.
    pub(super) fn spend_on_step(&self, instruction: &Instruction) -> Result<(), String> {
        let ImageConfig { env, shell, user, working_dir, .. } = &self.config;
        self.spend(1 + instruction.flag("mount").count(), [user, working_dir])?;
        self.spend(
            1,
            env.iter().chain(shell).chain(self.arguments.keys()).chain(self.arguments.values()),
        )
    }

    /// Counts the three copies of the settings that a stage keeps.
    pub(super) fn spend_on_stage(&self) -> Result<(), String> {
        let ImageConfig { env, shell, cmd, entrypoint, labels, volumes, exposed_ports, .. } =
            &self.config;
        self.spend(3, [env, shell, cmd, entrypoint].into_iter().flatten())?;
        self.spend(3, labels.keys().chain(labels.values()).chain(volumes).chain(exposed_ports))
    }

    /// The value of a variable. `ENV` takes precedence over `ARG`.
    fn value(&self, name: &str) -> Option<&str> {
        let mut env = self.config.env.iter().filter_map(|it| it.split_once('='));
        let own = env.rfind(|(own, _)| *own == name).map(|(_, value)| value);
        own.or_else(|| self.arguments.get(name).map(String::as_str))
    }

    /// `text` with its variables replaced and its quotes removed.
    pub(super) fn word(&self, text: &str) -> Result<String, String> {
        let word = Expander { lookup: &|name| self.value(name), escape: self.escape }.word(text)?;
        self.spend(1, [&word]).map(|()| word)
    }

    /// The content of a here-document with its variables replaced.
    pub(super) fn heredoc(&self, text: &str) -> Result<String, String> {
        let text = Expander { lookup: &|name| self.value(name), escape: '\\' }.heredoc(text)?;
        self.spend(1, [&text]).map(|()| text)
    }

    /// The value of a flag, unless it is missing or empty.
    pub(super) fn flag(
        &self,
        of: &Instruction,
        name: &'static str,
    ) -> Result<Option<String>, String> {
        let value = of.flag(name).next().map(|value| self.word(value)).transpose()?;
        Ok(value.filter(|value| !value.is_empty()))
    }

    /// Splits the arguments of an instruction, which are either a JSON list or words with blanks between them.
    /// Variables are not expanded.
    pub(super) fn items(&self, arguments: &str) -> Vec<String> {
        let words = || words(arguments, self.escape).into_iter().map(str::to_owned).collect();
        list(arguments).unwrap_or_else(words)
    }

    /// The command that runs `script` in the shell of the stage.
    pub(super) fn in_shell(&self, script: String) -> Vec<String> {
        let mut command = self.config.shell.clone();
        if command.is_empty() {
            command = vec!["/bin/sh".to_owned(), "-c".to_owned()];
        }
        command.push(script);
        command
    }

    /// All variables for `RUN`.
    pub(super) fn environment(&self) -> Vec<(String, String)> {
        let mut all = self.arguments.clone();
        for (name, value) in self.config.env.iter().filter_map(|it| it.split_once('=')) {
            all.insert(name.to_owned(), value.to_owned());
        }
        all.into_iter().collect()
    }

    /// Sets a variable of the image. An existing variable keeps its position.
    pub(super) fn set_env(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (env, whole) = (&mut self.config.env, format!("{name}={value}"));
        match env.iter_mut().rfind(|it| it.split('=').next() == Some(name)) {
            Some(old) => *old = whole,
            None => env.push(whole),
        }
        self.check_size()
    }

    /// Applies `ARG`, and returns the names that it declares. Each value comes from the first of these sources
    /// that has one: the user's build arguments (`given`), the default in the instruction, and the `ARG` variables
    /// before the first `FROM` (`global`).
    pub(super) fn declare(
        &mut self,
        arguments: &str,
        given: &Values,
        global: &Values,
    ) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        for word in words(arguments, self.escape) {
            let (name, default) =
                word.split_once('=').map_or((word, None), |(it, to)| (it, Some(to)));
            if name.is_empty() {
                return Err("write ARG NAME or ARG NAME=VALUE, without blanks around =".to_owned());
            }
            let value = match (given.get(name), default) {
                (Some(value), _) => Some(value.clone()),
                (None, Some(default)) => Some(self.word(default)?),
                (None, None) => global.get(name).cloned(),
            };
            self.arguments.extend(value.map(|value| (name.to_owned(), value)));
            self.check_size()?;
            names.push(name.to_owned());
        }
        Ok(names)
    }

    fn check_size(&self) -> Result<(), String> {
        let sizes = self.config.env.iter().chain(self.arguments.values()).map(String::len);
        match sizes.sum::<usize>() > VARIABLES_MAX {
            true => Err("the variables are larger than 512 KiB".to_owned()),
            false => Ok(()),
        }
    }
}

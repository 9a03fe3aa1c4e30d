//! The instructions that change only the settings of an image.

use std::time::Duration;

use swarm_images::Healthcheck;
use swarm_model::runtime::Signal;

use super::scope::Scope;
use super::values::{duration, number, ports};
use crate::dockerfile::{Instruction, first_word, list, words};

impl Scope {
    /// Applies `ENV`. All values are expanded with the variables as they were before the instruction.
    pub(super) fn env(&mut self, arguments: &str) -> Result<(), String> {
        self.pairs(arguments)?.iter().try_for_each(|(name, value)| self.set_env(name, value))
    }

    /// `LABEL`.
    pub(super) fn label(&mut self, arguments: &str) -> Result<(), String> {
        let pairs = self.pairs(arguments)?;
        self.config.labels.extend(pairs);
        Ok(())
    }

    /// `NAME=VALUE …`, or the old form `NAME VALUE`.
    fn pairs(&self, arguments: &str) -> Result<Vec<(String, String)>, String> {
        let pair = |(name, value)| match self.word(name)? {
            name if name.is_empty() => Err("a name is missing before =".to_owned()),
            name => Ok((name, self.word(value)?)),
        };
        match first_word(arguments, self.escape) {
            (first, _) if first.contains('=') => {}
            (name, "") => return Err(format!("{name} needs a value: write {name}=VALUE")),
            old => return Ok(vec![pair(old)?]),
        }
        let split = |word| {
            let why = || format!("{word} has no =: put a value with blanks in quotes");
            pair(str::split_once(word, '=').ok_or_else(why)?)
        };
        words(arguments, self.escape).into_iter().map(split).collect()
    }

    fn command(&self, arguments: &str) -> Vec<String> {
        match list(arguments) {
            Some(command) => command,
            None if arguments.is_empty() => Vec::new(),
            None => self.in_shell(arguments.to_owned()),
        }
    }

    /// `CMD`.
    pub(super) fn cmd(&mut self, arguments: &str) {
        (self.config.cmd, self.has_cmd) = (self.command(arguments), true);
    }

    /// `ENTRYPOINT`.
    pub(super) fn entrypoint(&mut self, arguments: &str) {
        self.config.entrypoint = self.command(arguments);
        if !self.has_cmd {
            self.config.cmd.clear();
        }
    }

    /// `SHELL`.
    pub(super) fn shell(&mut self, arguments: &str) -> Result<(), String> {
        let shell = list(arguments).filter(|shell| !shell.is_empty());
        self.config.shell = shell.ok_or(r#"write a JSON list like ["/bin/bash", "-c"]"#)?;
        Ok(())
    }

    /// `EXPOSE`. A variable may expand to several ports.
    pub(super) fn expose(&mut self, arguments: &str) -> Result<(), String> {
        for word in self.word(arguments)?.split_whitespace() {
            for port in ports(word)? {
                self.spend(1, [&port])?;
                self.config.exposed_ports.insert(port);
            }
        }
        Ok(())
    }

    /// `VOLUME`.
    pub(super) fn volume(&mut self, arguments: &str) -> Result<(), String> {
        for item in self.items(arguments) {
            match self.word(item.trim())? {
                path if path.is_empty() => return Err("the path of a volume is empty".to_owned()),
                path => self.config.volumes.insert(path),
            };
        }
        Ok(())
    }

    /// `USER`.
    pub(super) fn user(&mut self, arguments: &str) -> Result<(), String> {
        if words(arguments, self.escape).len() > 1 {
            return Err("write USER NAME or USER NAME:GROUP".to_owned());
        }
        self.config.user = self.word(arguments)?;
        Ok(())
    }

    /// `STOPSIGNAL`.
    pub(super) fn stop_signal(&mut self, arguments: &str) -> Result<(), String> {
        let signal = self.word(arguments)?;
        signal.parse::<Signal>().map_err(|why| why.to_string())?;
        self.config.stop_signal = Some(signal);
        Ok(())
    }

    /// `HEALTHCHECK`.
    pub(super) fn healthcheck(&mut self, instruction: &Instruction) -> Result<(), String> {
        let (kind, command) = first_word(&instruction.arguments, self.escape);
        let test = match (kind.to_uppercase().as_str(), list(command)) {
            ("NONE", _) if command.is_empty() => vec!["NONE".to_owned()],
            ("CMD", Some(list)) if !list.is_empty() => [vec!["CMD".to_owned()], list].concat(),
            ("CMD", None) if !command.is_empty() => {
                vec!["CMD-SHELL".to_owned(), command.to_owned()]
            }
            _ => return Err("write HEALTHCHECK CMD COMMAND or HEALTHCHECK NONE".to_owned()),
        };
        let time =
            |name| self.flag(instruction, name)?.map_or(Ok(Duration::ZERO), |it| duration(&it));
        self.config.healthcheck = Some(Healthcheck {
            test,
            interval: time("interval")?,
            timeout: time("timeout")?,
            start_period: time("start-period")?,
            start_interval: time("start-interval")?,
            retries: self.flag(instruction, "retries")?.map_or(Ok(0), |it| number(&it))?,
        });
        Ok(())
    }
}

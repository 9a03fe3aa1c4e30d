//! Plans `RUN` and its mounts.

use super::mode::octal;
use super::scope::{Scope, Values};
use super::step::{Access, Cache, Mount, MountKind, Part, Run};
use super::values::{number, size, switch};
use crate::dockerfile::{Heredoc, Instruction, list, words};
use crate::pattern::absolute;

/// The path of a here-document that is run as a script. The script stays out of the image, because `/dev` is not
/// part of any layer.
const SCRIPT: &str = "/dev/pipes/script";

/// Aliases of mount options, each with the canonical name.
const ALIASES: [(&str, &str); 5] = [
    ("src", "source"),
    ("dst", "target"),
    ("destination", "target"),
    ("readonly", "ro"),
    ("readwrite", "rw"),
];

/// The `from` values of a step. Each value names a file tree that the step reads, and the step refers to the tree
/// by its index in this list. `None` stands for the build context.
pub(super) type Froms = Vec<Option<String>>;

impl Scope {
    /// The action of `RUN`.
    pub(super) fn run(&self, instruction: &Instruction, froms: &mut Froms) -> Result<Run, String> {
        let mut mounts = Vec::new();
        for text in instruction.flag("mount") {
            mounts.push(self.mount(text, froms).map_err(|why| format!("--mount={text}: {why}"))?);
        }
        let words = words(&instruction.arguments, '\\');
        let command = match (list(&instruction.arguments), &instruction.heredocs[..], &words[..]) {
            (Some(command), ..) if command.is_empty() => return Err("the list is empty".to_owned()),
            (Some(command), ..) => command,
            (None, [script], [only] | [only @ ("<<" | "<<-"), _]) if is_marker(only) => {
                match script.content() {
                    text if text.starts_with("#!") => {
                        let target = Some(SCRIPT.to_owned());
                        mounts.push(Mount { target, kind: MountKind::Script(text) });
                        vec![SCRIPT.to_owned()]
                    }
                    text => self.in_shell(text),
                }
            }
            (None, ..) => self.in_shell(instruction.with_heredocs()),
        };
        let has_network = match self.flag(instruction, "network")?.as_deref() {
            None | Some("default" | "host") => true,
            Some("none") => false,
            Some(other) => return Err(format!("--network={other}: use default, host or none")),
        };
        let (user, workdir) = (self.config.user.clone(), absolute("", &self.config.working_dir));
        Ok(Run { command, env: self.environment(), user, workdir, mounts, has_network })
    }

    fn mount(&self, text: &str, froms: &mut Froms) -> Result<Mount, String> {
        let mut given = MountOptions(Values::new());
        for field in self.word(text)?.split(',').filter(|field| !field.is_empty()) {
            let (name, value) = field.split_once('=').unwrap_or((field, ""));
            let name = name.to_lowercase();
            let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
            given.0.insert(alias.map_or(name, |(_, own)| (*own).to_owned()), value.to_owned());
        }
        let mut target = given.text("target").map(|it| absolute(&self.config.working_dir, &it));
        let name = given.text("type").unwrap_or_else(|| "bind".to_owned());
        let kind = match name.as_str() {
            "bind" => {
                MountKind::Bind { part: given.part(froms), is_writable: given.is_writable(false)? }
            }
            "cache" => given.cache(target.as_deref().unwrap_or_default(), froms)?,
            "tmpfs" => {
                MountKind::Tmpfs { size: given.text("size").as_deref().map(size).transpose()? }
            }
            "secret" => given.secret(&mut target)?,
            _ => {
                return Err(format!(
                    "type {name} is not supported: use bind, cache, secret or tmpfs"
                ));
            }
        };
        if let Some(unknown) = given.0.keys().next() {
            return Err(format!("a mount of type {name} has no option {unknown}"));
        }
        match (target.as_deref(), &kind) {
            (Some("/"), _) => Err("nothing can be mounted at /".to_owned()),
            (None, MountKind::Secret { .. }) | (Some(_), _) => Ok(Mount { target, kind }),
            (None, _) => Err("the mount needs a target".to_owned()),
        }
    }
}

fn is_marker(word: &str) -> bool {
    matches!(word, "<<" | "<<-") || Heredoc::of(word).is_some()
}

/// The options of a mount that were not read yet.
struct MountOptions(Values);

impl MountOptions {
    fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|value| !value.is_empty())
    }

    fn switch(&mut self, name: &str) -> Result<Option<bool>, String> {
        self.0.remove(name).as_deref().map(switch).transpose()
    }

    fn is_writable(&mut self, default: bool) -> Result<bool, String> {
        let is_read_only = self.switch("ro")?;
        Ok(self.switch("rw")?.or(is_read_only.map(|it| !it)).unwrap_or(default))
    }

    fn access(&mut self, mode: u32) -> Result<Access, String> {
        let mode = self.text("mode").map_or(Some(mode), |it| octal(&it));
        let mut id = |name| self.text(name).map_or(Ok(0), |it| number(&it));
        Ok(Access {
            mode: mode.ok_or("mode must be an octal number")?,
            uid: id("uid")?,
            gid: id("gid")?,
        })
    }

    fn part(&mut self, froms: &mut Froms) -> Part {
        froms.push(self.text("from"));
        Part {
            origin: froms.len() - 1,
            path: self.text("source").unwrap_or_else(|| ".".to_owned()),
        }
    }

    fn cache(&mut self, target: &str, froms: &mut Froms) -> Result<MountKind, String> {
        let id = self.text("id").unwrap_or_else(|| target.to_owned());
        let seed = match (self.0.contains_key("from"), self.0.contains_key("source")) {
            (true, _) => Some(self.part(froms)),
            (false, true) => return Err("the option source requires the option from".to_owned()),
            (false, false) => None,
        };
        let is_locked = match self.text("sharing").as_deref() {
            None | Some("shared") => false,
            Some("locked" | "private") => true,
            Some(_other) => return Err("sharing must be shared, locked or private".to_owned()),
        };
        let cache = Cache { id, access: self.access(0o755)?, seed };
        Ok(MountKind::Cache { cache, is_writable: self.is_writable(true)?, is_locked })
    }

    fn secret(&mut self, target: &mut Option<String>) -> Result<MountKind, String> {
        let last = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let id = self.text("id").or_else(|| self.text("source"));
        let id = id
            .or_else(|| target.as_deref().map(last))
            .ok_or("the secret needs an id or a target")?;
        let variable = self.text("env");
        if target.is_none() && variable.is_none() {
            *target = Some(absolute("/run/secrets", &last(&id)));
        }
        let is_required = self.switch("required")?.unwrap_or(false);
        Ok(MountKind::Secret { id, variable, is_required, access: self.access(0o400)? })
    }
}

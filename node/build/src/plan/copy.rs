//! Plans `COPY` and `ADD`.

use swarm_images::Digest;

use super::mode::Mode;
use super::scope::Scope;
use super::step::{Copy, Source};
use super::values::switch;
use crate::dockerfile::{Heredoc, Instruction, Keyword};
use crate::ignore::Ignore;
use crate::pattern::absolute;

impl Scope {
    /// The action of `COPY` or `ADD`.
    pub(super) fn copy(&self, instruction: &Instruction) -> Result<Copy, String> {
        let is_add = instruction.keyword == Keyword::Add;
        let mut items = self.items(&instruction.arguments);
        let target = items.pop().filter(|last| !items.is_empty() && Heredoc::of(last).is_none());
        let target = self.word(&target.ok_or("a source and a destination are required")?)?;
        let (mut heredocs, mut sources) = (instruction.heredocs.iter(), Vec::new());
        for item in &items {
            sources.push(match Heredoc::of(item).and_then(|_| heredocs.next()) {
                Some(heredoc) => self.text(heredoc)?,
                None => path(self.word(item)?, is_add)?,
            });
        }
        let urls = sources.iter().filter(|source| matches!(source, Source::Url(_))).count();
        if urls > 0 && urls < sources.len() {
            return Err("use one ADD for URLs and another one for files".to_owned());
        }
        let checksum = self.flag(instruction, "checksum")?.map(|it| it.parse::<Digest>());
        if checksum.is_some() && urls != 1 {
            return Err("--checksum needs exactly one URL".to_owned());
        }
        let is_set =
            |name, default| self.flag(instruction, name)?.map_or(Ok(default), |it| switch(&it));
        // `--link` is validated and then ignored, because it only changes how Docker caches the layer.
        is_set("link", false)?;
        let exclude: Result<Vec<_>, _> =
            instruction.flag("exclude").map(|it| self.word(it)).collect();
        Ok(Copy {
            sources,
            is_into: matches!(target.rsplit('/').next(), Some("" | "." | "..")),
            target: absolute(&self.config.working_dir, &target),
            owner: self.flag(instruction, "chown")?,
            mode: self.flag(instruction, "chmod")?.as_deref().map(Mode::parse).transpose()?,
            exclude: Ignore::of(exclude?.iter().map(String::as_str)),
            has_parents: is_set("parents", false)?,
            unpacks: is_set("unpack", is_add && urls == 0)?,
            checksum: checksum.transpose().map_err(|why| why.to_string())?,
        })
    }

    fn text(&self, heredoc: &Heredoc) -> Result<Source, String> {
        let (name, content) = (heredoc.name.clone(), heredoc.content());
        if name.contains('/') || matches!(name.as_str(), "." | "..") {
            return Err(format!("{name} is not a valid file name"));
        }
        let content = if heredoc.expands { self.heredoc(&content)? } else { content };
        Ok(Source::Text { name, content })
    }
}

fn path(path: String, is_add: bool) -> Result<Source, String> {
    let begins = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    let is_url = begins(&["http://", "https://"]);
    let is_repository = is_url && path.split('#').next().is_some_and(|it| it.ends_with(".git"));
    if is_repository || begins(&["git://", "ssh://", "git@"]) {
        return Err("Git repositories are not supported: use RUN git clone".to_owned());
    }
    match (is_url, is_add) {
        (true, true) => Ok(Source::Url(path)),
        (true, false) => Err("COPY does not support URLs: use ADD".to_owned()),
        (false, _) if path.is_empty() => {
            Err("a source is empty: is a variable not set?".to_owned())
        }
        (false, _) => Ok(Source::Path(path)),
    }
}

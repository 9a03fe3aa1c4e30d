//! Parses Dockerfiles into stages and instructions. The parser does no I/O. Variables are replaced later, when the
//! build is planned.

mod instruction;
mod lines;
#[cfg(test)]
mod tests;
mod text;
mod words;

pub(crate) use instruction::{Heredoc, Instruction, Keyword, location};
pub(crate) use lines::instructions;
pub use text::{TEXT_MAX, decode, decode_ignore};
pub(crate) use words::{first_word, list, words};

use crate::error::Error;

/// Maximum number of stages. Each stage runs in its own thread.
const STAGES_MAX: usize = 128;

/// A Dockerfile whose syntax is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// The file name for messages.
    pub(crate) name: String,
    pub(crate) escape: char,
    /// The `ARG` instructions before the first stage.
    pub(crate) arguments: Vec<Instruction>,
    /// The stages; never empty.
    pub(crate) stages: Vec<Stage>,
}

/// A `FROM` with the instructions up to the next `FROM`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stage {
    pub(crate) from: Instruction,
    /// The base image or stage, with variables not yet expanded.
    pub(crate) base: String,
    /// The name after `AS`, in lower case.
    pub(crate) name: Option<String>,
    pub(crate) instructions: Vec<Instruction>,
}

impl Dockerfile {
    /// Parses the result of [`decode`]. `name` is the file's name in messages.
    ///
    /// # Errors
    /// The first mistake, with its line.
    pub fn parse(name: &str, text: &str) -> Result<Self, Error> {
        if text.len() > TEXT_MAX {
            return Err(format!("{name} is larger than 1 MiB: is it a Dockerfile?").into());
        }
        let escape = lines::escape(name, text)?;
        let mut file = Self { name: name.to_owned(), escape, arguments: vec![], stages: vec![] };
        for instruction in instructions(name, text, escape)? {
            let location = file.location(&instruction);
            file.add(instruction).map_err(|why| format!("{location}: {why}"))?;
        }
        if file.stages.is_empty() {
            return Err(format!("{name} has no FROM: a Dockerfile begins with FROM IMAGE").into());
        }
        Ok(file)
    }

    /// The prefix for messages about `instruction`.
    pub(crate) fn location(&self, instruction: &Instruction) -> String {
        location(&self.name, instruction.line, &instruction.text)
    }

    /// The position of the stage with this name.
    pub(crate) fn named(&self, name: &str) -> Option<usize> {
        let name = Some(name.to_lowercase());
        self.stages.iter().position(|stage| stage.name == name)
    }

    fn add(&mut self, instruction: Instruction) -> Result<(), String> {
        match (instruction.keyword, self.stages.last_mut()) {
            (Keyword::From, _) => self.begin(instruction)?,
            (_, Some(stage)) => stage.instructions.push(instruction),
            (Keyword::Arg, None) => self.arguments.push(instruction),
            (_, None) => return Err("only ARG may come before the first FROM".to_owned()),
        }
        Ok(())
    }

    fn begin(&mut self, from: Instruction) -> Result<(), String> {
        let (base, name) = match words(&from.arguments, self.escape)[..] {
            [base] => (base.to_owned(), None),
            [base, word, name] if word.eq_ignore_ascii_case("as") => {
                (base.to_owned(), Some(name.to_lowercase()))
            }
            _ => return Err("write FROM IMAGE or FROM IMAGE AS NAME".to_owned()),
        };
        if let Some(name) = &name {
            let is_part = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
            if !name.starts_with(|it: char| it.is_ascii_alphabetic()) || !name.chars().all(is_part)
            {
                let why =
                    "a stage name must begin with a letter, followed by letters, digits, -, _ or .";
                return Err(why.to_owned());
            }
            if let Some(other) = self.named(name) {
                let line = self.stages[other].from.line;
                return Err(format!("the stage in line {line} already has this name"));
            }
        }
        if self.stages.len() == STAGES_MAX {
            return Err(format!("the file has more than {STAGES_MAX} stages"));
        }
        self.stages.push(Stage { from, base, name, instructions: Vec::new() });
        Ok(())
    }
}

//! Plans the stages of a Dockerfile. Follows the references between stages, from the target stage to everything
//! that the target needs.
//!
//! A *scope* holds the variables and settings that are in effect at one line of a stage.

use std::collections::{BTreeMap, BTreeSet};

use swarm_images::{ImageConfig, Platform};

use super::globals;
use super::run::Froms;
use super::scope::Scope;
use super::step::{Action, Origin, Plan, Stage, Step};
use crate::dockerfile::{Dockerfile, Instruction, Keyword, instructions, location};
use crate::error::Error;
use crate::options::Options;
use crate::pattern::absolute;

/// The default `PATH`, used if the base image sets none.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Provides the images that a Dockerfile names.
pub(crate) trait Bases {
    /// Looks up the image `name`. Returns the index by which [`Origin::Image`] refers to the image, the image's
    /// settings, and its platform. If `is_exact` is false, a single-platform image is accepted even if it is for
    /// another platform.
    fn image(
        &mut self,
        name: &str,
        platform: &Platform,
        is_exact: bool,
    ) -> Result<(usize, ImageConfig, Platform), Error>;
}

/// A plan that is being made.
pub(super) struct Planner<'a> {
    pub(super) file: &'a Dockerfile,
    pub(super) options: &'a Options,
    pub(super) bases: &'a mut dyn Bases,
    pub(super) platform: Platform,
    /// The variables before the first stage.
    pub(super) global: Scope,
    /// Maps a stage's position in the file to the stage's position in the plan and the stage's final scope. `None`
    /// marks a stage that is still being planned.
    pub(super) planned: BTreeMap<usize, Option<(usize, Scope)>>,
    /// The names of all arguments that are declared so far, including the predefined ones.
    pub(super) declared: BTreeSet<String>,
    pub(super) plan: Plan,
}

/// The error of a step, with or without its location in the Dockerfile.
enum StepError {
    Located(Error),
    Unlocated(Error),
}

impl From<String> for StepError {
    fn from(why: String) -> Self {
        Self::Unlocated(why.into())
    }
}

impl StepError {
    fn at(self, location: &str) -> Error {
        match self {
            Self::Located(error) => error,
            Self::Unlocated(error) => error.at(location),
        }
    }
}

impl Planner<'_> {
    /// Plans the stage at `position` of the file. Returns its position in the plan, and its final scope.
    pub(super) fn stage(&mut self, position: usize) -> Result<(usize, Scope), Error> {
        let (file, written) = (self.file, &self.file.stages[position]);
        self.planned.insert(position, None);
        let from = file.location(&written.from);
        let (base, mut scope, platform) = self.base(position).map_err(|it| it.at(&from))?;
        scope.spent = self.global.spent.clone();
        let text = written.from.text.clone();
        let mut steps =
            vec![Step { location: from.clone(), text, action: None, origins: Vec::new() }];
        if !scope.config.env.iter().any(|it| it.starts_with("PATH=")) {
            scope.set_env("PATH", PATH)?;
        }
        (scope.has_cmd, scope.escape) = (false, '\\');
        for trigger in std::mem::take(&mut scope.config.on_build) {
            let parsed =
                instructions("ONBUILD", &trigger, '\\').map_err(|it| Error::from(it).at(&from))?;
            for instruction in &parsed {
                let text = format!("ONBUILD {}", instruction.text);
                let location = location(&file.name, written.from.line, &text);
                let step = self.step(instruction, &mut scope).map_err(|it| it.at(&location))?;
                steps.push(Step { location, text, ..step });
            }
        }
        scope.escape = file.escape;
        for instruction in &written.instructions {
            let location = file.location(instruction);
            let step = self.step(instruction, &mut scope).map_err(|it| it.at(&location))?;
            steps.push(Step { location, ..step });
        }
        scope.spend_on_stage().map_err(|why| Error::from(why).at(&from))?;
        let (config, author) = (scope.config.clone(), scope.author.clone());
        self.plan.stages.push(Stage { base, platform, steps, config, author });
        let planned = (self.plan.stages.len() - 1, scope);
        self.planned.insert(position, Some(planned.clone()));
        Ok(planned)
    }

    /// Plans a dependency of another stage, unless the dependency is planned already. Detects cycles.
    fn needed(&mut self, position: usize) -> Result<(usize, Scope), StepError> {
        match self.planned.get(&position) {
            Some(Some(planned)) => Ok(planned.clone()),
            Some(None) => {
                let line = self.file.stages[position].from.line;
                Err(format!("the stage in line {line} depends on itself").into())
            }
            None => self.stage(position).map_err(StepError::Located),
        }
    }

    /// Resolves the `FROM` of a stage.
    fn base(&mut self, position: usize) -> Result<(Option<Origin>, Scope, Platform), StepError> {
        let written = &self.file.stages[position];
        let name = self.global.word(&written.base)?;
        let own = self.global.flag(&written.from, "platform")?;
        let own = own.as_deref().map(globals::platform).transpose()?;
        let is_exact = own.is_some() || self.options.platform.is_some();
        let platform = own.unwrap_or_else(|| self.platform.clone());
        let replaced = self.options.contexts.get(&name);
        let earlier = self.file.named(&name).filter(|other| *other < position);
        if let Some(earlier) = earlier.filter(|_| replaced.is_none()) {
            let (stage, scope) = self.needed(earlier)?;
            return Ok((
                Some(Origin::Stage(stage)),
                scope,
                self.plan.stages[stage].platform.clone(),
            ));
        }
        match replaced.unwrap_or(&name).as_str() {
            "" => Err("the name is empty: declare its variable with ARG before the first FROM"
                .to_owned()
                .into()),
            "scratch" => Ok((None, Scope::default(), platform)),
            name => {
                let (image, config, platform) =
                    self.bases.image(name, &platform, is_exact).map_err(StepError::Unlocated)?;
                Ok((Some(Origin::Image(image)), Scope { config, ..Scope::default() }, platform))
            }
        }
    }

    /// Resolves the source of a `COPY`, an `ADD` or a mount. `from` is the name or number of a stage, or the name
    /// of an image. `None` means the build context.
    fn origin(&mut self, from: Option<String>) -> Result<Origin, StepError> {
        let Some(name) = from else { return Ok(Origin::Context) };
        if let Some(image) = self.options.contexts.get(&name) {
            let found = self.bases.image(image, &self.platform, false);
            return Ok(Origin::Image(found.map_err(StepError::Unlocated)?.0));
        }
        match name.parse().ok().or_else(|| self.file.named(&name)) {
            Some(position) if position < self.file.stages.len() => {
                Ok(Origin::Stage(self.needed(position)?.0))
            }
            Some(position) => {
                Err(format!("there is no stage {position}: the first one is 0").into())
            }
            None => match self.bases.image(&name, &self.platform, false) {
                Ok((image, ..)) => Ok(Origin::Image(image)),
                Err(error) => {
                    Err(StepError::Unlocated(error.at(&format!("no stage is called {name}"))))
                }
            },
        }
    }

    /// Applies an instruction to `scope`. The caller sets the location of the step.
    fn step(&mut self, instruction: &Instruction, scope: &mut Scope) -> Result<Step, StepError> {
        let (arguments, mut froms, mut action) = (&instruction.arguments, Froms::new(), None);
        scope.spend_on_step(instruction)?;
        match instruction.keyword {
            Keyword::Run => action = Some(Action::Run(scope.run(instruction, &mut froms)?)),
            Keyword::Copy | Keyword::Add => {
                froms.push(instruction.flag("from").next().map(|it| scope.word(it)).transpose()?);
                action = Some(Action::Copy(scope.copy(instruction)?));
            }
            Keyword::Workdir => {
                let path = absolute(&scope.config.working_dir, &scope.word(arguments)?);
                scope.config.working_dir.clone_from(&path);
                action = Some(Action::Directory { path, owner: scope.config.user.clone() });
            }
            Keyword::Arg => {
                let names = scope.declare(arguments, &self.options.args, &self.global.arguments)?;
                self.declared.extend(names);
            }
            Keyword::Env => scope.env(arguments)?,
            Keyword::Label => scope.label(arguments)?,
            Keyword::Cmd => scope.cmd(arguments),
            Keyword::Entrypoint => scope.entrypoint(arguments),
            Keyword::Shell => scope.shell(arguments)?,
            Keyword::Expose => scope.expose(arguments)?,
            Keyword::Volume => scope.volume(arguments)?,
            Keyword::User => scope.user(arguments)?,
            Keyword::Stopsignal => scope.stop_signal(arguments)?,
            Keyword::Healthcheck => scope.healthcheck(instruction)?,
            Keyword::Maintainer => scope.author = Some(arguments.clone()),
            Keyword::Onbuild => scope.config.on_build.push(instruction.with_heredocs()),
            Keyword::From => return Err("FROM cannot follow ONBUILD".to_owned().into()),
        }
        let origins = froms.into_iter().map(|from| self.origin(from)).collect::<Result<_, _>>()?;
        Ok(Step { location: String::new(), text: instruction.text.clone(), action, origins })
    }
}

//! `/v1/tasks/{ref}/exec`: runs an additional program in a running task. `/v1/tasks/{ref}/attach`: connects to
//! the task's own program.

use serde::{Deserialize, Serialize};
use swarm_gate::remote::request::{EnterAsk, ExecAsk, Reach};
use swarm_model::id::TaskId;
use swarm_runtime::chunk::Size;
use swarm_runtime::{Entrance, Errand, ExecRequest};

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::tasks::session::{Session, Slot};

/// Size limit for all arguments and variables.
const WORDS_MAX: usize = 256 << 10;
/// The prefix of swarm's own variables, which a request may not replace.
const OWN_PREFIX: &str = "SWARM_";

/// The program to run in a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ExecSpec {
    /// Program and arguments.
    pub command: Vec<String>,
    /// Variables in addition to those of the task, each `NAME=VALUE`.
    #[serde(default)]
    pub env: Vec<String>,
    /// `user`, `uid`, `user:group` or `uid:gid`; replaces the user of the task.
    #[serde(default)]
    pub user: Option<String>,
    /// An absolute path; replaces the task's working directory.
    #[serde(default)]
    pub work_dir: Option<String>,
    /// The size of the program's terminal. If it is missing, the program has pipes instead of a terminal.
    #[serde(default)]
    pub terminal: Option<Size>,
    /// Whether the program gets input.
    #[serde(default)]
    pub input: bool,
    /// The sidecar or init container in which the program runs, instead of the task's own container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
}

impl ExecSpec {
    /// The request for the node of a task.
    pub(crate) fn into_reach(mut self) -> Result<impl FnOnce(TaskId) -> Reach, ApiError> {
        let (container, request) = (self.container.take(), self.into_request()?);
        Ok(move |task| match container {
            Some(name) => {
                Reach::Enter(EnterAsk { task, entrance: Entrance::Companion { name, request } })
            }
            None => Reach::Exec(ExecAsk { task, request }),
        })
    }

    fn into_request(self) -> Result<ExecRequest, ApiError> {
        let length: usize = self.command.iter().chain(&self.env).map(String::len).sum();
        if length > WORDS_MAX {
            let over = format!(
                "the arguments and variables total {length} bytes, which is over the limit"
            );
            return Err(ApiError::too_large(format!("{over} of {WORDS_MAX}")));
        }
        if self.command.first().is_none_or(String::is_empty) {
            return Err(ApiError::invalid("Command is empty: name a program"));
        }
        let variable = |text: String| match text.split_once('=') {
            Some((name, _)) if name.starts_with(OWN_PREFIX) => Err(ApiError::invalid(format!(
                "Env: {name} is set by swarm and cannot be replaced"
            ))),
            Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
            Some(_) | None => Err(ApiError::invalid(format!("Env: \"{text}\" is not NAME=VALUE"))),
        };
        Ok(ExecRequest {
            errand: Errand::Run(self.command),
            env: self.env.into_iter().map(variable).collect::<Result<_, _>>()?,
            user: self.user,
            workdir: self.work_dir,
            terminal: self.terminal,
            input: self.input,
        })
    }
}

/// Runs a program in a task.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tasks/{ref}/exec", tag = "tasks", request_body = ExecSpec,
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn exec(api: &Call, reference: &str, spec: ExecSpec) -> Result<Session, ApiError> {
    let read = api.read_unmarked().await?;

    let ask = spec.into_reach()?;
    Slot::reserve(api)?.open(api, &read, reference, ask).await
}

/// Attaches to the input and output of a task whose container has the label `swarm.stdin`.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tasks/{ref}/attach", tag = "tasks",
    params(("ref" = String, Path,
            description = "id, unique prefix of the id, or name like web.1"),
        ("container" = Option<String>, Query, description = "a container of a pod"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn attach_to_task(
    api: &Call,
    reference: &str,
    container: Option<&str>,
) -> Result<Session, ApiError> {
    let read = api.read_unmarked().await?;

    let entrance =
        container.map_or(Entrance::Console, |it| Entrance::ConsoleOf { name: it.to_owned() });
    let ask = |task| Reach::Enter(EnterAsk { task, entrance });
    Slot::reserve(api)?.open(api, &read, reference, ask).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(command: &[&str], env: &[&str]) -> Result<ExecRequest, ApiError> {
        let words = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let (command, env) = (words(command), words(env));
        ExecSpec { command, env, ..ExecSpec::default() }.into_request()
    }

    #[test]
    fn an_invalid_program_is_refused_with_a_hint() {
        let refused = |command: &[&str], env: &[&str], word: &str| {
            let error = spec(command, env).expect_err(word);
            assert!(error.message.contains(word), "{}", error.message);
        };
        refused(&[], &[], "name a program");
        refused(&[""], &[], "name a program");
        refused(&["a"], &["B"], "NAME=VALUE");
        refused(&["a"], &["=B"], "NAME=VALUE");
        refused(&["a"], &["SWARM_TASK_ID=1"], "set by swarm");
        refused(&[&"a".repeat(WORDS_MAX + 1)], &[], "over the limit");
        let made = spec(&["a", ""], &["B=c=d"]).expect("the spec is valid");
        assert_eq!(made.env, [("B".to_owned(), "c=d".to_owned())]);
    }
}

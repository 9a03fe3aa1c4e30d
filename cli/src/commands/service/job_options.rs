//! The options of jobs in `service create` and `service update`.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::restart::RestartCondition;
use swarm_model::schedule::{CatchUp, Cron, Overlap, ScheduleSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::update::UpdatePolicy;

use crate::exit::Failure;

/// Options for jobs. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Job")]
pub(super) struct JobOptions {
    /// Number of tasks of a replicated-job that run at the same time; 0 is all [default: 0]
    #[arg(long, value_name = "N")]
    max_concurrent: Option<u32>,
    /// Time limit of a job's run; after it, the run has failed; 0 is no limit [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    job_deadline: Option<Duration>,
    /// Number of ended runs of a job that are kept [default: 10]
    #[arg(long, value_name = "N")]
    keep_runs: Option<u32>,
    /// Run the job on a cron schedule, like '0 3 * * *' or @daily; with update, '' removes it
    #[arg(
        long,
        value_name = "CRON",
        value_parser = schedule,
        long_help = "Run the job at the times of a cron expression instead of now: minute, hour, \
            day of the month, month and day of the week, like '30 2 * * mon-fri'. An optional \
            leading field sets the seconds. @yearly, @monthly, @weekly, @daily and @hourly are \
            accepted, too. In an update, '' removes the schedule"
    )]
    schedule: Option<Times>,
    /// The time zone of the schedule, like Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// What happens if a run is due while another one is active: skip, allow, replace [default:
    /// skip]
    #[arg(long, value_name = "WORD")]
    overlap: Option<Overlap>,
    /// Which missed runs start later: last, none, all [default: last]
    #[arg(long, value_name = "WORD")]
    catch_up: Option<CatchUp>,
}

/// The value of `--schedule`; `None` for an empty value, which removes the schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Times(Option<Cron>);

fn schedule(text: &str) -> Result<Times, String> {
    if text.trim().is_empty() {
        return Ok(Times(None));
    }
    let cron = text.parse::<Cron>().map_err(|error| error.to_string())?;
    if !cron.is_ever_due() {
        return Err(format!("\"{cron}\" is never due: none of its months has such a day"));
    }
    Ok(Times(Some(cron)))
}

impl JobOptions {
    /// Checks the options for a new service.
    ///
    /// # Errors
    /// When the schedule is empty. An unset shell variable produces an empty schedule, and without this check a
    /// nightly job would then run immediately.
    pub(super) fn check_new(&self) -> Result<(), Failure> {
        match self.schedule {
            Some(Times(None)) => Err(Failure::usage(
                "--schedule is empty: say when the job runs, like '0 3 * * *', or leave the option \
                 out to run it now",
            )),
            Some(Times(Some(_))) | None => Ok(()),
        }
    }

    /// Applies the options to `spec`.
    ///
    /// # Errors
    /// When an option does not apply to the mode of the service.
    pub(super) fn apply(self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if let Some(most) = self.max_concurrent {
            let ServiceMode::ReplicatedJob { max_concurrent, .. } = &mut spec.mode else {
                let mode = spec.mode.word();
                return Err(Failure::usage(format!(
                    "--max-concurrent requires --mode replicated-job, not {mode}"
                )));
            };
            *max_concurrent = most;
        }
        let given = [
            (self.job_deadline.is_some(), "--job-deadline"),
            (self.keep_runs.is_some(), "--keep-runs"),
            (self.schedule.is_some(), "--schedule"),
        ];
        if let Some((_, option)) = given.iter().find(|(is, _)| *is && !spec.mode.is_job()) {
            return Err(Failure::usage(format!(
                "{option} applies only to jobs: use --mode replicated-job or global-job"
            )));
        }
        if let Some(deadline) = self.job_deadline.map(duration::millis) {
            spec.job.deadline_ms = (deadline > 0).then_some(deadline);
        }
        spec.job.keep_runs = self.keep_runs.unwrap_or(spec.job.keep_runs);
        self.apply_schedule(spec)
    }

    /// Applies the options for the schedule.
    fn apply_schedule(self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        match self.schedule {
            Some(Times(None)) => spec.schedule = None,
            Some(Times(Some(cron))) => {
                let given = spec.schedule.take();
                let time_zone = given.as_ref().map_or("UTC", |old| &old.time_zone).to_owned();
                let overlap = given.as_ref().map(|old| old.overlap).unwrap_or_default();
                let catch_up = given.map(|old| old.catch_up).unwrap_or_default();
                spec.schedule = Some(ScheduleSpec { cron, time_zone, overlap, catch_up });
            }
            None => {}
        }
        let more = [
            (self.timezone.is_some(), "--timezone"),
            (self.overlap.is_some(), "--overlap"),
            (self.catch_up.is_some(), "--catch-up"),
        ];
        let given = more.iter().find(|(is, _)| *is);
        match (&mut spec.schedule, given) {
            (Some(schedule), _) => {
                schedule.time_zone = self.timezone.unwrap_or(schedule.time_zone.clone());
                schedule.overlap = self.overlap.unwrap_or(schedule.overlap);
                schedule.catch_up = self.catch_up.unwrap_or(schedule.catch_up);
                Ok(())
            }
            (None, Some((_, option))) => {
                Err(Failure::usage(format!("{option} requires --schedule: say when the job runs")))
            }
            (None, None) => Ok(()),
        }
    }
}

/// Refuses options that do not apply to jobs. `restart` is the restart condition from the command line.
///
/// # Errors
/// When an option does not apply. The message names it.
pub(super) fn check(spec: &ServiceSpec, restart: Option<RestartCondition>) -> Result<(), Failure> {
    if !spec.mode.is_job() {
        return Ok(());
    }
    if restart == Some(RestartCondition::Any) {
        return Err(Failure::usage(
            "--restart-condition any cannot be used with a job: a task that succeeded is never \
             started again; use on-failure or none",
        ));
    }
    if [spec.update, spec.rollback] != [UpdatePolicy::default(); 2] {
        return Err(Failure::usage(
            "--update-... and --rollback-... cannot be used with a job: its tasks are not \
             replaced, because a new version starts a new run",
        ));
    }
    Ok(())
}

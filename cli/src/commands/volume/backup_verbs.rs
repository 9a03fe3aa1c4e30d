//! `swarm volume backup`: the verbs of `swarm backup`, for one volume.

use clap::{Args, Subcommand};

use super::backup::{Backups, Now, RunOptions, base, list};
use super::restore::Restore;
use super::update::Update;
use crate::client::Client;
use crate::exit::{Exit, Failure};

/// Schedule, make, list and restore the backups of a volume
///
/// Without a verb, the command is `now`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
#[command(override_usage = "swarm volume backup [COMMAND] [OPTIONS] <VOLUME>")]
#[command(after_help = "Examples:\n  \
    swarm volume backup update pgdata --backup-to box2\n  \
    swarm volume backup now pgdata\n  \
    swarm volume backup ls pgdata")]
pub(crate) struct Backup {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Name or id
    #[arg(required = true)]
    volume: Option<String>,
    #[command(flatten)]
    options: RunOptions,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Update(Box<Update>),
    Now(Now),
    #[command(visible_alias = "list")]
    Ls(Backups),
    Restore(Restore),
}

impl Backup {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self { verb, volume, options } = self;
        // clap's own check for this would also refuse global options before the verb.
        if verb.is_some() && (volume.is_some() || options != RunOptions::default()) {
            return Err(Failure::usage(
                "write the verb first, as in `swarm volume backup now VOLUME`",
            ));
        }
        let now = volume.map(|volume| Verb::Now(Now { volume, options }));
        match verb.or(now).expect("the parser requires a verb or a volume") {
            Verb::Update(command) => command.run(client).await,
            Verb::Now(Now { volume, options }) => {
                options.run(client, &base(&volume)).await.map_err(|mut failure| {
                    // A verb without a volume is read as the name of a volume.
                    if failure.exit == Exit::NotFound && Verb::has_subcommand(&volume) {
                        failure.message += &format!(
                            "; the verb needs a name: `swarm volume backup {volume} VOLUME`"
                        );
                    }
                    failure
                })
            }
            Verb::Ls(it) => list(client, &base(&it.volume), &it.show).await,
            Verb::Restore(command) => command.run(client).await,
        }
    }
}

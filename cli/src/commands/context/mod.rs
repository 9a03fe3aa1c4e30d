//! `swarm context`: the remote clusters of this user.

mod add;

use clap::Subcommand;
use serde::Serialize;

use crate::context::{self, Context, LOCAL};
use crate::exit::{Failure, for_each};
use crate::global::Global;
use crate::output;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// Manage your logins to remote clusters
///
/// A context has the addresses of a cluster's managers, their CA and your credential. It needs neither root nor a
/// node on this machine. Contexts are stored in ~/.config/swarm/contexts.
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  swarm context add prod SWMCTX-1-...\n  swarm --context prod service ls"
)]
pub(crate) enum ContextCommand {
    Add(add::Add),
    /// List contexts
    #[command(visible_alias = "list", after_help = "Examples:\n  swarm context ls")]
    Ls {
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Choose the context of later commands
    #[command(after_help = "Examples:\n  swarm context use prod\n  swarm context use local")]
    Use {
        /// The context, or `local` for the node of this machine
        name: String,
    },
    /// Remove contexts from this machine
    ///
    /// A copy of the credential stays valid until `swarm access-token rm` revokes it.
    #[command(visible_alias = "remove", after_help = "Examples:\n  swarm context rm prod")]
    Rm {
        /// The contexts
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

const COLUMNS: [Column; 3] = [
    ("Name", "NAME", Cut::No),
    ("Subject", "SUBJECT", Cut::No),
    ("Addresses", "ADDRESSES", Cut::Text),
];

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ContextRow {
    name: String,
    current: bool,
    subject: String,
    addresses: Vec<String>,
}

impl Row for ContextRow {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "Name" if self.current => Some(format!("{} *", self.name)),
            "Addresses" => Some(self.addresses.join(", ")),
            _ => None,
        }
    }
}

impl ContextCommand {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Add(command) => command.run(global).await,
            Self::Ls { show } => list::show(&rows(global)?, &COLUMNS, &show),
            Self::Use { name } => {
                if name != LOCAL {
                    Context::named(&name)?.settings()?;
                }
                context::set_current(&name)?;
                if selected(global).ok().as_ref() != Some(&name) {
                    output::warning(
                        "SWARM_CONTEXT, SWARM_HOST or SWARM_DATA_DIR overrides this choice",
                    );
                }
                output::line(&name)
            }
            Self::Rm { names } => {
                for_each(&names, async |name: String| {
                    Context::named(&name)?.remove()?;
                    output::line(&name)
                })
                .await
            }
        }
    }
}

fn selected(global: &Global) -> Result<String, Failure> {
    Ok(global.context()?.map_or_else(|| LOCAL.to_owned(), |it| it.name))
}

fn rows(global: &Global) -> Result<Vec<ContextRow>, Failure> {
    let selected = selected(global)?;
    let row = |name: String, subject, addresses| ContextRow {
        current: name == selected,
        name,
        subject,
        addresses,
    };
    let mut rows = vec![row(
        LOCAL.to_owned(),
        String::new(),
        global.endpoint().iter().map(ToString::to_string).collect(),
    )];
    for context in Context::all()? {
        match context.settings() {
            Ok(it) => rows.push(row(context.name, it.subject.clone(), it.candidates())),
            Err(failure) => output::warning(&failure.message),
        }
    }
    Ok(rows)
}

//! `swarm stack history` and `rollback`: the releases of a stack.

use clap::Args;
use swarm_model::name::Name;
use swarm_native::types::StackRelease;

use crate::client::Client;
use crate::commands::apply::{Change, ChangeOptions, Declaration};
use crate::exit::Failure;
use crate::global::Global;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// List the last ten releases of a stack
///
/// JSON fields: Number Created Author Images ReturnsTo Failed.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm stack history shop")]
pub(crate) struct History {
    /// Name of the stack
    stack: Name,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 5] = [
    ("Number", "RELEASE", Cut::No),
    ("Created", "CREATED", Cut::No),
    ("Author", "AUTHOR", Cut::No),
    ("Failed", "NOTE", Cut::No),
    ("Images", "IMAGES", Cut::Text),
];

impl Row for StackRelease {
    const KEY: &str = "Number";

    fn cell(&self, field: &str) -> Option<String> {
        let notes = [
            self.returns_to.map(|it| format!("rollback to {it}")),
            self.failed.then(|| "failed".to_owned()),
        ];
        match field {
            "Created" => Some(crate::clock::ago(self.created)),
            "Failed" => Some(Vec::from_iter(notes.into_iter().flatten()).join(", ")),
            "Images" => Some(
                Vec::from_iter(self.images.iter().flat_map(|it| it.split('@').next())).join(", "),
            ),
            _ => None,
        }
    }
}

impl History {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let all: Vec<StackRelease> =
            client.get(&format!("/v1/stacks/{}/releases", self.stack), &[]).await?;
        list::show(&all, &COLUMNS, &self.show)
    }
}

/// Return a stack to an earlier release
///
/// The stack gets the files, variables and images of that release, and loses the objects that came later, except
/// volumes. Jobs do not run again.
///
/// JSON fields: Revision Objects Warnings Plan.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  swarm stack rollback shop\n  swarm stack rollback --to 3 --dry-run shop"
)]
pub(crate) struct Rollback {
    #[command(flatten)]
    release: Release,
    #[command(flatten)]
    change: ChangeOptions,
}

// The release to which a stack returns.
#[derive(Debug, Args)]
pub(crate) struct Release {
    /// Name of the stack
    stack: Name,
    /// Number of the release [default: the last earlier one that did not fail]
    #[arg(long, value_name = "NUMBER")]
    to: Option<u64>,
}

impl Rollback {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        self.release.make(client, global, &self.change).await
    }
}

impl Release {
    /// Makes or plans the rollback.
    pub(crate) async fn make(
        &self,
        client: &Client,
        global: &Global,
        how: &ChangeOptions,
    ) -> Result<(), Failure> {
        let (ChangeOptions { dry_run, format, wait, guard }, to) =
            (how, self.to.map(|it| it.to_string()));
        let query = Vec::from_iter(
            to.as_deref()
                .map(|it| ("to", it))
                .into_iter()
                .chain(dry_run.then_some(("dry-run", "true"))),
        );
        Change {
            request: Declaration::Rollback(&self.stack),
            query: &query,
            guard,
            digest: None,
            format,
            wait,
        }
        .make(client, global)
        .await
    }
}

//! The commands that decide who may do what. Their verbs are short, so each noun has one file.

mod grant;
mod namespace;
mod namespace_options;
mod review;
mod role;
mod shared;
mod token;
mod user;

use clap::Subcommand;

use crate::exit::Failure;
use crate::global::Global;

#[derive(Debug, Subcommand)]
pub(crate) enum Access {
    #[command(subcommand)]
    User(user::User),
    #[command(subcommand)]
    Grant(grant::Grant),
    #[command(subcommand)]
    Role(role::Role),
    #[command(subcommand, name = "access-token")]
    Token(token::Token),
    #[command(subcommand)]
    Namespace(namespace::Namespace),
    CanI(review::CanI),
    Whoami(review::Whoami),
}

impl Access {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, namespace) = (&global.client()?, global.namespace()?);
        match self {
            Self::User(command) => command.run(client, namespace).await,
            Self::Grant(command) => command.run(client, namespace).await,
            Self::Role(command) => command.run(client, namespace).await,
            Self::Token(command) => command.run(client, namespace).await,
            Self::Namespace(command) => command.run(&global.client()?.everywhere()).await,
            Self::CanI(command) => command.run(client).await,
            Self::Whoami(command) => command.run(client).await,
        }
    }
}

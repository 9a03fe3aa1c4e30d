//! `swarm image build`: builds an image from a Dockerfile.

mod request;
mod values;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use swarm_build::Options;
use swarm_options::key_value;

pub(crate) use self::request::Request;
use self::values::{Context, SecretSource};
use crate::client::Client;
use crate::exit::Failure;
use crate::output::line;

/// Build an image from a Dockerfile
///
/// The node runs the steps and keeps their results, so the next build repeats only what has changed. An image that
/// was built on a manager can run on all nodes. Progress goes to stderr, and the id of the image to stdout.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm image build -t app:1 .\n  \
    swarm image build -t app:test --target test --build-arg VERSION=2 --secret id=npm,src=.npmrc .")]
pub(crate) struct Build {
    /// Name of the image; may be repeated
    #[arg(short, long = "tag", value_name = "NAME")]
    tags: Vec<String>,
    /// The Dockerfile; - is stdin [default: Dockerfile or Containerfile in the context]
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// The stage that becomes the image [default: the last one]
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Value of an ARG; NAME alone takes the value from the environment; may be repeated
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    args: Vec<String>,
    /// Label of the image; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = key_value::label)]
    labels: Vec<(String, String)>,
    /// Content for RUN --mount=type=secret; may be repeated
    #[arg(long = "secret", value_name = "id=ID[,src=FILE|,env=NAME]", value_parser = values::secret)]
    secrets: Vec<SecretSource>,
    /// A directory or an image for FROM NAME and --from=NAME; may be repeated
    #[arg(long = "build-context", value_name = "NAME=DIR|docker-image://IMAGE", value_parser = values::context)]
    contexts: Vec<(String, Context)>,
    /// An image whose steps may be reused, such as an earlier build in a registry; may be repeated
    #[arg(long, value_name = "IMAGE")]
    cache_from: Vec<String>,
    /// Merge the layers above the base image into one
    #[arg(long)]
    squash: bool,
    /// Platform of the image, like linux/arm64 [default: that of the node]
    #[arg(long)]
    platform: Option<String>,
    /// Perform all steps, even those whose results are cached
    #[arg(long)]
    no_cache: bool,
    /// Ask registries for newer versions of the base images
    #[arg(long)]
    pull: bool,
    /// Network of RUN
    #[arg(
        long,
        value_enum,
        default_value = "host",
        hide_possible_values = true,
        value_name = "host|none"
    )]
    network: Network,
    /// Additional line of /etc/hosts for RUN; may be repeated
    #[arg(long = "add-host", value_name = "NAME:ADDRESS", value_parser = values::host)]
    hosts: Vec<(String, IpAddr)>,
    /// Show the steps and their output only if the build fails
    #[arg(short, long)]
    quiet: bool,
    /// Directory with the files for COPY; - is a tar archive or a Dockerfile on stdin
    context: PathBuf,
}

/// The network of `RUN`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Network {
    #[value(alias = "default")]
    Host,
    None,
}

impl Build {
    /// Builds the image and shows its id.
    ///
    /// # Errors
    /// When the Dockerfile has a mistake, a file cannot be read, or a step fails.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut contexts = BTreeMap::new();
        for (name, context) in self.contexts {
            let image = match context {
                Context::Image(image) => image,
                Context::Directory(dir) => {
                    let request = Request::of_files(dir, self.platform.clone());
                    format!("context@{}", Box::pin(request.build(client, true)).await?)
                }
            };
            contexts.insert(name, image);
        }
        let options = Options {
            contexts,
            cache_from: self.cache_from,
            squash: self.squash,
            tags: self.tags,
            target: self.target,
            args: self.args.iter().filter_map(|text| values::argument(text)).collect(),
            labels: self.labels.into_iter().collect(),
            platform: self.platform,
            no_cache: self.no_cache,
            pull: self.pull,
            no_network: self.network == Network::None,
            hosts: self.hosts,
            secrets: self.secrets.iter().map(SecretSource::read).collect::<Result<_, _>>()?,
            ..Options::default()
        };
        let request = Request { options, context: self.context, file: self.file };
        line(&Box::pin(request.build(client, self.quiet)).await?)
    }
}

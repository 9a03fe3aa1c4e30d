//! `swarm log-sink`: the servers to which the nodes send their logs.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::Value;
use swarm_manifest::{duration, quantity};
use swarm_model::log_sink::{LogFormat, LogKind, LogSelector};
use swarm_model::name::Name;
use swarm_model::node_name::NodeName;
use swarm_model::units::Bytes;
use swarm_native::types::{LogSinkEntry, LogSinkRequest, Written};

use super::shared::text_file;
use crate::client::{Client, encode};
use crate::exit::{Failure, for_each};
use crate::global::Global;
use crate::output;
use crate::output::inspect::{self, InspectOptions};
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

const PATH: &str = "/v1/log-sinks";

/// Send logs to OTLP, Loki and syslog servers
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  swarm log-sink create central loki https://logs.example\n  swarm log-sink ls"
)]
pub(crate) enum LogSink {
    /// Send the logs of all nodes to a server, from now on
    #[command(
        after_help = "Examples:\n  swarm log-sink create central loki https://logs.example\n  \
        swarm log-sink create security syslog tls://siem.example --select source=audit"
    )]
    #[command(alias = "add")]
    Create {
        /// The name of the sink
        name: Name,
        /// otlp, loki or syslog
        #[arg(value_parser = protocol)]
        protocol: LogFormat,
        /// The server; for syslog with the scheme tcp, tls or udp. With -, the URL is read from stdin
        url: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Change the address, credentials or selector of a sink; no waiting line is lost
    #[command(after_help = "Example:\n  swarm log-sink update central --url https://logs2.example")]
    Update {
        /// The sink
        name: String,
        /// The new server, with its login if it needs one. With -, the URL is read from stdin
        #[arg(long)]
        url: Option<String>,
        /// The new protocol: otlp, loki or syslog
        #[arg(long, value_parser = protocol)]
        protocol: Option<LogFormat>,
        /// Remove a header
        #[arg(long, value_name = "NAME")]
        header_rm: Vec<String>,
        #[command(flatten)]
        settings: Settings,
    },
    /// List sinks, with the lag and the last error of each node
    #[command(visible_alias = "list", after_help = "Example:\n  swarm log-sink ls")]
    Ls {
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Show sinks, without their credentials
    #[command(after_help = "Example:\n  swarm log-sink inspect central")]
    Inspect {
        /// The sinks
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        options: InspectOptions,
    },
    /// Remove sinks, with the lines that wait for them
    #[command(visible_alias = "remove", after_help = "Example:\n  swarm log-sink rm central")]
    Rm {
        /// The sinks
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// Send only some logs: source=tasks|daemon|audit|events, namespace=NAME, service=NAME, label=KEY=VALUE; or
    /// all
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    select: Vec<String>,
    /// Set an HTTP header, like 'X-Scope-OrgID: site7'
    #[arg(long, value_name = "HEADER")]
    header: Vec<String>,
    /// Read headers from a file, one on each line
    #[arg(long, value_name = "FILE")]
    header_file: Option<PathBuf>,
    /// Trust only the CAs in this PEM file; with an empty file, those of each node's machine
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Disk space on each node for lines that wait; 256m for a new sink
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes)]
    buffer: Option<Bytes>,
}

fn protocol(text: &str) -> Result<LogFormat, &'static str> {
    LogFormat::ALL.into_iter().find(|it| it.name() == text).ok_or("use otlp, loki or syslog")
}

fn select(selector: &mut LogSelector, term: &str) -> Option<()> {
    if term != "all" {
        match term.split_once('=').filter(|it| !it.1.is_empty())? {
            ("source", name) => {
                selector.sources.insert(LogKind::ALL.into_iter().find(|it| it.name() == name)?)
            }
            ("namespace", name) => selector.namespaces.insert(name.parse().ok()?),
            ("service", name) => selector.services.insert(name.parse().ok()?),
            ("label", label) => {
                let (key, value) = label.split_once('=')?;
                selector.labels.insert(key.to_owned(), value.to_owned()).is_none()
            }
            _ => return None,
        };
    }
    Some(())
}

impl Settings {
    fn request(
        self,
        url: Option<String>,
        format: Option<LogFormat>,
    ) -> Result<LogSinkRequest, Failure> {
        let mut request = LogSinkRequest {
            url: match url.as_deref() {
                Some("-") => Some(text_file::read("-".as_ref())?.trim().to_owned()),
                _ => url,
            },
            format,
            authorities: self.ca.as_deref().map(text_file::read).transpose()?,
            buffer_bytes: self.buffer.map(|it| it.0),
            ..LogSinkRequest::default()
        };
        for term in &self.select {
            select(request.selector.get_or_insert_default(), term).ok_or_else(|| {
                Failure::usage(format!(
                    "--select {term}: write source=tasks|daemon|audit|events, namespace=NAME, service=NAME, \
                     label=KEY=VALUE or all"
                ))
            })?;
        }
        let file =
            self.header_file.as_deref().map(text_file::read).transpose()?.unwrap_or_default();
        for line in file
            .lines()
            .filter(|it| !it.trim().is_empty())
            .chain(self.header.iter().map(String::as_str))
        {
            let header = line.split_once([':', '=']).filter(|it| !it.1.trim().is_empty());
            let (name, value) =
                header.ok_or_else(|| Failure::usage("write each header like 'NAME: VALUE'"))?;
            request.headers.insert(name.trim().to_lowercase(), value.trim().to_owned());
        }
        Ok(request)
    }
}

impl LogSink {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, path) =
            (&global.client()?.everywhere(), |name: &str| format!("{PATH}/{}", encode(name)));
        match self {
            Self::Create { name, protocol, url, settings } => {
                if let Some(namespace) = global.namespace()?.filter(|_| settings.select.is_empty())
                {
                    return Err(Failure::usage(format!(
                        "a log sink belongs to the whole cluster: add --select namespace={namespace}, \
                         or --select all"
                    )));
                }
                let request = LogSinkRequest {
                    name: Some(name.clone()),
                    ..settings.request(Some(url), Some(protocol))?
                };
                post(client, &path("create"), &request, name.as_str()).await
            }
            Self::Update { name, url, protocol, header_rm, settings } => {
                let mut request = settings.request(url, protocol)?;
                request
                    .headers
                    .extend(header_rm.iter().map(|it| (it.to_lowercase(), String::new())));
                post(client, &(path(&name) + "/update"), &request, &name).await
            }
            Self::Ls { show } => {
                let sinks: Vec<LogSinkEntry> = client.get(PATH, &[]).await?;
                let nodes = if show.quiet { 1 } else { usize::MAX };
                list::show(
                    &sinks.iter().flat_map(|it| rows(it).take(nodes)).collect::<Vec<_>>(),
                    &COLUMNS,
                    &show,
                )
            }
            Self::Inspect { names, options } => {
                let (query, mut found) =
                    (options.stale.then_some(("stale", "true")), Vec::<Value>::new());
                for name in &names {
                    found.push(client.get(&path(name), query.as_slice()).await?);
                }
                inspect::show(&found, &options)
            }
            Self::Rm { names } => {
                let remove = async |name: String| {
                    client.delete(&path(&name), &[]).await?;
                    output::line(&name)
                };
                for_each(&names, remove).await
            }
        }
    }
}

async fn post(
    client: &Client,
    path: &str,
    request: &LogSinkRequest,
    name: &str,
) -> Result<(), Failure> {
    let written: Written = client.post(path, &[], request).await?;
    written.warnings.iter().for_each(|it| output::warning(it));
    output::line(name)
}

const COLUMNS: [Column; 8] = [
    ("Name", "NAME", Cut::No),
    ("Protocol", "PROTOCOL", Cut::No),
    ("Address", "ADDRESS", Cut::No),
    ("Node", "NODE", Cut::No),
    ("Lag", "LAG", Cut::No),
    ("Shipped", "SHIPPED", Cut::No),
    ("Lost", "LOST", Cut::No),
    ("Error", "LAST ERROR", Cut::No),
];

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SinkRow<'a> {
    name: &'a Name,
    protocol: LogFormat,
    address: &'a str,
    node: String,
    lag: Option<String>,
    shipped: Option<u64>,
    lost: Option<u64>,
    error: &'a str,
}

impl Row for SinkRow<'_> {
    const KEY: &'static str = "Name";
}

fn rows(sink: &LogSinkEntry) -> impl Iterator<Item = SinkRow<'_>> {
    sink.nodes.iter().map(|node| {
        let status = node.status.as_ref();
        let hostname_shared =
            sink.nodes.iter().filter(|it| it.hostname == node.hostname).count() > 1;
        SinkRow {
            name: &sink.name,
            protocol: sink.format,
            address: &sink.address,
            node: NodeName { id: node.node_id, hostname: node.hostname.clone(), hostname_shared }
                .to_string(),
            lag: status.map(|it| duration::format(Duration::from_secs(it.lag_ms / 1000))),
            shipped: status.map(|it| it.shipped_lines),
            lost: status.map(|it| it.lost_lines),
            error: status.map_or("the node does not answer", |it| {
                it.last_error.as_deref().unwrap_or_default()
            }),
        }
    })
}

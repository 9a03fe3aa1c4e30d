//! `swarm metrics config`: the scrape jobs for Prometheus, with a token of their own.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use swarm_gate::{digest, new_secret};
use swarm_manifest::duration;
use swarm_model::access::CredentialKind;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_native::types::{
    CredentialEntry, CredentialRequest, GrantEntry, GrantRequest, PortInfo, Written,
};

use crate::client::Client;
use crate::exit::Failure;
use crate::output;

/// The account of the tokens.
const ACCOUNT: &str = "swarm-metrics";
const SECTION: &str = "scrape_configs:";
/// Tenants control what their tasks answer.
const TASK_LIMITS: &str = "  follow_redirects: false
  sample_limit: 20000
  body_size_limit: 16MB
  metric_relabel_configs: [{action: drop, source_labels: [__name__], regex: '(swarm|kube)_.*'}]";

/// Print the scrape jobs for Prometheus
///
/// The jobs contain a new token with the role metrics, for the cluster or for the namespace of -n. The CA of the
/// API's port is written to NAME-ca.pem, beside the file that gets the output or else in the current directory.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm metrics config >> prometheus.yml\n  \
    swarm metrics config --name site7 --no-machine >> prometheus.yml")]
pub(crate) struct Config {
    /// Name of the jobs, and value of the label "cluster"
    #[arg(long, default_value = "swarm")]
    name: Name,
    /// Leave out the node_* series, for machines that run node_exporter
    #[arg(long)]
    no_machine: bool,
    /// Accept tasks that send no Content-Type, as Prometheus 2 does; needs Prometheus 3
    #[arg(long)]
    fallback_protocol: bool,
    /// Lifetime of the token [default: until it is revoked]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ttl: Option<Duration>,
}

impl Config {
    pub(super) async fn run(
        self,
        client: &Client,
        namespace: Option<Namespace>,
    ) -> Result<(), Failure> {
        let port: PortInfo = client.get("/v1/port", &[]).await?;
        let file = fs::read_link("/proc/self/fd/1").ok().filter(|it| it.is_file());
        let (head, indent) = match file.as_ref().and_then(|it| fs::read(it).ok()) {
            Some(bytes) => continuation(&String::from_utf8_lossy(&bytes), self.name.as_str())?,
            None => (String::new(), 2),
        };
        let ca = self.write_ca(file.as_deref(), &port)?;
        let (token, made) = self.issue(client, namespace).await?;
        let lines: Vec<_> =
            self.jobs(&port, &token).lines().map(|it| format!("{:indent$}{it}\n", "")).collect();
        output::raw(format!("{head}\n{}", lines.concat()).as_bytes())?;
        output::note(&format!(
            "wrote {}: keep it beside prometheus.yml, and reload Prometheus",
            ca.display()
        ));
        output::note(&format!(
            "the jobs contain a token: `swarm access-token rm {}` revokes it",
            made.id.short()
        ));
        Ok(())
    }

    /// Debian 12's Prometheus reads a CA only from a file, and runs as its own user.
    fn write_ca(&self, beside: Option<&Path>, port: &PortInfo) -> Result<PathBuf, Failure> {
        let path = beside
            .and_then(Path::parent)
            .unwrap_or(Path::new(""))
            .join(format!("{}-ca.pem", self.name));
        fs::write(&path, &port.certificate)
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o644)))
            .map_err(|error| {
                Failure::failed(format!("cannot write {}: {error}", path.display()))
            })?;
        Ok(path)
    }

    async fn issue(
        &self,
        client: &Client,
        namespace: Option<Namespace>,
    ) -> Result<(String, CredentialEntry), Failure> {
        let subject = namespace
            .as_ref()
            .map_or_else(|| format!("user:{ACCOUNT}"), |it| format!("account:{it}/{ACCOUNT}"));
        let token = new_secret(CredentialKind::Token);
        let request = CredentialRequest {
            subject: Some(subject.clone()),
            kind: CredentialKind::Token,
            digest: digest(token.as_bytes()),
            ttl_ms: self.ttl.map(duration::millis),
            namespace: None,
            description: format!("Prometheus, job {}", self.name),
        };
        let made = client.post("/v1/credentials", &[], &request).await?;
        let grants: Vec<GrantEntry> = client.get("/v1/grants", &[]).await?;
        let grant = GrantRequest {
            subject,
            role: "metrics".to_owned(),
            namespace,
            sites: None,
            offline_ms: None,
        };
        if !grants.iter().any(|it| {
            (&it.subject, &it.role, &it.namespace)
                == (&grant.subject, &grant.role, &grant.namespace)
        }) {
            let _granted: Written = client.post("/v1/grants", &[], &grant).await?;
        }
        Ok((token, made))
    }

    /// Every manager is asked for the targets. Prometheus keeps the last list of a dead manager, so a node can
    /// have two targets. They differ in the label `via`, which only `up` keeps, so no series counts twice.
    fn jobs(&self, port: &PortInfo, token: &str) -> String {
        let name = &self.name;
        let login = |indent: &str| {
            // For discovery, Prometheus 2.42 has no default type.
            let bearer = format!("authorization: {{type: Bearer, credentials: '{token}'}}");
            format!("{indent}{bearer}\n{indent}tls_config: {{ca_file: '{name}-ca.pem'}}")
        };
        let job = |suffix: &str, query: &str| {
            let mut lines = vec![
                format!("- job_name: '{name}{suffix}'"),
                format!("  relabel_configs: [{{target_label: cluster, replacement: '{name}'}}]"),
                "  http_sd_configs:".to_owned(),
            ];
            for manager in &port.managers {
                let url = serde_json::Value::from(format!(
                    "https://{manager}/v1/discovery/prometheus{query}"
                ));
                lines.extend([
                    format!("    - url: {url}\n      refresh_interval: 15s"),
                    login("      "),
                ]);
            }
            lines.join("\n")
        };
        let mut lines = vec![job("", ""), "  scheme: https".to_owned(), login("  ")];
        lines.push("  metric_relabel_configs: [{action: labeldrop, regex: via}]".to_owned());
        lines.extend(self.no_machine.then(|| "  params: {machine: ['false']}".to_owned()));
        lines.push(
            "# Tasks with prometheus.io/scrape. This job must not send them the token.".to_owned(),
        );
        lines.extend([job("-tasks", "?tasks=true"), TASK_LIMITS.to_owned()]);
        // Prometheus 2 refuses a file with this key.
        let fallback = "  fallback_scrape_protocol: PrometheusText0.0.4";
        lines.extend(self.fallback_protocol.then(|| fallback.to_owned()));
        lines.join("\n")
    }
}

/// What must precede jobs that are appended to the configuration `text`, and their indentation.
fn continuation(text: &str, name: &str) -> Result<(String, usize), Failure> {
    let mut lines = text.lines().filter(|it| !it.trim().is_empty() && !it.trim().starts_with('#'));
    let Some(rest) = lines.find_map(|it| it.strip_prefix(SECTION)) else {
        return Ok((format!("\n{SECTION}"), 2));
    };
    let jobs: Vec<&str> = lines.collect();
    if rest.trim().starts_with('[') || jobs.iter().any(|it| !it.starts_with([' ', '-'])) {
        return Err(Failure::failed(
            "the file does not end with the list scrape_configs: move that list to its end",
        ));
    }
    if jobs
        .iter()
        .filter_map(|it| it.split_once("job_name:"))
        .any(|it| it.1.trim_matches([' ', '\'', '"']) == name)
    {
        return Err(Failure::failed(format!(
            "the file already has the job {name}: remove it and {name}-tasks, or choose another --name"
        )));
    }
    Ok((String::new(), jobs.first().map_or(2, |it| it.len() - it.trim_start().len())))
}

//! `swarm role`: named lists of rights.

use clap::Subcommand;
use swarm_access::resources::{self, READS, WRITES};
use swarm_model::access::Rule;
use swarm_model::namespace::Namespace;
use swarm_native::types::{RoleEntry, RoleRequest};

use super::shared::{remove, report, scope};
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::exit::{Exit, Failure};
use crate::output::format::Format;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::output::{self, inspect, table};

/// Manage roles
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  swarm role ls\n  swarm role inspect editor")]
pub(crate) enum Role {
    /// Create a role
    ///
    /// With --namespace, the role can be granted only in that namespace.
    #[command(after_help = "Examples:\n  \
        swarm role create support --rule read:service,task,logs --rule create:exec\n  \
        swarm role create deployer --rule get,update:service:web -n shop")]
    Create {
        /// The name of the role
        name: String,
        /// Verbs and resources as for `swarm can-i`, with commas; `read`, `write` and * stand for several
        #[arg(long = "rule", required = true, value_name = "VERBS:RESOURCES[:NAMES]")]
        rules: Vec<String>,
        /// Replace the rules if the role exists
        #[arg(long)]
        replace: bool,
    },
    /// List roles
    #[command(visible_alias = "list", after_help = "Examples:\n  swarm role ls")]
    Ls {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Show the rules of a role
    #[command(after_help = "Examples:\n  swarm role inspect editor")]
    Inspect {
        /// The role
        name: String,
        /// table, json, or a template like '{{json .Rules}}'
        #[arg(short, long, value_name = "FORMAT")]
        format: Option<Format>,
    },
    /// Remove roles
    #[command(visible_alias = "remove", after_help = "Examples:\n  swarm role rm support")]
    Rm {
        /// The roles
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

const COLUMNS: [Column; 3] = [
    ("Name", "NAME", Cut::No),
    ("Namespace", "NAMESPACE", Cut::No),
    ("BuiltIn", "BUILT IN", Cut::No),
];

impl Row for RoleEntry {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        (field == "Namespace").then(|| scope(self.namespace.as_ref()))
    }
}

impl Role {
    pub(super) async fn run(
        self,
        client: &Client,
        namespace: Option<Namespace>,
    ) -> Result<(), Failure> {
        let all = client.get::<Vec<RoleEntry>>("/v1/roles", &[]);
        match self {
            Self::Create { name, rules, replace } => {
                let rules =
                    rules.iter().map(|it| parse(it)).collect::<Result<Vec<_>, _>>()?.concat();
                if !replace
                    && all
                        .await?
                        .iter()
                        .any(|it| it.name == name && it.namespace == namespace && !it.built_in)
                {
                    return Err(Failure::new(
                        Exit::Conflict,
                        format!("the role {name} exists: use --replace"),
                    ));
                }
                let request = RoleRequest { name, namespace, rules };
                report(&client.post("/v1/roles", &[], &request).await?, &request.name)
            }
            Self::Ls { scope, show } => {
                let namespace = scope.limit(namespace);
                let mut all: Vec<RoleEntry> = scope.client(client).get("/v1/roles", &[]).await?;
                all.retain(|it| {
                    namespace.is_none() || it.namespace.is_none() || it.namespace == namespace
                });
                list::show(&all, &COLUMNS, &show)
            }
            Self::Inspect { name, format } => {
                let all = all.await?;
                let find = |place| all.iter().find(|it| it.name == name && it.namespace == place);
                let role = find(namespace).or_else(|| find(None)).ok_or_else(|| {
                    let missing = || format!("there is no role {name}: see `swarm role ls`");
                    Failure::new(Exit::NotFound, elsewhere(&all, &name).unwrap_or_else(missing))
                })?;
                if let Some(format) = format.filter(|it| *it != Format::Table) {
                    return inspect::one(&serde_json::json!(role), &format);
                }
                let row = |it: &Rule| {
                    [&it.verbs, &it.groups, &it.names, &it.resources]
                        .map(|it| it.join(","))
                        .to_vec()
                };
                let rows: Vec<_> = role.rules.iter().map(row).collect();
                output::exact(&table::render(&["VERBS", "GROUPS", "NAMES", "RESOURCES"], &rows))
            }
            Self::Rm { names } => {
                let namespace = namespace.map(|it| it.to_string());
                let query = namespace.as_deref().map(|it| ("namespace", it));
                let removed = remove(client, "/v1/roles", &names, query.as_slice()).await;
                if removed.is_err() && namespace.is_none() {
                    let all = all.await.unwrap_or_default();
                    let advice = names.iter().filter_map(|name| elsewhere(&all, name));
                    advice.for_each(|it| output::warning(&it));
                }
                removed
            }
        }
    }
}

/// The advice for a role that exists only in namespaces.
fn elsewhere(all: &[RoleEntry], name: &str) -> Option<String> {
    let namesakes = all.iter().filter(|it| it.name == name);
    let options = namesakes.map(|it| Some(format!("-n {}", it.namespace.as_ref()?)));
    let options = options.collect::<Option<Vec<_>>>().filter(|it| !it.is_empty())?;
    Some(format!("the role {name} belongs to a namespace: use {}", options.join(" or ")))
}

/// Parses `--rule`. Each resource gets its own rule, because a rule combines all its groups and resources.
fn parse(text: &str) -> Result<Vec<Rule>, Failure> {
    let invalid = |why: &str| Failure::usage(format!("--rule {text}: {why}"));
    let parts: Vec<Vec<_>> = text.splitn(3, ':').map(|part| part.split(',').collect()).collect();
    let ([words, kinds, names @ ..], false) = (&parts[..], parts.concat().contains(&"")) else {
        return Err(invalid("write VERBS:RESOURCES, like get,list:service"));
    };
    let mut verbs = Vec::new();
    for &word in words {
        match word {
            "read" => verbs.extend(READS),
            "write" => verbs.extend(WRITES),
            _ if word == "*" || READS.contains(&word) || WRITES.contains(&word) => verbs.push(word),
            _ => {
                return Err(invalid(&format!(
                    "the verbs are {}, {}",
                    READS.join(", "),
                    WRITES.join(", ")
                )));
            }
        }
    }
    let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect();
    let rule = |word: &&str| {
        let (whole, part) = word.split_at(word.find('/').unwrap_or(word.len()));
        let (group, resource) = match (resources::of_word(word), whole.split_once('.')) {
            (Some(known), _) => (known.group, known.name.to_owned()),
            (None, Some((plural, group))) => (group, format!("{plural}{part}")),
            (None, None) if whole == "*" => ("*", (*word).to_owned()),
            (None, None) => {
                return Err(invalid(&format!(
                    "{word} is unknown: write a noun like service, or PLURAL.GROUP"
                )));
            }
        };
        Ok(Rule {
            verbs: owned(&verbs),
            groups: owned(&[group]),
            resources: vec![resource],
            names: owned(&names.concat()),
        })
    };
    kinds.iter().map(rule).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_role_of_a_namespace_has_the_option() {
        let role = |name: &str, namespace: Option<&str>| RoleEntry {
            name: name.to_owned(),
            namespace: namespace.map(|it| it.parse().unwrap()),
            rules: Vec::new(),
            built_in: false,
        };
        let all = [role("own", Some("shop")), role("both", None), role("both", Some("shop"))];
        assert!(elsewhere(&all, "own").unwrap().ends_with("use -n shop"));
        assert_eq!((elsewhere(&all, "both"), elsewhere(&all, "none")), (None, None));
    }

    #[test]
    fn rules_name_nouns_or_resources_of_kubernetes() {
        let words = |it: &Rule| {
            [&it.verbs, &it.groups, &it.resources, &it.names].map(|it| it.join(",")).join(" ")
        };
        let rules: Vec<_> =
            parse("read:service,jobs.batch/status:a,b").unwrap().iter().map(words).collect();
        assert_eq!(
            rules,
            ["get,list,watch apps deployments a,b", "get,list,watch batch jobs/status a,b"]
        );
        for text in ["", "get", "get:", "get:service:", "got:service", "get:servise"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

//! Where the pods of a workload run.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::neighbours::{LabelTestSpec, NeighbourSpec, Relation};
use swarm_model::placement::Placement;
use swarm_model::view::View;

use super::draft::Pod;
use crate::cursor::Cursor;
use crate::names::HOSTNAME;
use crate::object_index::pod_labels;
use crate::selector::selects;

const ROLE: &str = "node.role";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The constraints for a node selector.
pub(crate) fn required_by(view: &View, selector: &Cursor<'_>) -> Vec<String> {
    let terms = selector.get("nodeSelectorTerms").items();
    let terms: Vec<_> = terms.iter().map(|it| term(view, it)).filter(|it| !it.is_empty()).collect();
    if terms.is_empty() && !selector.is_empty() {
        selector.refuse("needs a term with an expression");
    }
    match &terms[..] {
        [] => Vec::new(),
        [only] => only.iter().map(|it| formula(&[vec![it.clone()]])).collect(),
        _ => vec![formula(&terms)],
    }
}

impl Pod<'_> {
    pub(super) fn placement(&self) -> Placement {
        let (spec, view) = (&self.spec, self.world.view);
        let (mut required, mut preferred) = (Vec::new(), Vec::new());
        let scheduler = spec.get("schedulerName");
        if !matches!(scheduler.str(), "" | "default-scheduler") {
            scheduler.refuse("not supported: there is one scheduler");
        }
        let name = spec.get("nodeName");
        let names = name.non_empty().map(|_| (HOSTNAME, name.clone()));
        for (label, at) in spec.get("nodeSelector").fields().into_iter().chain(names) {
            required.extend(
                rules(view, &at, label, "In", &[at.str()]).into_iter().map(|it| (it, at.clone())),
            );
        }
        let affinity = spec.get("affinity.nodeAffinity");
        for selector in self.volume_affinities.iter().chain([&affinity.get(REQUIRED)]) {
            required
                .extend(required_by(view, selector).into_iter().map(|it| (it, selector.clone())));
        }
        for at in affinity.get(PREFERRED).items() {
            let rules = Some(term(view, &at.get("preference")))
                .filter(|it| it.len() == 1 || !self.is_older && !it.is_empty());
            preferred.extend(
                rules.map(|it| {
                    (format!("affinity={}:{}", formula(&[it]), at.get("weight").str()), at)
                }),
            );
        }
        // A DaemonSet leaves the nodes that no longer match.
        let mut placement = Placement {
            only_at_start: self.root.key().kind != "DaemonSet",
            // `swarm service scale` must not put a second writer beside the claim.
            max_replicas_per_node: self.adopts_claim().into(),
            ..Placement::default()
        };
        for (label, at) in self.spread(&mut placement) {
            // Spreading by host name needs no preference: pods are always spread over the nodes.
            preferred
                .extend((label != HOSTNAME).then(|| (format!("spread={}", attribute(label)), at)));
        }
        for (rule, at) in required {
            placement
                .constraints
                .extend(rule.parse().map_err(|error| at.refuse(format!("{error}"))));
        }
        for (rule, at) in preferred {
            placement
                .preferences
                .extend(rule.parse().map_err(|error| at.refuse(format!("{error}"))));
        }
        placement
    }

    /// Returns the node labels that the pods are spread over. Also limits the pods to one per node, if their
    /// anti-affinity requires it.
    fn spread(&self, placement: &mut Placement) -> Vec<(&str, Cursor<'_>)> {
        let (mut labels, own) = (Vec::new(), pod_labels(&self.root));
        let mut terms: Vec<_> = self
            .spec
            .get("topologySpreadConstraints")
            .items()
            .into_iter()
            .map(|at| {
                (
                    Relation::Spread,
                    u32::from(at.get("whenUnsatisfiable").str() == "ScheduleAnyway"),
                    at,
                )
            })
            .collect();
        for (relation, field) in [
            (Relation::Apart, "affinity.podAntiAffinity"),
            (Relation::Near, "affinity.podAffinity"),
        ] {
            terms.extend(
                self.spec.get(field).get(REQUIRED).items().into_iter().map(|at| (relation, 0, at)),
            );
            for at in self.spec.get(field).get(PREFERRED).items() {
                terms.push((
                    relation,
                    at.get("weight").count().unwrap_or(1).max(1),
                    at.get("podAffinityTerm"),
                ));
            }
        }
        for (relation, weight, at) in terms {
            let (key, weight) =
                (at.get("topologyKey").str(), u8::try_from(weight).unwrap_or(u8::MAX));
            let rule =
                self.neighbours(&at, &own).map(|it| NeighbourSpec { relation, weight, ..it });
            let is_own = relation == Relation::Apart
                && rule.as_ref().is_some_and(|it| {
                    let is_here = [&*self.root.key().namespace, "*"]
                        .iter()
                        .any(|name| it.namespaces.contains(*name));
                    (is_here || it.namespaces.is_empty())
                        && it.selects(&|key| own.get(key).map(String::as_str))
                });
            // This also counts the pods that are being replaced, unless the rule is for one revision.
            let is_one_per_node = is_own
                && weight == 0
                && key == HOSTNAME
                && (self.is_older || at.get("matchLabelKeys").is_empty());
            placement.max_replicas_per_node |= u32::from(is_one_per_node);
            // Older members can do without the others.
            let is_needed = weight == 0 && relation != Relation::Spread && !is_one_per_node;
            placement.neighbours.extend(rule.filter(|_| is_needed || !self.is_older));
            labels.extend(
                (relation == Relation::Spread || is_own && weight > 0).then_some((key, at)),
            );
        }
        labels
    }

    /// The pods and the domains of a term; `None` if it has no selector.
    fn neighbours(&self, at: &Cursor<'_>, own: &BTreeMap<String, String>) -> Option<NeighbourSpec> {
        let test = |key: &str, values: Vec<&str>, negated| LabelTestSpec {
            key: key.to_owned(),
            values: values.into_iter().map(str::to_owned).collect(),
            negated,
        };
        let given = at.get("labelSelector").given()?;
        let mut selector: Vec<_> =
            given.get("matchLabels").map().iter().map(|it| test(it.0, vec![it.1], false)).collect();
        for it in given.get("matchExpressions").items() {
            selector.push(test(
                it.get("key").str(),
                it.get("values").texts(),
                it.get("operator").str().contains("Not"),
            ));
        }
        for (field, negated) in [("matchLabelKeys", false), ("mismatchLabelKeys", true)] {
            selector.extend(
                at.get(field)
                    .texts()
                    .into_iter()
                    .filter_map(|key| Some(test(key, vec![own.get(key)?], negated))),
            );
        }
        let mut namespaces: BTreeSet<String> =
            at.get("namespaces").texts().into_iter().map(str::to_owned).collect();
        match at.get("namespaceSelector").given() {
            None => {}
            // A tenant sees only its own pods, and must not learn the names of other namespaces.
            Some(it) if it.is_empty() || self.world.view.is_tenant(&self.root.key().home()) => {
                namespaces.extend(["*".to_owned()])
            }
            Some(wanted) => {
                // No namespace has the empty name, so a selector without a match selects no pod.
                namespaces.insert(String::new());
                for it in self.world.of_kind("Namespace", None) {
                    let (mut labels, name) = (it.get("metadata.labels").map(), &it.key().name);
                    labels.insert("kubernetes.io/metadata.name".to_owned(), name.clone());
                    let is_open = name.parse().is_ok_and(|it| !self.world.view.is_tenant(&it));
                    namespaces.extend((is_open && selects(&wanted, &labels)).then(|| name.clone()));
                }
            }
        }
        let key = at.get("topologyKey").str();
        Some(NeighbourSpec {
            selector,
            namespaces,
            domain: if key == HOSTNAME { "node.id".to_owned() } else { attribute(key) },
            max_skew: at.get("maxSkew").count().unwrap_or(1),
            min_domains: at.get("minDomains").count().unwrap_or(0),
            counts_all_nodes: at.get("nodeAffinityPolicy").str() == "Ignore",
            ..NeighbourSpec::default()
        })
    }
}

/// The constraint for alternative terms. A single comparison needs no parentheses.
fn formula(terms: &[Vec<String>]) -> String {
    let text = Vec::from_iter(terms.iter().map(|it| it.join(" && "))).join(" || ");
    if text.contains(['&', '|']) || !text.contains(['=', '<', '>', ' ']) {
        format!("({text})")
    } else {
        text
    }
}

/// The node attribute that corresponds to a Kubernetes node label.
fn attribute(label: &str) -> String {
    match label.strip_prefix("beta.").unwrap_or(label) {
        HOSTNAME | "metadata.name" => "node.hostname".to_owned(),
        "kubernetes.io/os" => "node.platform.os".to_owned(),
        "kubernetes.io/arch" => "node.platform.arch".to_owned(),
        "node-role.kubernetes.io/control-plane" | "node-role.kubernetes.io/master" => {
            ROLE.to_owned()
        }
        _ => format!("node.labels.{label}"),
    }
}

/// The constraints for the expressions of a node selector term.
fn term(view: &View, term: &Cursor<'_>) -> Vec<String> {
    let all = [term.get("matchExpressions").items(), term.get("matchFields").items()].concat();
    let of = |at: &Cursor<'_>| {
        rules(view, at, at.get("key").str(), at.get("operator").str(), &at.get("values").texts())
    };
    all.iter().flat_map(of).collect()
}

/// The constraints for one expression.
fn rules(
    view: &View,
    at: &Cursor<'_>,
    label: &str,
    operator: &str,
    values: &[&str],
) -> Vec<String> {
    let attribute = attribute(label);
    if values.iter().chain([&label]).any(|it| it.contains(['&', '|', ',', '(', ')', '='])) {
        at.refuse("may only have letters, digits, '-', '_' and '.'");
    }
    if let ("node.hostname", "In", [name]) = (attribute.as_str(), operator, values)
        && let Some(node) = view.node_named(name)
        && view
            .nodes
            .values()
            .filter(|it| it.description.hostname == node.description.hostname)
            .count()
            > 1
    {
        return vec![format!("node.id=={}", node.id)];
    }
    let written = values.iter().flat_map(|value| match (*value, attribute.as_str()) {
        ("", _) => vec!["''"],
        ("amd64", "node.platform.arch") => vec!["amd64", "x86_64"],
        ("arm64", "node.platform.arch") => vec!["arm64", "aarch64"],
        (value, _) => vec![value],
    });
    let values: Vec<&str> = written.collect();
    match (operator, &values[..]) {
        ("In" | "Exists", _) if attribute == ROLE => vec![format!("{ROLE}==manager")],
        ("NotIn" | "DoesNotExist", _) if attribute == ROLE => vec![format!("{ROLE}!=manager")],
        ("In", [value]) => vec![format!("{attribute}=={value}")],
        ("In", _) => vec![format!("{attribute} in {}", values.join(","))],
        ("NotIn", _) => values.iter().map(|value| format!("{attribute}!={value}")).collect(),
        ("Exists", []) => vec![attribute.clone()],
        ("DoesNotExist", []) => vec![format!("!{attribute}")],
        ("Gt", [value]) => vec![format!("{attribute}>{value}")],
        ("Lt", [value]) => vec![format!("{attribute}<{value}")],
        _ => {
            at.refuse(format!("{operator} does not take {} values", values.len()));
            Vec::new()
        }
    }
}

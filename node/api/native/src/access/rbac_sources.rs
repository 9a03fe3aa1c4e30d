//! The reverse of [`rbac`](super::rbac): a native change of access also changes the bindings and roles from which
//! the entries came. Otherwise the next write of such an object would undo the change.

use serde::Deserialize as _;
use serde_json::{Value, json};
use swarm_gate::Pass;
use swarm_model::access::{AccessEdit, Grantee, RoleName, Rule};
use swarm_model::edit::{Edit, Query};
use swarm_model::namespace::Namespace;
use swarm_model::resource::{Resource, ResourceKey, ResourceSpec};
use swarm_model::view::View;

use super::rbac::{Reference, account_name, namespace, role_name};

/// Changes of Kubernetes objects, and a warning for each.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) edits: Vec<Edit>,
    pub(super) warnings: Vec<String>,
}

impl Sources {
    /// The changes that go with `edits`.
    pub(super) fn of_edits(pass: &Pass, edits: &[AccessEdit]) -> Self {
        let (view, mut all) = (pass.access_sources(), Self::default());
        let access = &view.access;
        for edit in edits {
            match edit {
                AccessEdit::RemoveGrant(id) => {
                    let found = access.grants().get(id).filter(|it| it.binding.is_some());
                    let Some(grant) = found else { continue };
                    all.unbind(pass, &view, &|key, subject| {
                        grant.binding.as_ref() == Some(&key.name)
                            && grant.namespace == namespace(key)
                            && grantee(&view, key, subject).as_ref() == Some(&grant.to)
                    });
                }
                AccessEdit::RemoveAccount(id) => all.unbind(pass, &view, &|key, subject| {
                    grantee(&view, key, subject) == Some(Grantee::Account(*id))
                }),
                AccessEdit::PutRole(role, rules) => all.redefine(&view, role, Some(rules)),
                AccessEdit::RemoveRole(role) => all.redefine(&view, role, None),
                AccessEdit::AddAccount(_)
                | AccessEdit::AddCredential(_)
                | AccessEdit::RemoveCredential(_)
                | AccessEdit::AddGrant(_)
                | AccessEdit::KeepHome(..) => {}
            }
        }
        all
    }

    /// Takes the accounts of a namespace out of the bindings elsewhere, which a later namesake would inherit.
    pub(super) fn of_namespace(pass: &Pass, name: &Namespace) -> Self {
        let (view, mut all) = (pass.access_sources(), Self::default());
        let members = Some(Grantee::ServiceAccounts(Some(name.clone())));
        all.unbind(pass, &view, &|key, subject| {
            let home = account_name(subject, key).and_then(|it| it.namespace);
            namespace(key).as_ref() != Some(name)
                && (home.as_ref() == Some(name) || grantee(&view, key, subject) == members)
        });
        all
    }

    /// Removes subjects from the bindings in the places where the caller may write.
    fn unbind(
        &mut self,
        pass: &Pass,
        view: &View,
        goes: &dyn Fn(&ResourceKey, &Reference) -> bool,
    ) {
        let kinds = ["RoleBinding", "ClusterRoleBinding"].into_iter();
        for record in kinds.flat_map(|kind| view.resources.of_kind(kind, None)) {
            let (key, mut body) = (&record.spec.key, body(record));
            let Some(Value::Array(subjects)) = body.get_mut("subjects") else { continue };
            let count = subjects.len();
            subjects.retain(|it| !Reference::deserialize(it).is_ok_and(|it| goes(key, &it)));
            if subjects.len() == count {
                continue;
            }
            if pass.rights().writes_in(namespace(key).as_ref()) {
                self.store(view, record, Some(body));
            } else {
                let warning = "a binding elsewhere still names this subject: ask an administrator";
                self.warnings.push(warning.to_owned());
            }
        }
    }

    fn redefine(&mut self, view: &View, role: &RoleName, rules: Option<&[Rule]>) {
        let kind = if role.namespace.is_some() { "Role" } else { "ClusterRole" };
        let mut all = view.resources.of_kind(kind, role.namespace.as_ref().map(Namespace::as_str));
        let found = all.find(|it| role_name(role.namespace.clone(), &it.spec.key.name) == *role);
        let Some(record) = found else { return };
        let rule = |it: &Rule| {
            let mut rule =
                json!({"verbs": it.verbs, "apiGroups": it.groups, "resources": it.resources});
            if !it.names.is_empty() {
                rule["resourceNames"] = json!(it.names);
            }
            rule
        };
        let changed = rules.map(|rules| {
            let mut body = body(record);
            if let Some(fields) = body.as_object_mut() {
                fields.insert("rules".to_owned(), rules.iter().map(rule).collect());
            }
            body
        });
        self.store(view, record, changed);
    }

    /// Replaces the body of `record`, or removes the record.
    fn store(&mut self, view: &View, record: &Resource, body: Option<Value>) {
        let key = &record.spec.key;
        let (query, place) = (Query::Resource(key.clone()), namespace(key));
        let premise = (query.clone(), view.digest(&query));
        match self.edits.first_mut() {
            Some(Edit::Require { premises }) => premises.push(premise),
            _ => self.edits.push(Edit::Require { premises: vec![premise] }),
        }
        self.edits.push(match body {
            Some(body) => {
                let spec = ResourceSpec { body: body.to_string().into(), ..record.spec.clone() };
                Edit::PutResource { id: record.id, spec: Box::new(spec) }
            }
            None => Edit::RemoveResource { key: key.clone() },
        });
        let place = place.map(|it| format!(" in {it}")).unwrap_or_default();
        self.warnings.push(format!(
            "this also changes the {} {}{place}: change its manifest, or the next apply undoes this",
            key.kind, key.name
        ));
    }
}

fn body(record: &Resource) -> Value {
    serde_json::from_str(&record.spec.body).unwrap_or_default()
}

fn grantee(view: &View, binding: &ResourceKey, subject: &Reference) -> Option<Grantee> {
    if subject.kind == "Group" {
        return Grantee::group(&subject.name);
    }
    view.access.account_named(&account_name(subject, binding)?).map(|it| Grantee::Account(it.id))
}

//! The rights of one caller, and the function that decides each action.

use std::sync::Arc;

use swarm_model::access::{ADMIN, Access, AccountName, Credential, Grantee, Rule};
use swarm_model::actor::{Signed, User};
use swarm_model::cluster::WorkerChanges;
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use swarm_model::node::Role;
use swarm_model::tenant::{Namespaces, Tenant};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::action::Action;
use crate::caller::{Caller, credential_of};
use crate::denial::Denial;
use crate::granted::Granted;
use crate::hub::{Limit, extended};
use crate::resources::{
    ATTACH, BACKUPS, BUILDS, CLUSTER, CONFIGS, CREATE, DELETE, EXEC, FORWARD, GET, IMAGES,
    JOIN_TOKENS, LIST, LOGINS, NODES, OF_FEDERATION, PATCH, PROGRAMS, PULL, PUSH, RECOVERY,
    SERVICES, SITE_PROXY, UPDATE, VOLUME_DATA, WRITES,
};
use crate::roles;

pub(crate) const READ_ONLY: &str =
    "this node is a worker, where the dashboard has at most the role viewer: use a manager";

/// What a caller may do through one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rights {
    caller: Caller,
    credential: Option<Arc<Credential>>,
    pub(crate) granted: Granted,
    /// The namespace in which the caller's account has got its first grants.
    home: Option<Namespace>,
    /// When the rights were looked up.
    pub(crate) at: Timestamp,
    /// The cluster's setting if the node is a worker; `None` on a manager.
    worker: Option<WorkerChanges>,
    /// Whether the request comes from a session of the dashboard.
    is_session: bool,
    pub(crate) namespaces: Namespaces,
    /// Set if the caller acts for this site's hub.
    pub(crate) hub: Option<Arc<Limit>>,
}

impl Rights {
    /// The rights of `caller` for requests to `node`.
    ///
    /// # Errors
    /// When the caller's credential is no longer valid.
    pub fn of(view: &View, node: NodeId, caller: &Caller, now: Timestamp) -> Result<Self, Denial> {
        let access = &*view.access;
        let (mut hub, mut home) = (None, None);
        let (granted, credential) = match caller {
            Caller::Anonymous => (Granted::default(), None),
            Caller::Owner { .. } => {
                (Granted(Vec::from_iter(roles::built_in(ADMIN).map(|it| (None, it.clone())))), None)
            }
            Caller::Group { .. } => (Granted::of(access, Grantee::SocketGroup), None),
            Caller::Hub(from) => {
                let (limit, granted, namespace) = Limit::apply(view, from, now)?;
                (hub, home) = (Some(limit), Some(namespace));
                (granted, None)
            }
            // The serving node has applied the hub's rules. The leader knows only the site's limit.
            Caller::Account(User {
                signed: Some(it @ (Signed::Hub | Signed::Release)), ..
            }) => {
                let limit = hub.insert(Limit::of(view, *it == Signed::Release)?);
                (extended(view, limit.most.clone()), None)
            }
            Caller::Account(user) => {
                let mut found = credential_of(view, user, now)?;
                let mut granted = Granted::of(access, Grantee::Account(found.account));
                found.login = access.login_of(&found).cloned();
                for group in found.login.iter().flat_map(|it| &it.groups) {
                    granted.0.extend(Granted::of(access, Grantee::Group(group.clone())).0);
                }
                // A grant to all accounts does not move an account's requests to another namespace.
                home = granted.only_place().cloned();
                if let Ok(name) = user.name.parse() {
                    let groups = found.login.as_ref().map_or(&[][..], |it| &it.groups);
                    granted.0.extend(Granted::shared(access, &view.namespaces, &name, groups).0);
                }
                (granted, Some(Arc::new(found)))
            }
        };
        let is_manager = view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager);
        let setting = view
            .cluster
            .as_ref()
            .filter(|_| !view.nodes.is_witness(node))
            .map_or(WorkerChanges::Refuse, |it| it.spec.worker_changes);
        Ok(Self {
            caller: caller.clone(),
            home: credential.as_ref().and_then(|it| access.home_of(it.account).cloned()).or(home),
            hub: hub.map(Arc::new),
            credential,
            granted,
            at: now,
            worker: (!is_manager).then_some(setting),
            is_session: false,
            namespaces: view.namespaces.clone(),
        })
    }

    /// The rights of a session of the dashboard. It is not on the socket, and on a worker at most a viewer.
    #[must_use]
    pub fn of_session(mut self) -> Self {
        self.is_session = true;
        let Some(viewer) = roles::built_in("viewer").filter(|_| self.is_on_worker()) else {
            return self;
        };
        for (_, rules) in &mut self.granted.0 {
            *rules = Self::within(rules, viewer);
        }
        self
    }

    /// The part of `rules` that `limit` allows, too. A rule that exceeds the limit is left out as a whole.
    pub(crate) fn within(rules: &Arc<[Rule]>, limit: &Arc<[Rule]>) -> Arc<[Rule]> {
        let [own, most] = [rules, limit]
            .map(|it| Self { granted: Granted(vec![(None, it.clone())]), ..Self::default() });
        if own.lacking(None, limit).is_none() {
            return limit.clone();
        }
        let is_within = |it: &&Rule| most.lacking(None, std::slice::from_ref(*it)).is_none();
        rules.iter().filter(is_within).cloned().collect()
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.is_session && self.is_on_worker()
    }

    /// The rights that `subject` has on a manager.
    pub fn of_subject(access: &Access, subject: Grantee) -> Self {
        Self::of_subjects(access, access.subject(subject.clone()), [subject].into_iter())
    }

    /// The rights that the user `name` has on a manager through the grants of `subjects`.
    pub fn of_subjects(
        access: &Access,
        name: String,
        subjects: impl Iterator<Item = Grantee>,
    ) -> Self {
        let mut granted = Granted::default();
        granted.0.extend(subjects.flat_map(|it| Granted::of(access, it).0));
        let user = User { name, credential: Default::default(), signed: None };
        Self { caller: Caller::Account(user), granted, ..Self::default() }
    }

    /// Adds the grants that the account shares with all others, by the tenants that `asker` knows.
    #[must_use]
    pub fn with_shared_grants(mut self, access: &Access, asker: &Self, groups: &[String]) -> Self {
        if let Ok(name) = self.caller.to_string().parse() {
            self.granted.0.extend(Granted::shared(access, &asker.namespaces, &name, groups).0);
        }
        self
    }

    /// Makes these rights decide with the tenants that `other` knows.
    #[must_use]
    pub fn with_tenants_of(self, other: &Self) -> Self {
        Self { namespaces: other.namespaces.clone(), ..self }
    }

    /// The tenant that had the name `namespace` when the rights were looked up.
    pub fn tenant(&self, namespace: Option<&Namespace>) -> Option<Tenant> {
        self.namespaces.tenant(namespace?)
    }

    /// Whether a grant in `place` can allow `action` on images. A grant in a tenant covers only its own images.
    pub fn reaches_images(&self, place: Option<&Namespace>, action: &Action) -> bool {
        let tenant = self.tenant(action.namespace.as_ref());
        place.is_none() || self.tenant(place) == tenant && (tenant.is_some() || action.is_shared())
    }

    fn is_granted(&self, action: &Action) -> bool {
        if !action.is_on_images() {
            return self.granted.allows(action);
        }
        self.granted.0.iter().any(|(place, rules)| {
            self.reaches_images(place.as_ref(), action) && rules.iter().any(|it| action.matches(it))
        })
    }

    /// The caller.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The groups that the identity provider has stated.
    pub fn groups(&self) -> &[String] {
        self.credential().and_then(|it| it.login.as_ref()).map_or(&[], |it| &it.groups)
    }

    /// The subjects whose grants apply.
    pub fn grantees(&self) -> impl Iterator<Item = Grantee> {
        let group = matches!(self.caller, Caller::Group { .. }).then_some(Grantee::SocketGroup);
        let own = self.credential().map(|it| Grantee::Account(it.account)).or(group);
        own.into_iter().chain(self.groups().iter().cloned().map(Grantee::Group))
    }

    /// The credential in use.
    pub fn credential(&self) -> Option<&Credential> {
        self.credential.as_deref()
    }

    /// Whether the caller has every right that can be granted.
    pub fn is_admin(&self) -> bool {
        self.granted.is_admin()
    }

    /// Whether the node is a worker.
    pub fn is_on_worker(&self) -> bool {
        self.worker.is_some()
    }

    /// The namespace of requests that name none: that of the credential, or else the one that has all grants.
    pub fn home(&self) -> Option<&Namespace> {
        if self.hub.is_some() {
            return self.home.as_ref().filter(|it| !it.is_default());
        }
        self.credential()
            .and_then(|it| it.namespace.as_ref())
            .or(self.home.as_ref())
            .or_else(|| self.granted.only_place())
    }

    /// The tenant of a service account, or the one in which a user has got its first grants and still has some.
    /// Neither a credential nor a grant by another tenant changes it.
    pub fn home_tenant(&self) -> Option<Namespace> {
        let account = self.caller.to_string().parse::<AccountName>().ok();
        let has_grants = |home: &_| self.granted.0.iter().any(|it| it.0.as_ref() == Some(home));
        let home = account.and_then(|it| it.namespace).or(self.home.clone().filter(has_grants));
        home.filter(|it| self.tenant(Some(it)).is_some())
    }

    /// Whether the caller has no grant.
    pub fn is_empty(&self) -> bool {
        self.granted.0.is_empty()
    }

    /// The rules that apply in `namespace`; for `None`, those that apply in the whole cluster.
    pub fn rules(&self, namespace: Option<&Namespace>) -> impl Iterator<Item = &Rule> {
        let applying = self
            .granted
            .0
            .iter()
            .filter(move |(place, _)| place.is_none() || place.as_ref() == namespace);
        applying.flat_map(|(_, rules)| rules.iter())
    }

    /// Decides one action.
    ///
    /// # Errors
    /// A refusal that names the missing grant, or the place where the action is possible.
    pub fn check(&self, action: &Action) -> Result<(), Denial> {
        self.check_place(action)?;
        if self.is_granted(action) { Ok(()) } else { Err(self.missing(action)) }
    }

    /// Whether [`Self::check`] accepts `action`.
    pub fn allows(&self, action: &Action) -> bool {
        self.is_granted(action) && self.check_place(action).is_ok()
    }

    /// The limits that no grant lifts: they depend on the node and on how the caller has reached it.
    pub(crate) fn check_place(&self, action: &Action) -> Result<(), Denial> {
        let is_on = |all: &[_]| all.iter().any(|it| action.is_on(*it));
        let Action { verb, resource, .. } = action;
        let owner = || format!("only root and the node's own user may {verb} {resource}");
        // These actions give as much as the right to change services, and the leader never sees them.
        let is_like_a_deploy =
            || is_on(&[BUILDS, PUSH, LOGINS]) || action.is_on(VOLUME_DATA) && verb == DELETE;
        let reason = match (&self.caller, self.worker) {
            (Caller::Anonymous, _) => return Err(Denial::Anonymous),
            (Caller::Owner { .. }, _) if !self.is_session => return Ok(()),
            _ if self.is_read_only() && !action.is_read() => READ_ONLY.to_owned(),
            _ if !action.is_read() && is_on(&[BACKUPS, RECOVERY, PROGRAMS]) => {
                format!("{}, and only on the node's socket", owner())
            }
            (Caller::Hub(_), _)
                if action.is_on(SITE_PROXY) || !action.is_read() && is_on(&OF_FEDERATION) =>
            {
                format!(
                    "a hub may not {verb} {resource} on its sites: run the command on the site itself"
                )
            }
            (Caller::Account(_) | Caller::Hub(_), Some(_)) if !action.is_read() => {
                "this node is a worker, where accounts can only read: connect to a manager"
                    .to_owned()
            }
            (_, Some(WorkerChanges::Refuse)) if is_like_a_deploy() => {
                format!("{} on a worker: run the command on a manager", owner())
            }
            (
                Caller::Account(_) | Caller::Hub(_) | Caller::Group { .. } | Caller::Owner { .. },
                _,
            ) => return Ok(()),
        };
        Err(Denial::Forbidden(reason))
    }

    /// Answers `can-i`: [`Self::check`], and then what other nodes refuse a worker.
    ///
    /// # Errors
    /// The reason why the action would be refused.
    pub fn predict(&self, action: &Action) -> Result<(), Denial> {
        self.check(action)?;
        let is_on = |all: &[_]| all.iter().any(|it| action.is_on(*it));
        let elsewhere = "this node is a worker: use a manager";
        let reason = match self.worker {
            _ if action.verb == "impersonate" => "impersonation is not supported",
            None => return Ok(()),
            Some(_) if is_on(&[EXEC, ATTACH, FORWARD]) => {
                "this node is a worker, which only reaches its own pods"
            }
            Some(_) if is_on(&[JOIN_TOKENS]) => elsewhere,
            Some(_) if action.is_read() || is_on(&[IMAGES, PULL, PUSH, BUILDS]) => return Ok(()),
            Some(WorkerChanges::Allow) if !is_on(&[NODES, CLUSTER]) && action.resource != "*" => {
                return Ok(());
            }
            Some(WorkerChanges::Allow | WorkerChanges::Refuse) => elsewhere,
        };
        Err(Denial::Forbidden(reason.to_owned()))
    }

    /// Decides whether the caller sees the values of the Secret that `get` names.
    ///
    /// # Errors
    /// Without the right to get or list it, and always for the socket's group.
    pub fn check_values(&self, get: &Action) -> Result<(), Denial> {
        if matches!(self.caller, Caller::Group { .. }) {
            return Err(Denial::Forbidden(
                "only root and the node's own user may read secrets".to_owned(),
            ));
        }
        if self.allows(&get.with_verb(LIST)) { Ok(()) } else { self.check(get) }
    }

    /// Whether the caller gets placeholders for the [values](crate::values) of the object that `get` names.
    pub fn hides(&self, get: &Action) -> bool {
        self.granted.hides(get)
    }

    /// Whether [`Self::hides`] may be true for any object.
    pub fn may_hide(&self) -> bool {
        self.granted.may_hide()
    }

    /// Whether the caller sees the values of all services and configs in `namespace`.
    pub fn sees_values(&self, namespace: Option<&Namespace>) -> bool {
        let gets = [SERVICES, CONFIGS].map(|it| Action::new(GET, it, namespace));
        gets.iter().all(|it| self.allows(it) && !self.hides(it))
    }

    /// Whether requests to registries may use the logins that serve `namespace`. A caller who may deploy could
    /// read any image by running it.
    pub fn may_use_logins(&self, namespace: &Namespace) -> bool {
        let logins = Action::new(GET, LOGINS, Some(namespace));
        let deploys = |verb| {
            let places = self.granted.namespaces(&Action::new(verb, SERVICES, None));
            places.is_none_or(|all| all.iter().any(|it| self.reaches_images(Some(it), &logins)))
        };
        self.check_place(&logins).is_ok()
            && (self.is_granted(&logins) || [CREATE, UPDATE, PATCH].into_iter().any(deploys))
    }

    /// Decides whether a spec for `namespace` may make the node contact registries.
    ///
    /// # Errors
    /// When the caller may neither pull nor deploy there.
    pub fn check_lookup(&self, namespace: &Namespace) -> Result<(), Denial> {
        let on = |verb, resource| Action::new(verb, resource, Some(namespace));
        let others = [
            (CREATE, PULL),
            (CREATE, crate::resources::TASKS),
            (CREATE, SERVICES),
            (PATCH, SERVICES),
        ];
        if others.into_iter().any(|(verb, resource)| self.allows(&on(verb, resource))) {
            return Ok(());
        }
        self.check(&on(UPDATE, SERVICES))
    }

    /// Whether a deploy to `namespace` may look for existing data in the folders of nodes.
    pub fn may_survey(&self, namespace: &Namespace) -> bool {
        !matches!(self.caller, Caller::Group { .. })
            && self.allows(&Action::new(CREATE, SERVICES, Some(namespace)))
    }

    /// Whether the caller may change anything in `namespace`.
    pub fn writes_in(&self, namespace: Option<&Namespace>) -> bool {
        self.rules(namespace)
            .flat_map(|it| &it.verbs)
            .any(|it| it == "*" || WRITES.contains(&&**it))
    }

    /// Whether the caller may change anything in any namespace.
    pub fn writes(&self) -> bool {
        self.granted.0.iter().any(|(place, _)| self.writes_in(place.as_ref()))
    }

    /// An action that `rules` allow in `namespace`, but the caller's own rules there do not.
    pub(crate) fn lacking(&self, namespace: Option<&Namespace>, rules: &[Rule]) -> Option<Action> {
        let own: Vec<&Rule> = self.rules(namespace).collect();
        // A role that hides values does not cover one that shows them.
        let covering = self.granted.0.iter().filter(|(place, own)| {
            (place.is_none() || place.as_ref() == namespace)
                && (roles::hide_values(rules) || !roles::hide_values(own))
        });
        let covering: Vec<&Rule> = covering.flat_map(|it| it.1.iter()).collect();
        for rule in rules.iter().filter(|rule| !self.is_admin() && !covering.contains(rule)) {
            let names = rule.names.iter().map(Some).chain(rule.names.is_empty().then_some(None));
            for (verb, group) in
                rule.verbs.iter().flat_map(|verb| rule.groups.iter().map(move |it| (verb, it)))
            {
                for (resource, name) in
                    rule.resources.iter().flat_map(|it| names.clone().map(move |name| (it, name)))
                {
                    let [verb, group, resource] =
                        [verb, group, resource].map(|it| it.clone().into());
                    let action = Action {
                        verb,
                        group,
                        resource,
                        name: name.cloned(),
                        namespace: namespace.cloned(),
                    };
                    let has_values = roles::VALUES.iter().any(|it| action.matches(it));
                    let own = if has_values { &covering } else { &own };
                    if !own.iter().any(|rule| action.matches(rule)) {
                        return Some(action);
                    }
                }
            }
        }
        None
    }

    /// Whether these rights include all that was granted in `earlier`.
    pub fn include(&self, earlier: &Self) -> bool {
        self.granted == earlier.granted
            || earlier
                .granted
                .0
                .iter()
                .all(|(place, rules)| self.lacking(place.as_ref(), rules).is_none())
    }
}

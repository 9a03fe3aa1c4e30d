//! Passes: the node as one request of one caller may see and use it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use swarm_access::resources::{EVENTS, WATCH};
use swarm_access::{Action, Caller, Denial, Lens, Need, Rights, Selection};
use swarm_model::access::Access;
use swarm_model::actor::Actor;
use swarm_model::event::Event;
use swarm_model::id::{ObjectId, TaskId};
use swarm_model::meta::Revision;
use swarm_model::namespace::Namespace;
use swarm_model::place::Place;
use swarm_model::tenant::Tenant;
use swarm_model::view::View;
use swarm_state::feed::Gone;
use tokio::time::{Instant, sleep};

use crate::entrance::Gate;
use crate::window::Window;

/// How often an open stream checks its caller's credential and grants.
const RECHECK: Duration = Duration::from_millis(400);

/// The time from which the checks of all streams count.
#[derive(Default)]
struct Beat(OnceLock<Instant>);

/// The node, limited to what one request may see and change.
#[derive(Debug)]
pub struct Pass {
    pub(crate) gate: Gate,
    caller: Caller,
    rights: Arc<Rights>,
    selection: Selection,
    lens: Lens,
    /// Whether the request was admitted for the objects that it names. The routes that its handler calls then
    /// need no rights of their own, but changes are still judged.
    pub(crate) is_named: bool,
    window: OnceLock<Arc<Window>>,
}

impl Pass {
    /// A pass that shows what `caller` may read; nothing if the credential is not valid. Without a `selection`,
    /// the caller's default applies.
    pub(crate) fn new(gate: Gate, caller: Caller, selection: Option<Selection>) -> Self {
        let rights = Arc::new(gate.rights(&caller).unwrap_or_default());
        let home = || rights.home().cloned().map_or(Selection::Global, Selection::One);
        let selection = match selection.unwrap_or_else(home) {
            Selection::One(name) => Selection::One(rights.meant(&name)),
            other @ (Selection::Global | Selection::All) => other,
        };
        let lens = Lens::readable(&rights, selection.clone());
        Self { gate, caller, rights, selection, lens, is_named: false, window: OnceLock::new() }
    }

    /// A pass of the same caller in other namespaces; for `None`, in the caller's default.
    #[must_use]
    pub fn selecting(&self, selection: Option<Selection>) -> Self {
        Self::new(self.gate.clone(), self.caller.clone(), selection)
    }

    fn with(&self, rights: Arc<Rights>, lens: Lens, is_named: bool) -> Self {
        let (gate, caller) = (self.gate.clone(), self.caller.clone());
        let selection = if is_named { Selection::All } else { self.selection.clone() };
        Self { gate, caller, rights, selection, lens, is_named, window: OnceLock::new() }
    }

    /// The pass for a route.
    ///
    /// # Errors
    /// When the credential is no longer valid, or the caller lacks what the route needs.
    pub fn admit(&self, need: Need) -> Result<Self, Denial> {
        let rights = self.current_rights()?;
        let lens = match self.is_named {
            true if rights.include(&self.rights) => self.lens.clone(),
            true => return Err(Denial::Forbidden(format!("{} has lost a grant", self.caller))),
            false => swarm_access::admit(&rights, need, &self.selection)?,
        };
        Ok(self.with(rights, lens, self.is_named))
    }

    /// The pass for a handler that serves only what `action` names: see [`swarm_access::admit_named`].
    ///
    /// # Errors
    /// When the credential is no longer valid, or the caller lacks the right.
    pub fn admit_named(&self, action: &Action, spans_namespaces: bool) -> Result<Self, Denial> {
        let rights = self.current_rights()?;
        let lens = swarm_access::admit_named(&rights, action, spans_namespaces)?;
        Ok(self.with(rights, lens, true))
    }

    /// The pass for a change of resources: see [`swarm_access::admit_translation`]. The handler has to authorize
    /// the resources that the request names.
    ///
    /// # Errors
    /// When the caller may change nothing.
    pub fn admit_translation(&self) -> Result<Self, Denial> {
        Ok(self.with(self.rights.clone(), swarm_access::admit_translation(&self.rights)?, true))
    }

    /// The caller's rights now.
    ///
    /// # Errors
    /// When the credential is no longer valid.
    pub fn current_rights(&self) -> Result<Arc<Rights>, Denial> {
        // The rights of root depend on no grant.
        if matches!(self.caller, Caller::Owner { .. }) && self.gate.session.is_none() {
            return Ok(self.rights.clone());
        }
        self.gate.rights(&self.caller).map(Arc::new)
    }

    /// The gate that has issued this pass.
    pub fn gate(&self) -> &Gate {
        &self.gate
    }

    /// The caller.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The origin of the caller's changes.
    pub fn actor(&self) -> Actor {
        self.caller.actor(self.gate.backend.node_id())
    }

    /// The caller's rights at the time of admission.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// The namespaces that the request asks for.
    pub fn selection(&self) -> &Selection {
        &self.selection
    }

    /// What the request sees.
    pub fn lens(&self) -> &Lens {
        &self.lens
    }

    fn window(&self) -> &Window {
        self.window.get_or_init(|| self.gate.windows.open(&self.lens))
    }

    /// The visible part of the newest state.
    pub fn view(&self) -> Arc<View> {
        let whole = self.gate.backend.view();
        if self.lens.hides_nothing(&whole) {
            whole
        } else {
            self.window().view(&*self.gate.backend)
        }
    }

    /// [`Self::view`] at a recent revision, if this node still has it.
    pub fn past_view(&self, revision: Revision) -> Option<Arc<View>> {
        let whole = self.gate.backend.past_view(revision)?;
        Some(if self.lens.hides_nothing(&whole) { whole } else { self.window().past_view(whole) })
    }

    /// Everything that the caller may read, in all namespaces.
    pub fn widest_view(&self) -> Arc<View> {
        self.with(self.rights.clone(), Lens::readable(&self.rights, Selection::All), false).view()
    }

    /// The id for a new resource.
    pub fn draw_resource_id(&self) -> ObjectId {
        ObjectId::from_raw(self.gate.backend.view().new_uid(self.draw_id()))
    }

    /// Accounts, credentials, roles and grants, for the routes with [`Need::PerEntry`].
    pub fn access(&self) -> Arc<Access> {
        self.gate.backend.view().access.clone()
    }

    /// The name of a task's service for the audit log, which also records refused requests.
    pub fn audited_name(&self, task: TaskId) -> Option<String> {
        let view = self.gate.backend.view();
        Some(view.services.get(&view.tasks.get(&task)?.service)?.spec.name.to_string())
    }

    /// The tenant whose audit log gets an entry of this caller about `namespace`. The attempts of outsiders would
    /// show their names and addresses to the tenant.
    pub fn audited_tenant(&self, namespace: &Namespace) -> Option<Tenant> {
        self.rights.rules(Some(namespace)).next()?;
        self.gate.backend.view().namespaces.tenant(namespace)
    }

    /// The visible events after a revision, oldest first; all stored ones for `None`.
    ///
    /// # Errors
    /// When the stored history does not reach back that far.
    pub fn events(&self, after: Option<Revision>) -> Result<Vec<Arc<Event>>, Gone> {
        let mut events = self.gate.backend.events(after)?;
        let sees_history = self.sees_history();
        events
            .retain(|it| self.lens.shows_event(it) && it.place.as_ref().is_none_or(&sees_history));
        Ok(events)
    }

    /// Tells for a place that the lens shows whether the caller also sees what was recorded about it. A grant in a
    /// namespace does not cover the former holders of its name.
    pub fn sees_history(&self) -> impl Fn(&Place) -> bool {
        let view = self.gate.backend.view();
        let sees_former = self.rights.allows(&Action::new(WATCH, EVENTS, None));
        move |it| sees_former || it.tenant == view.namespaces.tenant(&it.namespace)
    }

    /// The value of type `T` that all requests with the same view share.
    pub fn cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.window().caches.of_type()
    }

    /// The value of type `T` that all callers share. It must not hold anything that is served unfiltered.
    pub fn shared<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.gate.windows.shared.of_type()
    }

    /// Completes within a second after the credential has ended, or the caller has lost a right.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let (gate, caller, mut earlier) =
            (self.gate.clone(), self.caller.clone(), self.rights.clone());
        async move {
            if matches!(caller, Caller::Owner { .. } | Caller::Anonymous) && gate.session.is_none()
            {
                return std::future::pending().await;
            }
            // All streams check at the same moments, so that hundreds of them wake the node only once.
            let origin = *gate.windows.shared.of_type::<Beat>().0.get_or_init(Instant::now);
            loop {
                let past = origin.elapsed().as_nanos() % RECHECK.as_nanos();
                sleep(RECHECK - Duration::from_nanos(past.try_into().unwrap_or_default())).await;
                let Some(now) = gate.rights(&caller).ok().filter(|it| it.include(&earlier)) else {
                    break;
                };
                earlier = Arc::new(now);
            }
            // A caller who removes their own credential still receives the answer.
            sleep(RECHECK).await;
        }
    }
}

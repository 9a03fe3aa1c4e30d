//! Lenses: which objects a request sees. Requests with equal lenses share a filtered view and its caches.

use std::collections::BTreeSet;

use swarm_model::event::{Event, Subject};
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::place::Place;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use crate::action::Action;
use crate::granted::Granted;
use crate::resources::{GET, LIST, NODES, SECRETS};
use crate::rights::Rights;

/// The namespaces that a request asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// The objects of `default`, and those that were made from Kubernetes objects.
    Global,
    /// One namespace.
    One(Namespace),
    /// All namespaces.
    All,
}

impl Selection {
    /// The namespace of new objects; `None` for [`Self::All`].
    pub fn namespace(&self) -> Option<Namespace> {
        match self {
            Self::Global => Some(Namespace::default()),
            Self::One(namespace) => Some(namespace.clone()),
            Self::All => None,
        }
    }
}

/// The objects that a request sees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lens {
    pub(crate) selection: Selection,
    /// The namespaces in which the request's action is allowed; `None` for all.
    pub(crate) namespaces: Option<BTreeSet<Namespace>>,
    /// Only the kinds that these rules can read are shown; `None` for all kinds.
    pub(crate) reader: Option<Granted>,
    /// Whether the request is about tasks, which are visible only together with their services.
    pub(crate) has_workloads: bool,
}

impl Lens {
    /// Hides nothing.
    pub const WHOLE: Self =
        Self { selection: Selection::All, namespaces: None, reader: None, has_workloads: false };

    /// Shows everything in `selection` that `rights` can read.
    pub fn readable(rights: &Rights, selection: Selection) -> Self {
        // All namespaces without a grant share one view, so that asking for them cannot displace other views.
        if matches!(&selection, Selection::One(it) if rights.rules(Some(it)).next().is_none()) {
            return Self {
                namespaces: Some(BTreeSet::new()),
                reader: Some(Granted::default()),
                ..Self::WHOLE
            };
        }
        Self {
            selection,
            reader: (!rights.is_admin()).then(|| rights.granted.clone()),
            ..Self::WHOLE
        }
    }

    /// Whether the filtered view would equal `view`. Takes constant time.
    pub fn hides_nothing(&self, view: &View) -> bool {
        let has_all = match self.selection {
            Selection::All => true,
            Selection::Global => view.confined.is_empty(),
            Selection::One(_) => false,
        };
        has_all && self.namespaces.is_none() && self.reader.is_none()
    }

    fn reaches(&self, namespace: &Namespace) -> bool {
        self.namespaces.as_ref().is_none_or(|all| all.contains(namespace))
            && !matches!(&self.selection, Selection::One(own) if own != namespace)
    }

    /// Whether the object at `place` is visible.
    pub fn shows(&self, place: &Place) -> bool {
        if !self.reaches(&place.namespace)
            || self.selection == Selection::Global && !place.is_global
        {
            return false;
        }
        let Some(reader) = &self.reader else { return true };
        let reads = |get: Action| reader.allows(&get) || reader.allows(&get.with_verb(LIST));
        self.has_workloads && matches!(place.kind, Kind::Service | Kind::Task)
            || reads(Action::on_place(GET, place))
                && (place.kind != Kind::Secret
                    || reads(Action::new(GET, SECRETS, Some(&place.namespace))))
    }

    /// Whether the object at `place` is shown without its values.
    pub fn hides_values(&self, place: &Place) -> bool {
        self.reader.as_ref().is_some_and(|it| it.hides(&Action::on_place(GET, place)))
    }

    /// Whether the view has the settings of a namespace. It has those of all objects that it shows.
    pub(crate) fn shows_settings(&self, namespace: &Namespace) -> bool {
        let is_granted = |it: &Granted| {
            it.0.iter().any(|(place, _)| place.as_ref().is_none_or(|it| it == namespace))
        };
        self.reaches(namespace) && self.reader.as_ref().is_none_or(is_granted)
    }

    /// Whether a Kubernetes object is visible.
    pub fn shows_resource(&self, key: &ResourceKey) -> bool {
        let namespace = if key.kind == "Namespace" { &key.name } else { &key.namespace };
        let is_reached = namespace.is_empty()
            || namespace.parse().map_or(self.namespaces.is_none(), |it| self.reaches(&it));
        is_reached && self.reader.as_ref().is_none_or(|it| it.allows(&Action::on_key(GET, key)))
    }

    /// Whether `event` is visible. Only administrators see the events of the cluster itself.
    pub fn shows_event(&self, event: &Event) -> bool {
        match (&event.place, &self.reader) {
            (Some(place), _) => self.shows(place),
            (None, None) => self.namespaces.is_none(),
            (None, Some(reader)) => {
                matches!(event.subject, Subject::Node(_))
                    && reader.allows(&Action::new(LIST, NODES, None))
            }
        }
    }
}

//! Commands about services: create, update, remove.

use std::sync::Arc;

use swarm_model::autoscale::ScaleState;
use swarm_model::event::{Action, Subject};
use swarm_model::feature::Feature;
use swarm_model::id::ServiceId;
use swarm_model::meta::Version;
use swarm_model::outcome::{Done, Kind, Outcome, Rejection};
use swarm_model::place::Place;
use swarm_model::port::Port;
use swarm_model::schedule::ScheduleState;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::spec_error::SpecError;

use super::Change;

fn invalid(error: SpecError) -> Rejection {
    Rejection::Invalid { kind: Kind::Service, error }
}

fn same_kind(a: ServiceMode, b: ServiceMode) -> bool {
    std::mem::discriminant(&a) == std::mem::discriminant(&b)
}

/// Refuses an ingress port without a number. The node that proposes a spec chooses that number.
fn check_numbers(ports: &[Port]) -> Result<(), SpecError> {
    let found = ports.iter().find(|port| port.is_ingress() && port.is_free());
    let Some(Port { target, protocol, .. }) = found else { return Ok(()) };
    let reason = format!("port {target}/{protocol} needs a published port, like {target}:{target}");
    Err(SpecError::new("TaskTemplate.Ports", reason))
}

impl Change<'_> {
    pub(super) fn check_spec(&self, id: ServiceId, spec: &ServiceSpec) -> Result<(), Rejection> {
        spec.validate().map_err(invalid)?;
        check_numbers(&spec.task_template.ports).map_err(invalid)?;
        self.check_cycle(spec).map_err(invalid)?;
        self.check_uses(spec).map_err(invalid)?;
        self.check_file_systems(spec).map_err(invalid)?;
        self.check_chosen(id, spec).map_err(invalid)?;
        self.check_routes(id.raw(), &spec.namespace, &spec.routes).map_err(invalid)?;
        self.check_ports(id, &spec.task_template.ports)
    }

    /// Refuses ports that another service or a balancer needs on the same nodes.
    fn check_ports(&self, id: ServiceId, ports: &[Port]) -> Result<(), Rejection> {
        self.check_ports_of_services(Some(id), ports)?;
        self.check_ports_of_balancers(None, Kind::Service, ports)
    }

    /// Refuses `ports` if a service needs one of them on the same nodes. The service `own` is ignored.
    pub(super) fn check_ports_of_services(
        &self,
        own: Option<ServiceId>,
        ports: &[Port],
    ) -> Result<(), Rejection> {
        let numbers = ports.iter().filter(|it| !it.is_free()).map(|it| Feature::Port(it.published));
        let others = self.view.services_with_any(numbers);
        let keeps_ports = |it: &Service| !it.removing && !self.releasing.contains(&it.id);
        for other in others.iter().filter(|it| Some(it.id) != own && keeps_ports(it)) {
            let taken = &other.spec.task_template.ports;
            if let Some(port) = ports.iter().find(|port| taken.iter().any(|it| port.excludes(it))) {
                let (port, service) = (port.host().to_string(), other.spec.name.to_string());
                return Err(Rejection::PortTaken { port, service });
            }
        }
        Ok(())
    }

    fn service(&self, id: ServiceId) -> Result<Service, Rejection> {
        let missing = || Rejection::NotFound { kind: Kind::Service, reference: id.to_string() };
        let service = self.view.services.get(&id).ok_or_else(missing)?;
        if service.removing { Err(missing()) } else { Ok(Service::clone(service)) }
    }

    pub(super) fn create_service(&mut self, id: ServiceId, spec: &ServiceSpec) -> Outcome {
        let mut spec = spec.clone();
        self.settle_versions(&mut spec);
        self.check_spec(id, &spec)?;
        let known = self.view.services.contains_key(&id);
        if known || self.view.is_taken(spec.home(), Kind::Service, &spec.name) {
            let name = spec.name.to_string();
            return Err(Rejection::NameTaken { kind: Kind::Service, name });
        }
        self.declare_network(&spec)?;
        self.declare_volumes(id, &mut spec);
        let service = Service {
            id,
            meta: self.new_meta(),
            previous_spec: None,
            template_version: self.at.into(),
            template: Arc::new(spec.task_template.clone()),
            removing: false,
            update: None,
            schedule: spec.schedule.as_ref().map(|_| ScheduleState { cursor: self.now }),
            spec: Arc::new(spec),
            scaling: None,
            created_by: Some(self.actor.clone()),
        };
        let done = self.put_service(service.clone(), Action::Create);
        let waits = service.schedule.is_some() || service.template.standalone().is_some();
        if service.spec.mode.is_job() && !waits {
            self.start_run(&service, None);
        }
        Ok(done)
    }

    /// Looks up a service that is not being removed.
    ///
    /// # Errors
    /// When there is no such service, or when the service does not have the expected version.
    pub(super) fn service_at(
        &self,
        id: ServiceId,
        given: Option<Version>,
    ) -> Result<Service, Rejection> {
        let service = self.service(id)?;
        let have = service.meta.version;
        match given.filter(|given| *given != have) {
            None => Ok(service),
            Some(given) => {
                let name = service.spec.name.to_string();
                Err(Rejection::VersionConflict { kind: Kind::Service, name, have, given })
            }
        }
    }

    /// Stores a changed service, gives it its addresses, and emits the event.
    pub(super) fn put_service(&mut self, service: Service, action: Action) -> Done {
        let name = service.spec.name.to_string();
        let mut attributes = vec![("mode", service.spec.mode.word().to_owned())];
        match service.spec.mode {
            ServiceMode::Replicated { replicas } => {
                attributes.push(("replicas", replicas.to_string()));
            }
            ServiceMode::ReplicatedJob { completions, .. } => {
                attributes.push(("completions", completions.to_string()));
            }
            ServiceMode::Global {} | ServiceMode::GlobalJob {} => {}
        }
        let before = self.view.services.get(&service.id).and_then(|old| old.update.as_ref());
        if let Some(update) = service.update.as_ref().filter(|update| before != Some(update)) {
            attributes.push(("update", update.word().to_owned()));
            attributes.push(("reason", update.reason.clone()));
        }
        let before = self.view.services.get(&service.id).and_then(|old| old.scaling.as_ref());
        let scaled_at = |it: &ScaleState| it.scaled_at;
        if let Some(scaling) = &service.scaling
            && before.and_then(scaled_at) != scaling.scaled_at
        {
            attributes.push(("reason", scaling.reason.clone()));
        }
        attributes.extend(super::standalone::event_attributes(&service.template));
        self.pass_metadata(&service);
        self.note_resumption(&service);
        self.reserve_chosen(&service);
        self.address_service(service.id, &service.template);
        self.emit(Subject::Service(service.id), action, &name, &attributes);
        self.locate(Place::of_service(&service.spec));
        let done = Done::Service(service.id, service.meta.version);
        let id = service.id;
        self.view.put_service(service);
        self.reconnect(id);
        done
    }

    pub(super) fn update_service(
        &mut self,
        id: ServiceId,
        given: Option<Version>,
        spec: &ServiceSpec,
        steered: bool,
    ) -> Outcome {
        let mut service = self.service_at(id, given)?;
        self.check_identity(&service, spec)?;
        if !same_kind(service.spec.mode, spec.mode) {
            let reason =
                "the mode of a service cannot change: remove the service, then create it again";
            return Err(invalid(SpecError::new("Mode", reason)));
        }
        let mut spec = ServiceSpec { namespace: service.spec.namespace.clone(), ..spec.clone() };
        spec.owner.keep_resource(&service.spec.owner, &spec.namespace);
        self.settle_versions(&mut spec);
        self.check_spec(id, &spec)?;
        self.declare_network(&spec)?;
        self.declare_volumes(id, &mut spec);
        if *service.spec == spec {
            let have = service.meta.version;
            return Ok(if steered { self.resume(service) } else { Done::Service(id, have) });
        }
        if steered {
            self.steer(&mut service, &spec);
            let done = self.put_renewed(service);
            self.forget_former_objects();
            return Ok(done);
        }
        if service.spec.task_template != spec.task_template {
            service.template_version = self.at.into();
            service.template = Arc::new(spec.task_template.clone());
            service.update = None;
        }
        service.previous_spec = Some(service.spec);
        service.spec = Arc::new(spec);
        service.meta.touch(self.at, self.now);
        Ok(self.put_service(service, Action::Update))
    }

    pub(super) fn remove_service(&mut self, id: ServiceId) -> Outcome {
        let mut service = self.service(id)?;
        service.removing = true;
        service.meta.touch(self.at, self.now);
        Ok(self.put_service(service, Action::Remove))
    }
}

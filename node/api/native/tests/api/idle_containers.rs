//! A runtime in which no container ever runs. That is enough to stop one that has not started yet.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, ready};
use swarm_gate::backend::Containers;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::port::HostPort;
use swarm_model::runtime::{Signal, Stop};
use swarm_model::service::Service;
use swarm_model::task_template::TaskTemplate;
use swarm_net::transport::MessageStream;
use swarm_runtime::ExecRequest;
use swarm_runtime::process::WritableLayer;

#[derive(Debug)]
pub(crate) struct IdleContainers;

type Answer<'a, T> = BoxFuture<'a, Result<T, String>>;

fn refusal<'a, T: 'a>() -> Answer<'a, T> {
    async { Err("it is not running".to_owned()) }.boxed()
}

impl Containers for IdleContainers {
    fn set_stop(&self, _task: TaskId, _stop: Stop) {}

    fn stop(&self, _task: TaskId, _how: Option<(Signal, Duration)>) -> Answer<'_, ()> {
        refusal()
    }

    fn signal(&self, _task: TaskId, _signal: Signal) -> Answer<'_, ()> {
        refusal()
    }

    fn set_paused(&self, _task: TaskId, _is_paused: bool) -> Answer<'_, bool> {
        refusal()
    }

    fn pause_for_commit(&self, _task: TaskId) -> Answer<'_, bool> {
        refusal()
    }

    fn end_commit(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn paused(&self, _tasks: Vec<TaskId>) -> BoxFuture<'_, BTreeSet<TaskId>> {
        ready(BTreeSet::new()).boxed()
    }

    fn limit<'a>(&'a self, _task: TaskId, _template: &'a TaskTemplate) -> Answer<'a, bool> {
        refusal()
    }

    fn layer(&self, _service: ServiceId) -> Result<Option<WritableLayer>, String> {
        Ok(None)
    }

    fn await_addresses(&self, _task: TaskId) -> Answer<'_, ()> {
        refusal()
    }

    fn is_free(&self, _port: HostPort) -> bool {
        true
    }

    fn attach(&self, _service: ServiceId) -> Answer<'_, MessageStream> {
        refusal()
    }

    fn copy<'a>(
        &'a self,
        _service: &'a Service,
        _request: ExecRequest,
    ) -> Answer<'a, MessageStream> {
        refusal()
    }
}

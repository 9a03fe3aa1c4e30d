//! The operations on the containers of this node.

use axum::body::Body;
use swarm_access::Need::Right;
use swarm_access::resources::*;
use swarm_model::runtime::{Signal, Stop};
use swarm_runtime::archive::Transfer;
use swarm_runtime::logs::LogQuery;

use super::table::operations;
use crate::containers::{self, access, cgroups, layer, lifecycle};
use crate::serving::answer::{Lines, created, ok, tar};
use crate::tasks::logs;
use crate::tasks::session::Session;
use crate::tasks::upgrade::upgrading;
use crate::types::*;

operations! {
    fn routes() |path, query, body|

    GET "/v1/containers" ["stale"], Right(LIST, TASKS) => ok;
    fn containers() -> Vec<ContainerEntry> = containers::list;

    GET "/v1/containers/{ref}" ["stale"], Right(GET, TASKS) => ok;
    fn container(reference: &'a str = path) -> ContainerEntry = containers::inspect;

    POST "/v1/containers/create" [], Right(CREATE, TASKS) => created;
    fn create_container(request: ContainerRequest = body.json().await?) -> Written = containers::create;

    DELETE "/v1/containers/{ref}" ["force"], Right(DELETE, TASKS) => ok;
    fn remove_container(
        reference: &'a str = path, force: bool = query.flag("force")?,
    ) -> bool = lifecycle::remove;

    POST "/v1/containers/{ref}/start" ["grace-ms", "restart", "signal"], Right(UPDATE, TASKS) => ok;
    fn start_container(
        reference: &'a str = path,
        restart: bool = query.flag("restart")?,
        stop: Stop = lifecycle::stop_of(query)?,
    ) -> bool = lifecycle::start;

    POST "/v1/containers/{ref}/stop" ["grace-ms", "signal"], Right(UPDATE, TASKS) => ok;
    fn stop_container(
        reference: &'a str = path, stop: Stop = lifecycle::stop_of(query)?,
    ) -> bool = lifecycle::stop;

    POST "/v1/containers/{ref}/signal" ["signal"], Right(UPDATE, TASKS) => ok;
    fn signal_container(
        reference: &'a str = path, signal: Option<Signal> = lifecycle::signal_of(query)?,
    ) -> bool = lifecycle::signal;

    GET "/v1/containers/{ref}/wait" ["condition"], Right(GET, TASKS) => Lines::respond;
    fn wait_for_container(
        reference: &'a str = path, condition: Option<&'a str> = query.text("condition"),
    ) -> Lines<ContainerEnd> = lifecycle::wait;

    GET "/v1/containers/{ref}/logs" ["follow", "since", "stale", "tail", "until"],
        Right(GET, LOGS) => Lines::respond;
    fn container_logs(
        reference: &'a str = path, wanted: LogQuery = logs::query(query)?,
    ) -> Lines<LogEntry> = access::output;

    POST "/v1/containers/{ref}/attach" [], Right(CREATE, ATTACH) => upgrading(body)?;
    fn attach_to_container(reference: &'a str = path) -> Session = access::attach;

    POST "/v1/containers/{ref}/files" [], Right(CREATE, EXEC) => upgrading(body)?;
    fn copy_in_container(
        reference: &'a str = path, transfer: Transfer = body.json().await?,
    ) -> Session = access::files;

    POST "/v1/containers/{ref}/pause" [], Right(UPDATE, TASKS) => ok;
    fn pause_container(reference: &'a str = path) -> bool = cgroups::pause;

    POST "/v1/containers/{ref}/unpause" [], Right(UPDATE, TASKS) => ok;
    fn unpause_container(reference: &'a str = path) -> bool = cgroups::unpause;

    POST "/v1/containers/{ref}/limit" [], Right(UPDATE, TASKS) => ok;
    fn limit_container(reference: &'a str = path) -> bool = cgroups::limit;

    GET "/v1/containers/{ref}/changes" [], Right(CREATE, EXEC) => ok;
    fn container_changes(reference: &'a str = path) -> Vec<FileChange> = layer::changes;

    GET "/v1/containers/{ref}/size" [], Right(GET, TASKS) => ok;
    fn container_size(reference: &'a str = path) -> u64 = layer::size;

    GET "/v1/containers/{ref}/export" [], Right(CREATE, EXEC) => tar;
    fn export_container(reference: &'a str = path) -> Body = layer::export;

    POST "/v1/containers/{ref}/commit" [], Right(CREATE, EXEC) => created;
    fn commit_container(
        reference: &'a str = path, request: Box<CommitRequest> = body.json().await?,
    ) -> ImageName = layer::commit;
}

//! The operations on the cluster and its nodes.

use swarm_access::Need::{Login, Right};
use swarm_access::resources::*;
use swarm_gate::autolock::request::AutolockRequest;
use swarm_gate::autolock::status::AutolockStatus;
use swarm_gate::remote::request::UpgradeAsk;
use swarm_model::cluster::{Cluster, ClusterSpec};
use swarm_model::meta::Version;
use swarm_model::node::Role;

use super::table::operations;
use crate::cluster::autolock::{self, UnlockBody};
use crate::cluster::{self, ca, info, nodes, tokens, upgrade};
use crate::metrics::usage;
use crate::monitoring::disk_usage;
use crate::monitoring::events::{self, Events, Point};
use crate::serving::answer::ok;
use crate::serving::request::{GUARD, JsonWithFields};
use crate::tasks::session::Session;
use crate::tasks::upgrade::upgrading;
use crate::types::*;

operations! {
    fn routes() |path, query, body|

    GET "/v1/info" ["stale"], Login => ok;
    fn info() -> Info = info::info;

    GET "/v1/cluster" ["stale"], Right(GET, CLUSTER) => ok;
    fn cluster() -> Cluster = cluster::inspect;

    POST "/v1/cluster/update" ["version", GUARD], Right(UPDATE, CLUSTER) => ok;
    fn update_cluster(
        version: Option<Version> = query.version()?,
        spec: JsonWithFields<ClusterSpec> = body.with_fields().await?,
    ) -> Written = cluster::update;

    GET "/v1/ca" ["stale"], Right(GET, CLUSTER) => ok;
    fn ca() -> CaStatus = ca::inspect;

    POST "/v1/ca/rotate" [], Right(UPDATE, CLUSTER) => ok;
    fn rotate_ca() -> CaStatus = ca::rotate;

    GET "/v1/tokens/{role}" ["stale"], Right(CREATE, JOIN_TOKENS) => ok;
    fn join_token(role: Role = tokens::role(path)?) -> TokenAnswer = tokens::standing;

    POST "/v1/tokens/{role}/rotate" [], Right(CREATE, JOIN_TOKENS) => ok;
    fn rotate_join_token(role: Role = tokens::role(path)?) -> TokenAnswer = tokens::rotate;

    GET "/v1/autolock" ["stale"], Right(GET, CLUSTER) => ok;
    fn autolock() -> AutolockStatus = autolock::inspect_autolock;

    POST "/v1/autolock/update" [], Right(UPDATE, CLUSTER) => ok;
    fn update_autolock(
        request: AutolockRequest = body.json().await?,
    ) -> AutolockStatus = autolock::update_autolock;

    GET "/v1/unlock-key" ["id", "stale"], Right(UPDATE, CLUSTER) => ok;
    fn unlock_key(id: Option<&'a str> = query.text("id")) -> UnlockBody = autolock::unlock_key;

    GET "/v1/nodes" ["filters", "stale"], Right(LIST, NODES) => ok;
    fn nodes(filters: Option<&'a str> = query.text("filters")) -> Vec<NodeEntry> = nodes::list;

    GET "/v1/nodes/{ref}" ["stale"], Right(GET, NODES) => ok;
    fn node(reference: &'a str = path) -> NodeEntry = nodes::inspect;

    POST "/v1/nodes/{ref}/update" ["version", GUARD], Right(UPDATE, NODES) => ok;
    fn update_node(
        reference: &'a str = path,
        version: Option<Version> = query.version()?,
        update: NodeUpdate = body.json().await?,
    ) -> Written = nodes::update;

    DELETE "/v1/nodes/{ref}" ["force", GUARD], Right(DELETE, NODES) => ok;
    fn remove_node(reference: &'a str = path, force: bool = query.flag("force")?) -> Written = nodes::remove;

    GET "/v1/usage" ["stale"], Right(LIST, USAGE) => ok;
    fn usage() -> UsageReport = usage::usage;

    GET "/v1/system/df" ["type"], Right(GET, NODE_STATS) => ok;
    fn disk_usage(
        kinds: Vec<DiskUse> = disk_usage::kinds(&query.texts("type"))?,
    ) -> DiskUsage = disk_usage::show;

    GET "/v1/events" ["filters", "positions", "since", "stale", "until"],
        Right(WATCH, EVENTS) => Events::respond;
    fn events(
        filters: Option<&'a str> = query.text("filters"),
        since: Option<Point> = events::point(query, "since")?,
        until: Option<Point> = events::point(query, "until")?,
        positions: bool = query.flag("positions")?,
    ) -> Events = events::stream;

    POST "/v1/nodes/{ref}/upgrade" ["stale"], Right(CREATE, PROGRAMS) => upgrading(body)?;
    fn upgrade_node(
        reference: &'a str = path, ask: UpgradeAsk = body.json().await?,
    ) -> Session = upgrade::upgrade;
}

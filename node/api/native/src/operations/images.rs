//! The operations on images and registries.

use axum::body::Body;
use serde_json::json;
use swarm_access::Need::Right;
use swarm_access::resources::*;
use swarm_build::Event;
use swarm_images::ImageConfig;
use swarm_model::units::Timestamp;

use super::table::operations;
use crate::images::{self, image_blobs, image_builds, image_pins, image_transfers, registries};
use crate::serving::answer::{Lines, ok, sized, tar};
use crate::types::*;

operations! {
    fn routes() |path, query, body|

    GET "/v1/images" ["filters"], Right(LIST, IMAGES) => ok;
    fn images(filters: Option<&'a str> = query.text("filters")) -> Vec<ImageEntry> = images::list;

    GET "/v1/images/inspect" ["name"], Right(GET, IMAGES) => ok;
    fn image(name: &'a str = images::one_name(query)?) -> ImageDetails = images::inspect;

    GET "/v1/images/history" ["name"], Right(GET, IMAGES) => ok;
    fn image_history(name: &'a str = images::one_name(query)?) -> Vec<ImageStep> = images::history;

    POST "/v1/images/tag" [], Right(CREATE, IMAGES) => ok;
    fn tag_image(wanted: TagRequest = body.json().await?) -> ImageEntry = images::tag;

    DELETE "/v1/images" ["name"], Right(DELETE, IMAGES) => ok;
    fn remove_image(name: &'a str = images::one_name(query)?) -> ImagesRemoved = images::remove;

    POST "/v1/images/prune" ["all"], Right(DELETE, IMAGES) => ok;
    fn prune_images(all: bool = query.flag("all")?) -> ImagesRemoved = images::prune;

    POST "/v1/images/build/prune" ["until"], Right(DELETE, IMAGES) => ok;
    fn prune_build_cache(
        until: Option<Timestamp> = query.time("until")?,
    ) -> ImagesRemoved = images::prune_cache;

    POST "/v1/images/resolve" [], Right(CREATE, PULL) => ok;
    fn resolve_image(wanted: ImageRequest = body.json().await?) -> ImageName = image_pins::look_up;

    POST "/v1/images/pull" ["fresh"], Right(CREATE, PULL) => Lines::respond;
    fn pull_image(
        is_fresh: bool = query.flag("fresh")?, wanted: ImageRequest = body.json().await?,
    ) -> Lines<ImageLine> = image_transfers::pull;

    POST "/v1/images/push" [], Right(CREATE, PUSH) => Lines::respond;
    fn push_image(wanted: ImageRequest = body.json().await?) -> Lines<ImageLine> = image_transfers::push;

    POST "/v1/images/load" [], Right(CREATE, IMAGES) => ok;
    fn load_images(archive: Body = body.take()) -> Vec<ImageName> = image_transfers::load;

    POST "/v1/images/import" ["config", "dated", "name"], Right(CREATE, IMAGES) => ok;
    fn import_image(
        name: &'a str = images::one_name(query)?,
        config: ImageConfig = image_transfers::config(query)?,
        is_dated: bool = query.flag("dated")?,
        archive: Body = body.take(),
    ) -> ImageName = image_transfers::import;

    GET "/v1/images/save" ["name"], Right(GET, IMAGE_DATA) => tar;
    fn save_images(names: Vec<&'a str> = query.texts("name")) -> Body = image_transfers::save;

    GET "/v1/images/blobs/{digest}" [], Right(GET, IMAGE_DATA) => sized;
    fn blob(text: &'a str = path) -> (u64, Body) = image_blobs::read;

    POST "/v1/images/build" [], Right(CREATE, BUILDS) => Lines::respond;
    fn build_image(context: Body = body.take()) -> Lines<Event> = image_builds::build;

    POST "/v1/registries/check" [], Right(CREATE, PULL) => |()| ok(json!({}));
    fn check_login(login: RegistryLogin = body.json().await?) -> () = registries::check;
}

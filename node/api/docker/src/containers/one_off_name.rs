//! Shortens the names that `docker compose run` generates. Pure.

use swarm_model::name::NAME_MAX;

use super::request::Request;

/// The label that Compose sets to `True` on the containers of `docker compose run`.
pub(super) const ONE_OFF: &str = "com.docker.compose.oneoff";

/// The length of `-run-` and the random digits, which end a name that Compose has generated.
const SUFFIX: usize = 17;

/// The name for the new container `given`. A generated name that is too long loses the end of its service's name,
/// also in the aliases of `request`. Compose refers to the container only by its id.
pub(super) fn fitting_name(given: &str, request: &mut Request) -> String {
    let is_one_off = request.labels.get(ONE_OFF).is_some_and(|value| value == "True");
    if !is_one_off || given.len() <= NAME_MAX || !given.is_ascii() {
        return given.to_owned();
    }
    let suffix = &given[given.len() - SUFFIX..];
    if &suffix[1..4] != "run" {
        return given.to_owned();
    }
    let short = format!("{}{suffix}", &given[..NAME_MAX - SUFFIX]);
    let endpoints = request.networking_config.endpoints_config.values_mut();
    for alias in endpoints.flat_map(|it| &mut it.aliases).filter(|it| *it == given) {
        alias.clone_from(&short);
    }
    short
}

//! `/v1/registries`: logins at image registries.

use std::time::Duration;

use swarm_images::Credentials;
use tokio::time::timeout;

use super::image_names::{failed, images};
use crate::errors::ApiError;
use crate::serving::call::Call;
#[cfg(test)]
use crate::types::ErrorBody;
use crate::types::RegistryLogin;

/// Maximum time for the registry's response.
const PATIENCE: Duration = Duration::from_secs(10);

/// The credentials of a login.
pub(crate) fn credentials(login: RegistryLogin) -> Credentials {
    match login.identity_token {
        Some(token) => Credentials::Identity(token),
        None => Credentials::Password { user: login.username, password: login.password },
    }
}

/// Asks a registry whether it accepts a login. The login is not stored.
#[cfg_attr(test, utoipa::path(post, path = "/v1/registries/check", tag = "images", request_body = RegistryLogin,
    responses((status = 200, description = "the registry accepts the login, or needs none"),
        (status = 403, description = "the registry refuses the login", body = ErrorBody))))]
pub(crate) async fn check(api: &Call, login: RegistryLogin) -> Result<(), ApiError> {
    let (registry, login) = (login.registry.clone(), credentials(login));
    let images = images(api)?;
    let Ok(checked) = timeout(PATIENCE, images.here().check_login(&registry, login)).await else {
        let message = format!("{registry} does not answer within {} s", PATIENCE.as_secs());
        return Err(ApiError::unavailable(message));
    };
    checked.map_err(failed)
}

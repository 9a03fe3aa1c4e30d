//! A route of the API.

use axum::routing::MethodRouter;

use super::state::Api;

/// One route.
pub(super) struct Route {
    /// `get`, `post` or `delete`.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "a test compares it with the OpenAPI document")
    )]
    pub(super) method: &'static str,
    pub(super) path: String,
    pub(super) handler: MethodRouter<Api>,
}

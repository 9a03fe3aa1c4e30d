//! A route of the API. A handler gets its state only here, after the gate has admitted the request.

use std::sync::Arc;

use axum::extract::{FromRequestParts as _, Path, Request};
use axum::handler::Handler;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::Method;
use swarm_access::Need;

use super::call::Call;
use super::request::{Params, Payload};
use crate::errors::ApiError;
use crate::state::Api;

/// One route.
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) need: Need,
    handler: Erased,
}

/// A handler without its type. Otherwise axum's layers are compiled for each route, which doubles the build time.
type Erased = Arc<dyn Fn(Request, Api) -> BoxFuture<'static, Response> + Send + Sync>;

/// A function that axum accepts as a handler.
pub(crate) trait Function<T>:
    Handler<T, Api, Future = BoxFuture<'static, Response>>
{
}

impl<T, F: Handler<T, Api, Future = BoxFuture<'static, Response>>> Function<T> for F {}

fn erased<T>(handler: impl Function<T>) -> Erased {
    Arc::new(move |request, api| handler.clone().call(request, api))
}

fn route(method: Method, path: &str, need: Need, handler: Erased) -> Route {
    Route { method, path: path.to_owned(), need, handler }
}

impl Route {
    /// Answers `request`, if the gate admits it.
    pub(crate) fn call(&self, request: Request, api: Api) -> BoxFuture<'static, Response> {
        match api.admit(self.need) {
            Ok(api) => (self.handler)(request, api),
            Err(error) => Box::pin(std::future::ready(error.into_response())),
        }
    }

    /// The route for axum's router.
    pub(crate) fn into_handler(self) -> MethodRouter {
        let filter =
            MethodFilter::try_from(self.method.clone()).expect("the method is a standard one");
        let route = Arc::new(self);
        on(filter, move |mut request: Request| {
            let api: Api =
                request.extensions_mut().remove().expect("`Routes::call` adds it to each request");
            route.call(request, api)
        })
    }
}

pub(crate) fn get<T>(path: &str, need: Need, handler: impl Function<T>) -> Route {
    route(Method::GET, path, need, erased(handler))
}

pub(crate) fn post<T>(path: &str, need: Need, handler: impl Function<T>) -> Route {
    route(Method::POST, path, need, erased(handler))
}

pub(crate) fn delete<T>(path: &str, need: Need, handler: impl Function<T>) -> Route {
    route(Method::DELETE, path, need, erased(handler))
}

/// Parses the variable part of a path, a query and a body, runs an operation, and makes its response.
type Operation =
    dyn for<'a> Fn(&'a Call, &'a str, &'a Params, &'a mut Payload) -> Answer<'a> + Send + Sync;
type Answer<'a> = BoxFuture<'a, Result<Response, ApiError>>;

/// The route of an operation. `known` are the parameters of its query.
pub(crate) fn of_operation(
    method: Method,
    path: &str,
    known: &'static [&'static str],
    need: Need,
    operation: Arc<Operation>,
) -> Route {
    let has_variable = path.contains('{');
    let handler = move |request, api: Api| {
        let (operation, mut body) = (operation.clone(), Payload::of(request));
        let answer = async move {
            let mut variable = String::new();
            if has_variable {
                let path = Path::from_request_parts(&mut body.head, &api).await;
                Path(variable) = path.map_err(|error| ApiError::invalid(error.to_string()))?;
            }
            let query = Params::from_request_parts(&mut body.head, &api).await?;
            let call = Call::of_request(api, &body.head.headers, query.allow(known)?);
            operation(&call, &variable, &query, &mut body).await.map(|response| call.mark(response))
        };
        answer.map(|answer| answer.into_response()).boxed()
    };
    route(method, path, need, Arc::new(handler))
}

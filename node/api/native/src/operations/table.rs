//! Makes a route and a typed function from each row of a table of operations.

use swarm_access::Need;
use swarm_model::meta::Revision;

use crate::errors::{Refusal, refusal};
use crate::serving::call::Call;
use crate::state::Api;

/// Calls one operation with the rights of a client. Each fails like its route, with the refusal converted to `E`.
#[derive(Debug)]
#[must_use]
pub struct Operations<E> {
    call: Call,
    pub(super) convert: fn(Refusal) -> E,
}

impl<E> Operations<E> {
    pub(crate) fn new(api: Api, convert: fn(Refusal) -> E) -> Self {
        Self { call: Call::new(api), convert }
    }

    /// With `true`, a read uses this node's replica at once. With `false`, it fails without a quorum.
    pub fn stale(mut self, is_accepted: bool) -> Self {
        self.call.stale = Ok(Some(is_accepted));
        self
    }

    /// Refuses a change if specs, nodes or configs have changed since `revision`.
    pub fn if_revision(mut self, revision: Revision) -> Self {
        self.call.if_revision = Ok(Some(revision));
        self
    }

    pub(super) fn admit(self, need: Need) -> Result<Call, E> {
        self.call.admit(need).map_err(refusal).map_err(self.convert)
    }
}

/// A row has two lines:
///
/// ```text
/// METHOD "path" [parameters of the query], need => function that makes the response;
/// fn name(argument: Type = its value in a request, ..) -> Result = function that does the work;
/// ```
///
/// The first line of a table names the variable part of the path, the query and the body for these values.
macro_rules! operations {
    (
        fn routes($($variable:ident: $variable_type:ty)?) |$path:ident, $query:ident, $body:ident|
        $(
            $method:ident $route:literal $known:tt, $need:expr => $respond:expr;
            fn $name:ident($($argument:ident: $type:ty = $value:expr),* $(,)?) -> $result:ty = $run:path;
        )*
    ) => {
        /// The futures are boxed here, so that no caller compiles them again.
        struct Boxed;

        impl Boxed {$(
            #[inline(never)]
            fn $name<'a>(
                call: &'a $crate::serving::call::Call,
                $($argument: $type),*
            ) -> futures::future::BoxFuture<'a, Result<$result, $crate::errors::ApiError>> {
                Box::pin($run(call, $($argument),*))
            }
        )*}

        impl<'a, E: 'a> super::table::Operations<E> {$(
            #[doc = concat!("The operation of `", stringify!($method), " ", $route, "`.")]
            pub async fn $name(self, $($argument: $type),*) -> Result<$result, E> {
                let (convert, call) = (self.convert, self.admit($need)?);
                Boxed::$name(&call, $($argument),*).await.map_err($crate::errors::refusal).map_err(convert)
            }
        )*}

        #[expect(unused_variables, reason = "few rows use all parts of a request")]
        pub(super) fn routes($($variable: $variable_type)?) -> Vec<$crate::serving::route::Route> {
            let fill = |route: &str| {
                route$(.replace(concat!("{", stringify!($variable), "}"), &$variable.to_string()))?.to_owned()
            };
            vec![$($crate::serving::route::of_operation(
                http::Method::$method,
                &fill($route),
                &$known,
                $need,
                std::sync::Arc::new(move |call, $path, $query, $body| Box::pin(async move {
                    let respond = $respond;
                    Boxed::$name(call, $($value),*).await.map(respond)
                })),
            )),*]
        }
    };
}

pub(super) use operations;

//! REST routes for API calls. Each route builds the request message, runs the call and writes the
//! response.

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    response::IntoResponse,
    routing::{MethodFilter, on},
};
use prost::Name;
use prost_reflect::MessageDescriptor;
use refrain_proto::{Rpc, descriptors};

use super::{builder::MessageBuilder, request, route_spec::RouteSpec};
use crate::{Api, Call, access::CallPolicy, handler::ErasedHandler, status::Failure};

/// The methods of routes, in the order in which the `Allow` header lists them.
const METHODS: [(&str, MethodFilter); 5] = [
    ("GET", MethodFilter::GET),
    ("POST", MethodFilter::POST),
    ("PUT", MethodFilter::PUT),
    ("PATCH", MethodFilter::PATCH),
    ("DELETE", MethodFilter::DELETE),
];

/// The route metadata needed to generate the `OpenAPI` document.
pub(super) struct Route {
    pub(super) spec: RouteSpec,
    /// The `Service/Method` name of the API call.
    pub(super) call: &'static str,
    /// The `operationId` in the `OpenAPI` document.
    pub(super) id: &'static str,
    /// The descriptor of the request message.
    pub(super) message: MessageDescriptor,
}

/// The routes of all API calls, each with its policy and handler.
#[derive(Default)]
pub struct Routes(Vec<(Arc<Route>, CallPolicy, ErasedHandler<Api>)>);

impl Route {
    async fn read(&self, api: &Api, request: Request) -> Result<(Call, MessageBuilder), Failure> {
        let call = api.call(request.headers(), request.extensions())?;
        let deadline = call.deadline.step();
        Ok((call, request::read(&self.spec, self.message.clone(), request, deadline).await?))
    }
}

impl Routes {
    /// Adds a route that enforces `policy` and then calls `respond` with the decoded request.
    pub fn with<Q, A, F>(
        self,
        spec: &'static str,
        policy: CallPolicy,
        id: &'static str,
        respond: impl Fn(Api, Call, Q) -> F + Copy + Send + Sync + 'static,
    ) -> Self
    where
        Q: Rpc + Name,
        A: IntoResponse,
        F: Future<Output = Result<A, Failure>> + Send + 'static,
    {
        let route = Arc::new(Route {
            spec: RouteSpec::parse(spec),
            call: policy.call,
            id,
            message: descriptors::descriptor::<Q>(),
        });
        let described = Arc::clone(&route);
        let handler = ErasedHandler(Arc::new(move |api, request| {
            let route = Arc::clone(&route);
            Box::pin(async move {
                let read = route.read(&api, request).await;
                match read.and_then(|(call, builder)| Ok((call, builder.into_message()?))) {
                    Ok((call, message)) => respond(api, call, message).await.into_response(),
                    Err(failure) => failure.into_response(),
                }
            })
        }));
        self.add(described, policy, handler)
    }

    fn add(mut self, route: Arc<Route>, policy: CallPolicy, handler: ErasedHandler<Api>) -> Self {
        let is_routed = METHODS.iter().any(|(method, _)| *method == route.spec.method);
        assert!(is_routed, "the route `{}` has an unsupported method", route.id);
        self.0.push((route, policy, handler));
        self
    }

    pub(super) fn router(&self) -> Router<Api> {
        let mut router = Router::new();
        for (method, filter) in METHODS {
            for (route, policy, handler) in &self.0 {
                if route.spec.method == method {
                    let handlers = policy.guard(on(filter, handler.clone()));
                    router = router.route(&route.spec.path, handlers);
                }
            }
        }
        router
    }

    pub(super) fn described(self) -> Vec<Arc<Route>> {
        self.0.into_iter().map(|(route, ..)| route).collect()
    }
}

//! Routes that stand for calls: each fills the call's message from the request, makes the call and writes its answer.

use std::sync::Arc;

use axum::{
    Router,
    extract::{Request, State},
    response::IntoResponse,
    routing::{MethodFilter, on},
};
use prost::{Message, Name};
use prost_reflect::MessageDescriptor;
use refrain_proto::descriptors;

use super::{
    super::{Api, Call, access::Row, status::Failure},
    place::Place,
    request,
};

/// What the `OpenAPI` document needs to know of a route.
pub(super) struct Route {
    pub(super) place: Place,
    /// The call that it stands for, in the contract's words.
    pub(super) call: &'static str,
    /// Its `operationId`.
    pub(super) id: &'static str,
    /// The call's message.
    pub(super) message: MessageDescriptor,
}

/// Routes, as they are served and as they are described.
#[derive(Default)]
pub(super) struct Routes {
    pub(super) router: Router<Api>,
    pub(super) described: Vec<Arc<Route>>,
}

impl Routes {
    /// Adds a route. `answer` makes the call; whom it lets in, the call's row says.
    pub(super) fn with<Q, A, F>(
        mut self,
        place: &'static str,
        row: Row,
        id: &'static str,
        answer: impl Fn(Api, Call, Q) -> F + Clone + Send + Sync + 'static,
    ) -> Self
    where
        Q: Message + Name + Default + 'static,
        A: IntoResponse,
        F: Future<Output = Result<A, Failure>> + Send + 'static,
    {
        let route = Arc::new(Route {
            place: Place::parse(place),
            call: row.call,
            id,
            message: descriptors::descriptor::<Q>(),
        });
        self.described.push(Arc::clone(&route));
        let method = match route.place.method {
            "DELETE" => MethodFilter::DELETE,
            "PATCH" => MethodFilter::PATCH,
            "POST" => MethodFilter::POST,
            "PUT" => MethodFilter::PUT,
            _ => MethodFilter::GET,
        };
        let path = route.place.path.clone();
        let handler = move |State(api): State<Api>, request: Request| {
            let (route, answer) = (Arc::clone(&route), answer.clone());
            async move {
                let call = api.call(request.headers(), request.extensions())?;
                let asked = request::read(&route.place, request, call.deadline.step()).await?;
                answer(api, call, asked).await
            }
        };
        self.router = self.router.route(&path, row.before(on(method, handler)));
        self
    }
}

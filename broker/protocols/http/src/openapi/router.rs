//! A router that takes the method and the path of each handler from its description. Only tests have the rest of the
//! descriptions.

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter, on};
use futures_util::future::BoxFuture;
use tower::layer::layer_fn;
#[cfg(test)]
use utoipa_axum::router::UtoipaMethodRouter;

use crate::request::require_json;
use crate::state::AppState;

/// The [`Operation`] of a handler with the attribute `utoipa::path`. That attribute puts the type `__path_HANDLER`
/// beside the handler, and in the program the constant `__ROUTE_HANDLER` instead.
macro_rules! operation {
    ($handler:ident) => {
        $crate::openapi::operation!(self::$handler)
    };
    ($module:ident::$handler:ident) => {
        pastey::paste! {{
            let handler = $crate::openapi::ErasedHandler(|request, state| {
                axum::handler::Handler::call($module::$handler, request, state)
            });
            #[cfg(not(test))]
            let operation = $crate::openapi::Operation::new($module::[<__ROUTE_ $handler:upper>], handler);
            #[cfg(test)]
            let operation = $crate::openapi::Operation::described::<$module::[<__path_ $handler>]>(
                handler,
                utoipa_axum::routes!($module::$handler),
            );
            operation
        }}
    };
}
pub(crate) use operation;

/// Gives all handlers one type, because axum compiles its routing and its services again for each type of handler.
#[derive(Clone, Copy)]
pub(crate) struct ErasedHandler(pub(crate) fn(Request, AppState) -> BoxFuture<'static, Response>);

/// A handler with the path and the method of its description.
pub(crate) struct Operation {
    path: String,
    methods: MethodRouter<AppState>,
    #[cfg(test)]
    description: Option<UtoipaMethodRouter<AppState>>,
}

/// The routes of the API. Each is in the OpenAPI document.
#[derive(Default)]
pub(crate) struct ApiRouter {
    pub(super) router: Router<AppState>,
    #[cfg(test)]
    pub(crate) descriptions: Vec<UtoipaMethodRouter<AppState>>,
}

impl Handler<(), AppState> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, state: AppState) -> Self::Future {
        self.0(request, state)
    }
}

impl Operation {
    pub(crate) fn new((method, path): (MethodFilter, &str), handler: ErasedHandler) -> Self {
        Self {
            path: path.to_owned(),
            methods: on(method, handler),
            #[cfg(test)]
            description: None,
        }
    }

    #[cfg(test)]
    pub(crate) fn described<P: utoipa::Path>(
        handler: ErasedHandler,
        description: UtoipaMethodRouter<AppState>,
    ) -> Self {
        let method = utoipa_axum::PathItemExt::to_method_filter(&P::methods()[0]);
        Self { description: Some(description), ..Self::new((method, &P::path()), handler) }
    }
}

impl ApiRouter {
    pub(crate) fn route(mut self, operation: Operation) -> Self {
        #[cfg(test)]
        self.descriptions.extend(operation.description);
        self.router = self.router.route(&operation.path, operation.methods);
        self
    }

    /// Adds an operation, and also serves it under this prefix, which the OpenAPI document does not list.
    pub(crate) fn route_also_under(mut self, prefix: &str, operation: Operation) -> Self {
        self.router = self.router.route(&format!("{prefix}{}", operation.path), operation.methods.clone());
        self.route(operation)
    }

    pub(crate) fn merge(mut self, other: Self) -> Self {
        #[cfg(test)]
        self.descriptions.extend(other.descriptions);
        self.router = self.router.merge(other.router);
        self
    }

    /// Makes the routes added so far reject clients that do not accept JSON.
    pub(crate) fn require_json(mut self) -> Self {
        self.router = self.router.route_layer(layer_fn(require_json));
        self
    }
}

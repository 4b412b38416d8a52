//! Former names of public items, so that programs that use them still compile.

#![allow(missing_docs, reason = "former names")]

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use axum::body::Body;
use http::{Request, Response};

use crate::{
    Error, Limits, Outbound, RequestContext,
    chain::ChainService,
    context::LoggedError,
    extract::{JsonFields, json::Value},
    protocol::Protocol,
    serve::ServerHandle,
};
pub use crate::{
    admit::origin::refuse_browsers as admit_programs,
    deadline::{grpc_timeout_value as write_grpc, outbound_timeout as outbound},
    error::table::{
        grpc_from_error as grpc_of_error, grpc_from_proxy as grpc_of_foreign,
        http_from_grpc as http_of_grpc,
    },
    lifecycle::{record_route as note_route, shut_down as depart},
    outbound::OutboundService as Outgoing,
    validate::parse_id as id,
};

#[deprecated(note = "renamed to `RequestContext`")]
pub type Record = RequestContext;

#[deprecated(note = "renamed to `ChainService`")]
pub type Chained<S> = ChainService<S>;

#[deprecated(note = "renamed to `ServerHandle`")]
pub type Serving = ServerHandle;

/// The former module of [`RequestContext`].
pub mod record {
    pub use crate::context::{
        LoggedError as Failure, RequestContext as Record, inject_headers as inject,
    };
}

#[doc(hidden)]
impl RequestContext {
    #[deprecated(note = "renamed to `new`")]
    pub fn begin<B>(request: &Request<B>) -> Arc<Self> {
        Self::new(request)
    }

    #[deprecated(note = "renamed to `started`")]
    pub fn began(&self) -> Instant {
        self.started()
    }

    #[deprecated(note = "renamed to `set_route`")]
    pub fn note_route(&self, route: impl Into<Arc<str>>) {
        self.set_route(route);
    }

    #[deprecated(note = "renamed to `error`")]
    pub fn failure(&self) -> Option<LoggedError> {
        self.error()
    }

    #[deprecated(note = "renamed to `set_error`")]
    pub fn note_error(&self, error: &Error) {
        self.set_error(error);
    }
}

#[doc(hidden)]
impl Protocol {
    #[deprecated(note = "renamed to `error_response`")]
    pub fn answer(self, error: Error) -> Response<Body> {
        self.error_response(error)
    }
}

#[doc(hidden)]
impl<S> ChainService<S> {
    #[deprecated(note = "renamed to `set_limits`")]
    pub fn adjust(&self, limits: Limits) {
        self.set_limits(limits);
    }
}

#[doc(hidden)]
impl Outbound {
    #[deprecated(note = "renamed to `set_limit`")]
    pub fn adjust(&self, limit: Duration) {
        self.set_limit(limit);
    }
}

#[deprecated(note = "renamed to `JsonFields`")]
pub type Form = JsonFields;

#[doc(hidden)]
impl Value {
    #[deprecated(note = "renamed to `fields`")]
    pub fn form(self) -> crate::Result<JsonFields> {
        self.fields()
    }
}

#[cfg(test)]
mod tests {
    #![allow(deprecated, reason = "the old names are what is tested")]

    use tonic::Code;

    use crate::{
        Record, chain::Chained, deadline, error::table, lifecycle, outbound::Outgoing, record,
        serve::Serving, validate,
    };

    #[test]
    fn former_names_still_compile() {
        let context = Record::begin(&http::Request::new(()));
        context.note_route("/");

        let _context: Option<record::Record> = None;
        let _types: Option<(Serving, Chained<()>, Outgoing<()>)> = None;
        assert!(context.failure().is_none() && context.began().elapsed().as_secs() < 60);
        record::inject(&mut http::HeaderMap::new());

        let _route = lifecycle::note_route;
        assert_eq!(table::http_of_grpc(Code::NotFound), 404);
        assert_eq!(table::grpc_of_error(404, ""), Code::NotFound);
        assert_eq!(table::grpc_of_foreign(404), Code::Unimplemented);
        assert_eq!(validate::id("7").unwrap(), 7);
        assert!(deadline::outbound(std::time::Duration::from_secs(1)).is_ok());
        assert_eq!(
            deadline::write_grpc(std::time::Duration::from_secs(1)).len(),
            8
        );
    }
}

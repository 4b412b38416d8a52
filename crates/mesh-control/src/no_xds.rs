//! Takes the place of the xDS server in a program without the feature `xds`.

use catena_app::module::Context;
use futures_util::{StreamExt, stream};

use crate::{ads::Messages, status::Status};

const NOT_INCLUDED: &str = "this control plane was built without xDS, which Envoy and gRPC's clients need; build it with `--features xds`";

#[derive(Clone)]
pub(crate) struct Server;

impl Server {
    pub(crate) fn start(_context: &Context<'_>) -> Self {
        Self
    }

    pub(crate) fn open(&self, _service: String, _requests: tonic::body::Body) -> Messages {
        stream::iter([Err(tonic::Status::unimplemented(NOT_INCLUDED))]).boxed()
    }

    pub(crate) fn status(&self) -> Status {
        Status {
            proxies: Vec::new(),
            problems: vec![NOT_INCLUDED.to_owned()],
        }
    }
}

//! Takes the place of the xDS server in a program without the feature `xds`.

use catena_app::module::Context;
use futures_util::{StreamExt, stream};

use super::{ads::Messages, status::Status};

const NOT_INCLUDED: &str = "this control plane was built without xDS, which Envoy and gRPC's clients need; build it with `--features xds`";

#[derive(Clone)]
pub(super) struct Server;

impl Server {
    pub(super) fn start(_context: &Context<'_>) -> Self {
        Self
    }

    pub(super) fn open(&self, _service: String, _requests: tonic::body::Body) -> Messages {
        stream::iter([Err(tonic::Status::unimplemented(NOT_INCLUDED))]).boxed()
    }

    pub(super) fn status(&self) -> Status {
        Status {
            proxies: Vec::new(),
            problems: vec![NOT_INCLUDED.to_owned()],
        }
    }
}

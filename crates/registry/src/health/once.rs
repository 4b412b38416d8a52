//! A single check, for commands.

use std::{sync::Arc, time::Duration};

use catena_http_client::{Pool, TlsOptions};

use super::{Failure, GrpcProbe, HttpProbe, Options, Probe, within};
use crate::{Endpoint, Scheme, balance::InstanceKey};

/// Checks an endpoint as callers do, on a new connection.
#[doc(hidden)]
pub async fn check_once(
    endpoint: &Endpoint,
    tls: Option<TlsOptions>,
    limit: Duration,
) -> Result<(), Failure> {
    let connections = catena_http_client::Options {
        tls,
        connect_timeout: limit,
        idle: limit,
    };
    let key = InstanceKey(0);

    match endpoint.scheme {
        Scheme::Grpc | Scheme::Grpcs => {
            let probe = GrpcProbe::new(Arc::new(Pool::http2(&connections)), &Options::default());
            within(limit, probe.probe(key, endpoint)).await
        }
        Scheme::Http | Scheme::Https => {
            let probe = HttpProbe::new(Arc::new(Pool::http1(&connections)), &Options::default());
            within(limit, probe.probe(key, endpoint)).await
        }
    }
}

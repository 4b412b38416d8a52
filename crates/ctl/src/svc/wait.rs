//! `catena ctl svc wait`: waits until a new instance answers.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use catena_registry::{
    Endpoint, Registry, Scheme, ServiceName,
    health::{Failure, accepts_connection, check_once},
};
use tokio::time::{sleep, timeout};

const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Flags of `catena ctl svc wait`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The service
    service: String,
    /// Id of the instance, or its HOST:PORT
    id: String,
    /// How long to wait
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = catena_text::duration)]
    timeout: Duration,
    /// Only open a connection, for a service that speaks neither HTTP nor gRPC
    #[arg(long)]
    tcp: bool,
}

pub(super) async fn run(registry: &Registry, options: &Options) -> Result<()> {
    let service = ServiceName::lenient(&options.service)?;
    let id = &options.id;

    let mut reason = "no check has ended".to_owned();
    let waiting = async {
        while let Err(error) = check(registry, &service, options).await {
            let text = format!("{error:#}");
            if text != reason {
                crate::print_to_stderr(format!("waiting for {service}/{id}: {text}"));
                reason = text;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(options.timeout, waiting).await.is_err() {
        bail!(
            "{service}/{id} is not ready after {:?}: {reason}",
            options.timeout
        );
    }

    crate::print(&format!("{service}/{id}: is registered, and answers"));
    Ok(())
}

async fn check(registry: &Registry, service: &ServiceName, options: &Options) -> Result<()> {
    let instance = registry.successor(service, &options.id).await?;
    for endpoint in &instance.map_err(anyhow::Error::msg)?.endpoints {
        let connected = timeout(CHECK_TIMEOUT, accepts_connection(endpoint)).await;
        let unreachable = || format!("cannot connect to {}", endpoint.address());
        connected
            .with_context(unreachable)?
            .with_context(unreachable)?;

        // This command has no certificates for services.
        if !options.tcp && matches!(endpoint.scheme, Scheme::Http | Scheme::Grpc) {
            ask(endpoint).await?;
        }
    }
    Ok(())
}

/// Most registrations do not name their protocol, so the instance is asked in both.
async fn ask(endpoint: &Endpoint) -> Result<()> {
    let [http, grpc] = [Scheme::Http, Scheme::Grpc].map(|scheme| Endpoint {
        scheme,
        ..endpoint.clone()
    });
    let answers = tokio::join!(
        check_once(&http, None, CHECK_TIMEOUT),
        check_once(&grpc, None, CHECK_TIMEOUT)
    );

    match answers {
        (Err(Failure::Unhealthy(reason)), _) | (_, Err(Failure::Unhealthy(reason))) => {
            bail!(reason)
        }
        (Err(_), Err(_)) => {
            bail!("it answers neither HTTP nor gRPC; for another protocol, use --tcp")
        }
        (Ok(()), _) | (_, Ok(())) => Ok(()),
    }
}

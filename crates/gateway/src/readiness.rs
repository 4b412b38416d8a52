//! A gateway with built-in services is ready when it has an instance of one, or a route.

use std::time::Duration;

use catena_app::{
    App, Discovery, ServiceName, StartError,
    module::{Context, Offer},
};
use catena_registry::{Instance, Status, channel::Channel};
use tokio_util::sync::CancellationToken;

use crate::NAME;

/// How often a gateway that is not ready asks the store for instances of built-in services.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// The readiness check that fails until the gateway has something to pass requests on to.
const DISCOVERY_CHECK: &str = "discovery";

/// Interval between checks whether a channel has an instance.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);

/// Adds the readiness check, unless there is nothing to wait for.
pub(crate) fn wait_for_upstreams(
    context: &Context<'_>,
    offer: &Offer,
    has_routes: CancellationToken,
) -> Result<(), StartError> {
    let app = context.app();
    let mut offered = context.modules().to_vec();
    offered.retain(|module| module.has_routes() && offer.has(module.name()));
    let Some(first) = offered
        .first()
        .filter(|first| !context.has_started(**first))
    else {
        return Ok(());
    };

    let awaited = first.name();
    let problem = format!(
        "the gateway has no routes, and no instance of the service {awaited:?} is known yet: publish routes, or start one with \
         `catena run {awaited}`"
    );

    app.assign_check(DISCOVERY_CHECK, NAME);
    app.health().set(DISCOVERY_CHECK, Err(problem));

    // Handlers have a channel anyway, and it knows the cached instances while the store is down.
    let mut channels = Vec::new();
    let mut routed = Vec::new();
    for module in offered {
        if module.routes().is_some() {
            channels.push(app.built_in_channel(module.registered_name())?);
        } else {
            routed.push(ServiceName::new(module.registered_name())?);
        }
    }
    context.spawn(pass_discovery_check(
        app.clone(),
        channels,
        routed,
        has_routes,
    ));
    Ok(())
}

/// Waits for the first instance or route. If all of them leave later, the gateway stays ready.
/// `routed` are the built-in services that have only annotated routes.
async fn pass_discovery_check(
    app: App,
    channels: Vec<Channel>,
    routed: Vec<ServiceName>,
    has_routes: CancellationToken,
) {
    let has_instance = async {
        while !channels.iter().any(has_started_instance) {
            tokio::time::sleep(DISCOVERY_INTERVAL).await;
        }
    };

    let has_routed_instance = async {
        loop {
            for service in &routed {
                let found = app.registry().instances(service).await;
                if found.is_ok_and(|found| found.instances.iter().any(|it| has_started(it))) {
                    return;
                }
            }
            tokio::time::sleep(LOOKUP_INTERVAL).await;
        }
    };

    tokio::select! {
        () = has_instance => {}
        () = has_routed_instance => {}
        () = has_routes.cancelled() => {}
    }
    app.health().set(DISCOVERY_CHECK, Ok(()));
}

fn has_started_instance(channel: &Channel) -> bool {
    let slots = channel.instances();
    slots.iter().any(|slot| has_started(&slot.instance))
}

/// An instance is listed before it takes calls, while it waits for the store to confirm its database.
fn has_started(instance: &Instance) -> bool {
    instance.status != Status::Starting
}

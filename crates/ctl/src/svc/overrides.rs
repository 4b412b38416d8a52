//! `catena ctl svc override`: changes an override, and prints the state that results.

use std::time::Duration;

use anyhow::{Result, ensure};
use catena_registry::{Override, Registry, ServiceName, discover::StoredInstance};
use tokio::time::{Instant, sleep};

use super::text::{cell, state};

/// How long an instance gets to remove its keys in other layouts.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn set(
    registry: &Registry,
    service: &ServiceName,
    id: &str,
    change: Override,
) -> Result<()> {
    ensure!(
        change != Override::default(),
        "nothing to override: set --enabled, --weight or --status, or remove an override with \
         --clear"
    );
    if registry.stored_instance(service, id).await?.is_none() {
        anyhow::bail!(
            "no instance {id:?} of {service:?} is registered; `catena ctl svc ls {service}` lists \
             all instances"
        );
    }

    registry.change_override(service, id, change).await?;
    let Some(after) = wait_for_effect(registry, service, id, change).await? else {
        crate::print(&format!(
            "{service}/{id}: has left; the override applies if it returns"
        ));
        return Ok(());
    };
    crate::print(&format!(
        "{service}/{id}: callers see {}",
        state(&after.instance)
    ));

    if !after.has_callable_instances {
        crate::print_to_stderr(format!("warning: no instance of {service} takes calls now"));
    }
    if registry
        .prefixes()
        .await?
        .iter()
        .any(|prefix| service.as_str().starts_with(prefix))
    {
        crate::print_to_stderr(
            "warning: if `catena ctl svc ls` has a shorter name for this service, its callers are \
             not reached",
        );
    }
    for warning in unreached_callers(&after, change) {
        crate::print_to_stderr(warning);
    }
    Ok(())
}

pub(super) async fn clear(registry: &Registry, service: &ServiceName, id: &str) -> Result<()> {
    registry.clear_override(service, id).await?;
    crate::print(&format!("{service}/{id}: override removed"));

    match registry.stored_instance(service, id).await? {
        Some(stored) => crate::print(&format!(
            "{service}/{id}: callers see {}",
            state(&stored.instance)
        )),
        None => crate::print_to_stderr(format!(
            "warning: no instance {id:?} of {service:?} is registered"
        )),
    }
    Ok(())
}

/// Reads the instance once Catena has removed the keys that it must remove.
async fn wait_for_effect(
    registry: &Registry,
    service: &ServiceName,
    id: &str,
    change: Override,
) -> Result<Option<StoredInstance>> {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        let stored = registry.stored_instance(service, id).await?;
        let mut keys = stored.iter().flat_map(|stored| &stored.other_keys);
        let is_pending = change.stops_calls() && keys.any(|key| key.is_written_by_catena);
        if !is_pending || Instant::now() >= deadline {
            return Ok(stored);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// A warning for each key whose readers do not see the override.
fn unreached_callers(stored: &StoredInstance, change: Override) -> Vec<String> {
    let mut warnings = Vec::new();
    for other in &stored.other_keys {
        let effect = if change.stops_calls() && other.is_written_by_catena {
            "still call the instance: its process does not answer"
        } else if change.stops_calls() {
            "still call the instance, because the program writes this key"
        } else if change.weight.is_some() && !other.carries_weight {
            "do not see the weight"
        } else {
            continue;
        };
        warnings.push(format!(
            "warning: clients that read {} themselves {effect}",
            cell(&other.key)
        ));
    }
    warnings
}

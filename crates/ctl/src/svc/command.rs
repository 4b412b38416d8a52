//! The subcommands of `catena ctl svc`, and those that list and watch.

use std::{collections::BTreeSet, net::IpAddr, pin::pin, sync::Arc, time::Duration};

use anyhow::Result;
use catena_app::module::{built_in, table};
use catena_registry::{
    Discovery, Instance, Override, Registry, ServiceName, discover::UnreadableKey,
};
use catena_util::task::try_join_all;

use super::{
    overrides, prefixes,
    text::{BASIC_COLUMNS, COLUMNS, cell, has_attributes, row, status_of},
    wait,
};

/// Subcommands of `catena ctl svc`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// List services, or the instances of one
    ///
    /// Services that other frameworks have registered are included. The columns for versions,
    /// zones and labels appear if an instance has any. Registrations that cannot be read, and
    /// addresses that get no calls, are reported on the standard error stream, with the reason.
    Ls {
        /// The service; without it, all services are listed
        service: Option<String>,
    },
    /// Print the instances of a service, and then every change until Ctrl-C
    Watch {
        /// The service
        service: String,
    },
    /// Override the status, weight or availability that callers see of an instance
    ///
    /// The override stays until it is cleared, even if the instance restarts. A flag that is left out keeps
    /// its earlier override.
    Override {
        /// The service
        service: String,
        /// Id of the instance, as listed by `catena ctl svc ls SERVICE`; if it has registered itself,
        /// also its HOST:PORT
        id: String,
        /// Whether callers may use the instance
        #[arg(long, value_name = "BOOL", value_parser = catena_text::boolean)]
        enabled: Option<bool>,
        /// Share of calls that the instance gets, relative to the weights of the other instances
        #[arg(long, value_name = "WEIGHT", value_parser = catena_app::module::parse::weight)]
        weight: Option<u32>,
        /// Status of the instance
        #[arg(long, value_name = "STATUS", value_parser = ["starting", "up", "draining", "down"])]
        status: Option<String>,
        /// Remove the override
        #[arg(long, conflicts_with_all = ["enabled", "weight", "status"])]
        clear: bool,
    },
    /// Wait until an instance is registered, and passes its health check
    ///
    /// An instance that was drained must have registered again since, so the key of the old process
    /// does not count. This machine must reach the instance. With TLS, only a connection is opened.
    Wait(wait::Options),
    /// Name further prefixes under which services register
    #[command(subcommand)]
    Prefix(prefixes::Command),
}

/// Runs a subcommand.
pub(crate) async fn run(registry: &Registry, command: Command) -> Result<()> {
    match command {
        Command::Ls { service: None } => services(registry).await,
        Command::Ls {
            service: Some(service),
        } => instances(registry, &ServiceName::lenient(&service)?).await,
        Command::Watch { service } => watch(registry, &ServiceName::lenient(&service)?).await,
        Command::Override {
            service,
            id,
            clear: true,
            ..
        } => overrides::clear(registry, &ServiceName::lenient(&service)?, &id).await,
        Command::Override {
            service,
            id,
            enabled,
            weight,
            status,
            clear: false,
        } => {
            let status = status.as_deref().map(status_of).transpose()?;
            let change = Override {
                enabled,
                weight,
                status,
            };
            overrides::set(registry, &ServiceName::lenient(&service)?, &id, change).await
        }
        Command::Wait(options) => wait::run(registry, &options).await,
        Command::Prefix(command) => prefixes::run(registry, command).await,
    }
}

/// The most services that `ls` reads at the same time.
const CONCURRENT_SERVICES_MAX: usize = 16;

/// What `ls` shows of a service.
struct Details {
    registered: Arc<[Arc<Instance>]>,
    kept: Vec<Arc<Instance>>,
    remarks: Vec<UnreadableKey>,
}

async fn details(registry: &Registry, service: &ServiceName) -> Result<Details> {
    let (snapshot, kept, remarks) = tokio::try_join!(
        registry.instances(service),
        registry.kept_instances(service),
        registry.remarks(service)
    )?;
    Ok(Details {
        registered: snapshot.instances,
        kept,
        remarks,
    })
}

async fn services(registry: &Registry) -> Result<()> {
    let listing = registry.listing().await?;
    let mut all = Vec::new();
    for group in listing.services.chunks(CONCURRENT_SERVICES_MAX) {
        all.extend(try_join_all(group.iter().map(|service| details(registry, service))).await?);
    }

    let mut rows = vec![["SERVICE", "INSTANCES", "VERSIONS"].map(str::to_owned)];
    let (mut has_versions, mut warnings) = (false, Vec::new());
    for (service, details) in listing.services.iter().zip(all) {
        let instances = [&details.registered[..], &details.kept].concat();
        if !details.remarks.is_empty() {
            warnings.push(format!("note: discovery skips something in the keys of {service}: see `catena ctl svc ls {service}`"));
        }
        warnings.extend(clash(service, &instances));
        warnings.extend(local_address(service, &instances));
        let versions = instances.iter().map(|instance| instance.version.as_str());
        let versions: BTreeSet<_> = versions.filter(|version| !version.is_empty()).collect();
        has_versions |= !versions.is_empty();
        let versions = Vec::from_iter(versions).join(",");
        rows.push([
            cell(service.as_str()),
            instances.len().to_string(),
            cell(&versions),
        ]);
    }

    if !has_versions {
        rows.iter_mut().for_each(|[.., versions]| versions.clear());
    }

    crate::print(table(&rows).trim_end());
    warnings.into_iter().for_each(crate::print_to_stderr);
    warn_of(&listing.unreadable);
    if !listing.is_complete {
        crate::print_to_stderr(
            "warning: not all keys of the store were searched, so services of other \
             frameworks may be missing; `catena ctl svc ls SERVICE` lists any service",
        );
    }
    Ok(())
}

async fn instances(registry: &Registry, service: &ServiceName) -> Result<()> {
    let details = details(registry, service).await?;
    let instances = [&details.registered[..], &details.kept].concat();
    let mut rows = vec![COLUMNS.map(str::to_owned)];
    rows.extend(instances.iter().map(|instance| row(instance)));
    for [_id, _endpoints, state, ..] in rows.iter_mut().rev().take(details.kept.len()) {
        state.push_str(", unregistered, but kept by callers that saw an outage");
    }
    if !instances.iter().any(|instance| has_attributes(instance)) {
        for row in &mut rows {
            row[BASIC_COLUMNS..].fill(String::new());
        }
    }
    crate::print(table(&rows).trim_end());
    if let Some(clash) = clash(service, &instances) {
        crate::print_to_stderr(clash);
    }
    local_address(service, &instances)
        .into_iter()
        .for_each(crate::print_to_stderr);
    warn_of(&registry.unreadable_keys(service).await?);
    for UnreadableKey { key, reason, .. } in &details.remarks {
        crate::print_to_stderr(format!("note: {}: {}", cell(key), cell(reason)));
    }

    if instances.is_empty() {
        let known = registry.service_names(Duration::ZERO).await?;
        let others = known
            .iter()
            .filter(|name| *name != service)
            .map(ServiceName::as_str);
        if let Some(near) = catena_text::nearest(service.as_str(), "/", others) {
            crate::print_to_stderr(format!(
                "warning: {service} has no instance: did you mean {near}?"
            ));
        }
    }
    Ok(())
}

/// The warning for a name that both a built-in service and another service have.
fn clash(service: &ServiceName, instances: &[Arc<Instance>]) -> Option<String> {
    let others = built_in::namesakes(instances).into_iter();
    let ids = Vec::from_iter(others.map(|instance| cell(&instance.id))).join(", ");
    (!ids.is_empty()).then(|| {
        format!(
            "warning: the name {service} clashes: these instances are not of the built-in \
             service: {ids}. Built-in routes do not call them, and your own routes to {service} \
             reach only them; if you do not need the built-in service, turn it off"
        )
    })
}

/// The warning for a program that has registered the address on which it listens, such as `:9000`.
fn local_address(service: &ServiceName, instances: &[Arc<Instance>]) -> Option<String> {
    let enabled = instances.iter().filter(|instance| instance.enabled);
    let endpoint = enabled
        .flat_map(|instance| &instance.endpoints)
        .find(|endpoint| {
            endpoint
                .host
                .parse()
                .is_ok_and(|ip: IpAddr| ip.is_unspecified())
        })?;
    Some(format!(
        "warning: {service} has registered {}, so each caller connects to its own machine",
        endpoint.address()
    ))
}

fn warn_of(unreadable: &[UnreadableKey]) {
    for UnreadableKey { key, reason, .. } in unreadable {
        let (key, reason) = (cell(key), cell(reason));
        crate::print_to_stderr(format!("warning: cannot read {key}: {reason}"));
    }
}

async fn watch(registry: &Registry, service: &ServiceName) -> Result<()> {
    let mut changes = registry.watch(service).await?;
    // Created before the loop, so that a signal that arrives during printing is not lost.
    let mut interrupt = pin!(tokio::signal::ctrl_c());
    loop {
        let change = tokio::select! {
            change = changes.next() => change?,
            interrupted = &mut interrupt => return Ok(interrupted?),
        };

        let line = |sign: &str, instance: &Instance| {
            let cells = row(instance);
            let shown = if has_attributes(instance) {
                cells.len()
            } else {
                BASIC_COLUMNS
            };
            crate::print(&format!("{sign} {}", cells[..shown].join("  ")));
        };

        change.added.iter().for_each(|instance| line("+", instance));
        change
            .updated
            .iter()
            .for_each(|(_, instance)| line("~", instance));
        change
            .removed
            .iter()
            .for_each(|instance| line("-", instance));

        let stale = if change.stale {
            ", cached while the store does not answer"
        } else {
            ""
        };

        let (count, revision) = (change.all.len(), change.revision);
        let line = format!("= {count} instances at revision {revision}{stale}");
        if !crate::print_to_reader(&line)? {
            return Ok(());
        }
    }
}

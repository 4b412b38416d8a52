//! `catena ctl queue`: inspects and repairs a queue.
//!
//! It opens the queue itself, so it also works while no service runs. The order service does the
//! work if the queue has a password, or is a file on another machine.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use catena_app::{App, Settings, data::sqlite_file};
use catena_audit::Record;
use catena_client::{Kv, request};
use catena_ctl::{StoreOptions, reported};
use catena_services::{
    chain::{QueueAction, queue_location},
    run_on_order_service,
};

/// Arguments of `catena ctl queue`.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = None)]
pub(super) struct Command {
    /// URL of the queue [default: that of the order service]
    #[arg(
        long,
        global = true,
        env = "CATENA_QUEUE_URL",
        hide_env_values = true,
        value_name = "URL"
    )]
    queue_url: Option<String>,

    /// CA certificate of an order service with TLS, in PEM format [default: the system's CAs]
    #[arg(long, global = true, env = "CATENA_SERVICES_CA", value_name = "FILE")]
    services_ca: Option<String>,

    #[command(subcommand)]
    action: QueueAction,
}

impl Command {
    /// The record for the audit log; `None` if the command only reads.
    fn change(&self) -> Option<Record<'static>> {
        let (action, target) = self.action.change()?;
        Some(Record {
            action: format!("ctl-{action}").into(),
            target: target.into(),
            ..Record::default()
        })
    }

    /// The URL in the flag or the variable.
    fn given_url(&self) -> Option<&str> {
        self.queue_url
            .as_deref()
            .map(catena_text::trim)
            .filter(|url| !url.is_empty())
    }
}

/// Runs the command, and reports its change to the audit log.
pub(super) async fn run(options: &StoreOptions, command: Command) -> Result<()> {
    let namespace = options.service_namespace()?;
    let store = match command.given_url() {
        Some(_) => options.connect_lazily()?,
        None => options.connect().await?,
    };

    let change = command.change();
    let work = execute(Arc::new(store.clone()), namespace, command);
    reported(&store, change, work).await
}

async fn execute(kv: Arc<dyn Kv>, namespace: &str, command: Command) -> Result<()> {
    let url = match command.given_url() {
        Some(url) => url.to_owned(),
        None => announced_url(&*kv, namespace).await?,
    };

    // Opening would create it.
    let is_elsewhere = sqlite_file(&url).is_some_and(|file| !file.exists());
    let text = if command.given_url().is_none() && (is_elsewhere || url.contains("***")) {
        let authority = command.services_ca.as_deref().unwrap_or_default();
        let settings = Settings::new("catena").namespace(namespace);
        let app = App::with_store(kv, settings.services_ca(catena_text::trim(authority)))?;
        let text = run_on_order_service(&app, &command.action).await;
        app.shut_down().await;
        let problem = match is_elsewhere {
            true => "does not exist on this machine",
            false => "needs a password in CATENA_QUEUE_URL",
        };
        text?.with_context(|| {
            format!("no order service is running, and the queue {url} {problem}")
        })?
    } else {
        ensure!(
            !is_elsewhere,
            "the queue {url} does not exist on this machine: check --queue-url"
        );
        let text = command.action.run(&url, namespace).await;
        text.map_err(anyhow::Error::msg)?
    };

    crate::print(text.trim_end());
    Ok(())
}

async fn announced_url(kv: &dyn Kv, namespace: &str) -> Result<String> {
    let found = kv.range(request::get(queue_location(namespace))).await?;
    let found = found
        .kvs
        .first()
        .context("no order service has run in this namespace: name the queue with --queue-url")?;
    Ok(String::from_utf8_lossy(&found.value()).into_owned())
}

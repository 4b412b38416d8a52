//! `etcdctl endpoint`.

use std::time::Instant;

use catena_api::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use catena_client::{
    Kv, Remote, Result, Retry,
    pb::{HashKvRequest, HashKvResponse},
    request,
};
use catena_util::task::join_all;
use clap::Subcommand;

use super::{
    alarm::{alarm_name, alarms},
    endpoint_responses::{HashList, Health, HealthList, StatusList},
    endpoints, status,
};
use crate::PERMISSION_DENIED;
use crate::{
    failure::{Failure, error_text},
    flag_values::parse_i64,
    globals::GlobalFlags,
    go_text::duration,
    output::{Format, Printer},
    session::Session,
};

/// Arguments of `endpoint`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct EndpointCommand {
    /// Use the endpoints of all members
    #[arg(long, global = true)]
    cluster: bool,

    #[command(subcommand)]
    command: EndpointCheck,
}

#[derive(Clone, Debug, Subcommand)]
enum EndpointCheck {
    /// Check whether each endpoint can serve requests
    Health,
    /// Show the status of each endpoint: endpoint, id, version, storage version, size, size in use,
    /// unused part, quota, whether it is the leader, whether it is a learner, Raft term, Raft
    /// index, applied index, errors, target of a downgrade, and whether a downgrade is enabled
    Status,
    /// Show the hash of each endpoint's keys
    Hashkv {
        /// The last revision to hash; by default the latest
        #[arg(long, default_value = "0", value_parser = parse_i64)]
        rev: i64,
    },
}

impl EndpointCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let endpoints = endpoints(self.cluster, globals).await?;
        // Checks the flags, even if there are no endpoints.
        let printer = globals.prepare(&globals.endpoints())?.printer;
        match self.command {
            EndpointCheck::Health => {
                let checks = endpoints.iter().map(|endpoint| health(endpoint, globals));
                let checks: Result<Vec<_>, Failure> = join_all(checks).await.into_iter().collect();
                report_health(HealthList(checks?), &printer)
            }
            EndpointCheck::Status => {
                let (found, error) = ask_each(&endpoints, globals, "status", status).await?;
                printer.print(&StatusList(found))?;
                error.map_or(Ok(()), |_printed| Err(Failure::error("")))
            }
            EndpointCheck::Hashkv { rev } => {
                let hash = async |store: &Remote| hash_kv(store, rev).await;
                let (found, error) = ask_each(&endpoints, globals, "hash", hash).await?;
                printer.print(&HashList(found))?;
                error.map_or(Ok(()), |error| Err(Failure::error(error)))
            }
        }
    }
}

fn report_health(list: HealthList, printer: &Printer) -> Result<(), Failure> {
    printer.print(&list)?;
    let unhealthy = || list.0.iter().filter(|health| !health.error.is_empty());
    if unhealthy().next().is_none() {
        return Ok(());
    }

    if printer.format == Format::Simple {
        for Health {
            endpoint, error, ..
        } in unhealthy()
        {
            crate::print_to_stderr(format_args!(
                "{endpoint} is unhealthy: failed to commit proposal: {error}"
            ));
        }
    }
    Err(Failure::error("unhealthy cluster"))
}

/// Sends a request to each endpoint, and reports those that fail. Returns the responses with their
/// endpoints, and the last error. As in etcdctl, a failed login ends the command.
async fn ask_each<T>(
    endpoints: &[String],
    globals: &GlobalFlags,
    what: &str,
    send: impl AsyncFn(&Remote) -> Result<T>,
) -> Result<(Vec<(String, T)>, Option<String>), Failure> {
    let (mut found, mut last_error) = (Vec::new(), None);
    for endpoint in endpoints {
        let session = globals.connect_to(std::slice::from_ref(endpoint)).await?;
        match session.try_request(&send).await {
            Ok(response) => found.push((endpoint.clone(), response)),
            Err(error) => {
                let error = error_text(&error);
                crate::print_to_stderr(format_args!(
                    "Failed to get the {what} of endpoint {endpoint} ({error})"
                ));
                last_error = Some(error);
            }
        }
    }
    Ok((found, last_error))
}

async fn hash_kv(store: &Remote, revision: i64) -> Result<HashKvResponse> {
    let request = HashKvRequest { revision };
    store
        .call(Retry::Always, request, |channel, request| async move {
            MaintenanceClient::new(channel).hash_kv(request).await
        })
        .await
}

/// Reads a key, which needs a majority of the members, and then the alarms. If the login fails, the
/// endpoint is not healthy.
async fn health(endpoint: &str, globals: &GlobalFlags) -> Result<Health, Failure> {
    let session = globals.prepare(&[endpoint.to_owned()])?;
    if let Err(error) = session.log_in().await {
        return Ok(Health {
            endpoint: endpoint.to_owned(),
            took: String::new(),
            error: error_text(&error),
        });
    }

    let start = Instant::now();
    let read = session
        .try_request(async |store| store.range(request::get("health")).await)
        .await;

    let took = duration(start.elapsed());
    let error = match read {
        Err(error) if error.to_string() != PERMISSION_DENIED => error_text(&error),
        Ok(_) | Err(_) => alarm_error(&session).await,
    };
    Ok(Health {
        endpoint: endpoint.to_owned(),
        took,
        error,
    })
}

async fn alarm_error(session: &Session) -> String {
    match session.try_request(alarms).await {
        Ok(response) if response.alarms.is_empty() => String::new(),
        Ok(response) => {
            let names: Vec<_> = response.alarms.iter().map(alarm_name).collect();
            format!("Active Alarm(s): {} ", names.join(" "))
        }
        Err(_) => "Unable to fetch the alarm list".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use bytes::Bytes;
    use clap::FromArgMatches;
    use tokio::net::TcpListener;

    use super::*;
    use crate::command_line::{Command, Etcdctl, definition};

    /// Starts a store that refuses every login. Returns its address.
    async fn store() -> String {
        let refuse = |_body: Bytes| async {
            let refusal = "etcdserver: authentication failed, invalid user ID or password";
            [("grpc-status", "3"), ("grpc-message", refusal)]
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let router = Router::new().fallback(refuse);
        catena_util::task::spawn(async { axum::serve(listener, router).await });
        address
    }

    /// As in etcdctl, the other commands end with the error of the login.
    #[tokio::test]
    async fn endpoint_that_refuses_the_login_is_unhealthy() {
        let endpoints = format!("--endpoints={}", store().await);
        for (check, is_listed) in [("health", true), ("status", false), ("hashkv", false)] {
            let arguments = ["etcdctl", &endpoints, "--user=root:pw", "endpoint", check];
            let matches = definition().try_get_matches_from(arguments).unwrap();
            let Etcdctl { globals, command } = Etcdctl::from_arg_matches(&matches).unwrap();
            let Command::Endpoint(command) = command else {
                panic!("{check} is not a command of endpoint");
            };
            let failure = command.run(&globals).await.unwrap_err();
            let unhealthy = Failure::error("unhealthy cluster");
            assert_eq!(failure == unhealthy, is_listed, "{check}: {failure:?}");
        }
    }
}

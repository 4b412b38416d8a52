//! [`UserService`]: the user service, ready to be served.

use std::{sync::Arc, time::Duration};

use axum::Router;
use catena_api::{
    example::user_service_server::UserServiceServer, user::users_server::UsersServer,
};
use catena_app::{App, ProcessState, Service};
use catena_client::cadence;
use catena_data::{Database, IdentityGuard, OpenError};
use catena_middleware::{
    Health, LocalCalls, Outbound, admit::host::Hosts, chain::ChainService, observe::RequestMetrics,
};
use catena_telemetry::{metrics::Registry, trace::Tracer};
use catena_util::task::spawn;
use tokio_util::task::AbortOnDropHandle;

use super::{LocalUsers, UserRules, UserStore, rest, sql_table::TABLES};

/// The name under which the service is registered.
pub const NAME: &str = "user";

/// The flag that sets the database, for messages.
const DATABASE_FLAG: &str = "--user-database";

/// Interval between checks of the database.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// The name of this check in `/readyz`.
const DATABASE_CHECK: &str = "database";

/// The longest time limit of a unary call. A caller can only request a shorter one.
const CALL_LIMIT: Duration = Duration::from_secs(30);

/// The settings of a user service.
#[derive(Clone)]
pub struct UserOptions {
    /// The URL of the database: `sqlite:`, `mysql:`, `mariadb:`, `postgres:` or `postgresql:`.
    pub database: String,
    /// The settings for new and changed users.
    pub rules: UserRules,
    /// The hosts that are served over HTTP, for `/healthz`, `/readyz` and `/metrics`.
    pub hosts: Hosts,
    /// The readiness of the process. This service updates the check named `database`.
    pub health: Health,
    /// The metrics that `/metrics` returns.
    pub registry: Arc<Registry>,
    /// The metrics of requests, shared by all services of the process.
    pub metrics: Arc<RequestMetrics>,
}

/// The service, and the task that updates its health.
pub struct UserService {
    app: ChainService<Router>,
    store: UserStore,
    metrics: Arc<RequestMetrics>,
    tracer: Tracer,
    identity: Option<IdentityGuard>,
    _database_check: AbortOnDropHandle<()>,
}

impl UserService {
    /// Opens the database and creates the service, without a store. So the database cannot be
    /// `store:`, and is not compared with that of other instances.
    pub async fn open(options: UserOptions) -> Result<Self, OpenError> {
        let store = UserStore::open(&options.database, options.rules).await?;
        Ok(Self::new(store, None, options))
    }

    /// Opens the database and creates the service as a part of `app`. `database` is a URL as in
    /// [`UserOptions`], or `store:` for the store of `app`. Does not wait for the store.
    ///
    /// If the store remembers another database for the service, the check `database` fails and all
    /// requests are refused.
    pub async fn open_in(app: &App, database: &str, rules: UserRules) -> Result<Self, OpenError> {
        let options = UserOptions {
            database: database.to_owned(),
            rules,
            hosts: app.hosts(),
            health: app.health(),
            registry: app.metrics(),
            metrics: app.request_metrics(),
        };

        let namespace = app.namespace();
        let database = Database::open_with_store(database, &TABLES, app.kv(), namespace).await?;
        let identity = app.claim_database(&database, NAME, DATABASE_FLAG).await?;
        let store = UserStore::new(database, identity.admission(), rules);
        Ok(Self {
            tracer: app.tracer(NAME),
            ..Self::new(store, Some(identity), options)
        })
    }

    fn new(store: UserStore, identity: Option<IdentityGuard>, options: UserOptions) -> Self {
        options
            .health
            .set(DATABASE_CHECK, store.admission().check());

        let process = ProcessState::new(
            options.health.clone(),
            options.registry,
            options.metrics.clone(),
        );

        // `tests/structure/generated.rs` checks that the descriptors match the files in `proto/`.
        let app = definition(&store)
            .into_chained(&process.with_hosts(options.hosts))
            .expect("the committed descriptors are valid");

        let database_check = spawn(check_database(store.clone(), options.health));
        Self {
            app,
            store,
            metrics: options.metrics,
            tracer: Tracer::default(),
            identity,
            _database_check: AbortOnDropHandle::new(database_check),
        }
    }

    /// The service, to be started by [`App::start`](catena_app::App::start).
    pub fn definition(&self) -> Service {
        definition(&self.store)
    }

    /// The service, to be served by [`serve`](catena_middleware::serve::serve).
    pub fn app(&self) -> ChainService<Router> {
        self.app.clone()
    }

    /// The service for callers in the same process, with the time limit of `outbound`.
    pub fn local(&self, outbound: &Outbound) -> LocalUsers {
        LocalUsers {
            store: self.store.clone(),
            calls: LocalCalls::new(self.metrics.clone(), outbound.clone())
                .with_tracer(self.tracer.clone()),
        }
    }

    /// Closes the database, after the last request.
    pub async fn close(self) {
        if let Some(identity) = self.identity {
            identity.release().await;
        }
        self.store.database().close().await;
    }
}

/// Checks the form of a URL for [`UserService::open_in`], without opening the database. The error
/// is a message for the user.
pub fn check_database_url(url: &str) -> Result<(), String> {
    Database::check_url(url).map_err(|error| error.to_string())
}

fn definition(store: &UserStore) -> Service {
    Service::new(NAME)
        .grpc(UserServiceServer::new(store.clone()))
        .grpc(UsersServer::new(store.clone()))
        .descriptors(catena_api::SERVICES)
        .operations(rest::operations())
        .time_limit(CALL_LIMIT)
}

/// Checks the database at regular intervals, and follows the verdict on its identity.
async fn check_database(store: UserStore, health: Health) {
    let mut admission = store.admission().clone();
    let mut reachable = Ok(());
    loop {
        let ping = async {
            cadence::pause(PING_INTERVAL).await;
            store.database().ping().await
        };
        tokio::select! {
            // The causes are not included, because anyone can read `/readyz`.
            answer = ping => reachable = answer.map_err(|error| error.message().to_owned()),
            () = admission.changed() => {}
        }
        health.set(DATABASE_CHECK, admission.check().and(reachable.clone()));
    }
}

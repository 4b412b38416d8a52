//! The user service as a part of the `catena` program.

use std::{path::Path, time::Duration};

use catena_app::{
    ConnectionLimits, Outbound, RunningService, StartError,
    module::{
        CompleteRecovery, Context, DatabaseFile, Examples, Key, Module, ModuleSettings, Placement,
        PortFlag, TypedKey, parse, rest::Routes,
    },
};
use catena_key_roots::Root;
use catena_middleware::{Limits, admit::body::BodyLimits};
use catena_util::error_chain;

use super::{NAME, UserIds, UserRules, UserService, check_database_url, recovery, rest};

const DATABASE: TypedKey<String> = Key::new(
    "database",
    "URL",
    "Database for the users: sqlite:FILE, mysql://…, mariadb://…, postgres://…, or store: for the \
     replicated store",
)
.default("sqlite:users.db")
.parse(|url| check_database_url(url).map(|()| url.to_owned()))
.redact(parse::without_password)
.typed();

const AGE_MIN: TypedKey<u8> = Key::new("age-min", "YEARS", "Minimum age of a user")
    .default("0")
    .parse(|text| parse::number(text, "a number of years", 0..=255))
    .typed();

const NUMBERING: TypedKey<UserIds> = Key::new(
    "numbering",
    "SOURCE",
    "Ids of new users: clock, for ids that never repeat, or counted, for 1, 2, 3 as in `up` and `dev`",
)
.default("clock")
.parse(|text| parse::one_of(text, &["clock", "counted"]))
.typed();

const FILE: DatabaseFile = DatabaseFile {
    name: "users.db",
    in_cluster: Placement::Store,
};

const CALL_TIMEOUT: TypedKey<Duration> = Key::duration(
    "call-timeout",
    "30s",
    "Timeout for a call, even if the caller's deadline is later",
)
.live()
.typed();

/// The user service.
pub struct UserModule;

#[tonic::async_trait]
impl Module for UserModule {
    fn name(&self) -> &'static str {
        NAME
    }

    fn title(&self) -> &'static str {
        "User service"
    }

    fn routes(&self) -> Option<&'static Routes> {
        Some(&rest::ROUTES)
    }

    fn key_roots(&self) -> &'static [Root] {
        &crate::key_roots::USERS
    }

    fn serves(&self) -> &'static str {
        "example.UserService, catena.user.v1.Users, health, reflection, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        vec![DATABASE.key, AGE_MIN.key, NUMBERING.key, CALL_TIMEOUT.key]
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("listen", "127.0.0.1:50051"),
            ("layouts", "kratos,grpc-naming,go-zero"),
        ]
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let settings = &context.settings;
        let rules = UserRules {
            age_min: settings.get(&AGE_MIN),
            ids: settings.get(&NUMBERING),
        };
        let service = UserService::open_in(context.app(), &settings.get(&DATABASE), rules).await;
        let service = service.map_err(|error| {
            StartError::Setting(format!(
                "cannot use the database of the user service (--user-database takes sqlite:FILE \
                 in a writable directory, store:, or the URL of a running database server): {}",
                error_chain(&error)
            ))
        })?;
        context.app().assign_check("database", NAME);

        context.provide(service.local(&Outbound::default()));

        let definition = service
            .definition()
            .limits(limits(settings))
            .connection_limits(ConnectionLimits::GRPC);
        context.after_shutdown(service.close());

        let served = context.serve_with_documents(
            definition,
            |_| Ok(()),
            |running, documents| running.set_limits(limits(&documents.settings)),
        );
        served.await
    }

    fn port_flag(&self) -> Option<PortFlag> {
        Some(PortFlag {
            name: "grpc-port",
            default: 50051,
            has_fallback: false,
        })
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(FILE)
    }

    fn local_settings(&self, dir: &Path) -> Vec<(&'static str, String)> {
        vec![FILE.setting_in(dir), ("numbering", "counted".to_owned())]
    }

    fn complete_recovery(&self) -> Option<CompleteRecovery> {
        Some(recovery::rebuild_addresses)
    }

    fn examples(&self, examples: &mut Examples) {
        let Examples {
            gateway,
            curl,
            token,
            address,
            ..
        } = &*examples;

        let json = "-H 'content-type: application/json'";
        let alice = r#"{"name":"Alice","age":30}"#;
        let commands = [
            format!("{curl} -X POST {gateway}/users{token} {json} -d '{alice}'"),
            format!("{curl} {gateway}/users/1{token}"),
            format!(
                r#"grpcurl -plaintext{token} -d '{{"user_id":"1"}}' {address} example.UserService/GetUser"#
            ),
        ];
        examples.commands.extend(commands);
    }
}

/// Over HTTP, the service only serves its probes and metrics, so bodies have the default limits.
fn limits(settings: &ModuleSettings) -> Limits {
    Limits {
        body: BodyLimits::default(),
        route: Some(settings.get(&CALL_TIMEOUT)),
    }
}

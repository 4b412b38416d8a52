//! etcd clients of five languages, unmodified, against Catena and the real etcd.
//!
//! One program per language performs the same steps ([`client_program`]): put, get, a transaction
//! with both outcomes, a lease with keep-alive, a watch. The test produces the watched events,
//! kills and restarts the member in between, and compares the program's output. Running the
//! programs on etcd 3.7.1 as well validates them. A second run uses TLS and a password. Catena's own
//! Rust client has further tests ([`catena_client`], [`secured_store`]), and so have services as
//! users with limited rights ([`service_rights`]) and clients of the chat service ([`chat`]).
//!
//! What a program needs is downloaded or built once into `target/peers`. If a tool is missing, the
//! test is skipped with a message; with `CI=true` it fails.

mod catena_client;
mod chat;
mod client_program;
mod languages;
mod secured_store;
mod security;
mod service_rights;

use std::process::ExitCode;

use framework::{Suite, Target, programs::Release};
use tokio::runtime::Runtime;

use self::languages::Language;

/// Catena, and the real etcd, which validates the programs.
const TARGETS: [Target; 2] = [Target::Catena, Target::Etcd(Release::V37)];

fn main() -> ExitCode {
    let mut suite = Suite::from_args();
    for target in TARGETS {
        for language in Language::ALL {
            suite.add(format!("{target}::{}", language.name()), move || {
                target.program()?;
                let program = language.program()?;
                Runtime::new()?.block_on(client_program::run(target, &program))
            });

            suite.add(
                format!("{target}::secured::{}", language.name()),
                move || {
                    target.program()?;
                    let program = language.secured_program()?;
                    Runtime::new()?.block_on(client_program::run_secured(target, &program))
                },
            );
        }

        for case in [
            catena_client::CASES,
            secured_store::CASES,
            service_rights::CASES,
        ]
        .concat()
        {
            suite.add(format!("{target}::{}", case.name()), move || {
                target.program()?;
                Runtime::new()?.block_on((case.run)(target))
            });
        }
    }

    suite.add("catena::chat::clients_share_a_room".to_owned(), || {
        let programs = chat::programs()?;
        Runtime::new()?.block_on(chat::clients_share_a_room(&programs))
    });
    suite.add(
        "catena::chat::lost_clients_leave_nothing_behind".to_owned(),
        || {
            let programs = chat::programs()?;
            Runtime::new()?.block_on(chat::lost_clients_leave_nothing_behind(&programs))
        },
    );

    suite.add_alone(
        "catena::chat::thousands_of_clients_share_a_service".to_owned(),
        || Runtime::new()?.block_on(chat::thousands_of_clients_share_a_service()),
    );
    suite.run()
}

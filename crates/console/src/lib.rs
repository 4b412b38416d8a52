//! Internal: the web console. A built-in service adds its pages with a [`section`].
//!
//! ```text
//!   request ──► routes ──► session ─┬─ GET ──► pages ───┬─► sources: store, collector, gateway
//!                                   └─ POST ─► changes ─┘
//! ```
//!
//! The server renders all HTML, with the parts in `view`. The script in `assets` reads the open page
//! again every two seconds, and changes only the nodes that differ. The console has no state of its
//! own, except for the log of changes in the store.
//!
//! Values of keys and documents are only for users with the right to them: see `sources::values`.
//!
//! Imports run one way: `routes`, `changes`, `pages`, `console`, `sources`. The previews of changes reuse
//! parts of pages, and `view` imports none of these modules.

mod access;
mod change_log;
mod changes;
mod console;
mod cookies;
mod errors;
mod language;
mod module;
mod namespace;
mod pages;
mod params;
mod renewals;
mod routes;
mod secrets;
mod session;
mod sources;
mod timeouts;
mod user;
mod view;

pub use module::ConsoleModule;
pub use sources::{gateway::set_gateway, store::StatusSource};

/// What a built-in service builds its [`Section`](section::Section) from.
pub mod section {
    pub use crate::{
        console::{Console, Outcome, Plan, Section},
        errors::{invalid, not_found, unavailable},
        language::t,
        pages::traces_with,
        params::{Params, link, link_to},
        secrets::hide,
        timeouts::{TIME_LIMIT, part},
        user::User,
        view::{
            Action, Page, Tone, badge, buttons, card, field, millis, problem, select, shorten,
            table, time, try_card,
        },
    };
}

/// The console's name in the registry.
pub const CONSOLE: &str = "catena-console";

/// The first part of the console's keys in the store.
pub const KEY_ROOT: &str = "console";

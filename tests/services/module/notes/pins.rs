//! Pinned notes, which use the declarations for routes, keys, health checks and the console.

use std::{sync::Arc, time::Duration};

use axum::{Router, extract::State};
use catena_app::{
    App,
    module::{
        key_roots::{Kind, Root, root},
        rest::{DefaultAccess, DocumentedResponse, DocumentedRoute, Routes, schema},
    },
};
use catena_client::request;
use catena_collector::{
    alerts::AlertKind,
    health::{Check, CheckSource, State as CheckState},
};
use catena_console::section::{Console, Page, Params, Section, User, unavailable};
use catena_middleware::{Result, Success};
use maud::html;

const PREFIX: &str = "/notes/v1/";

const PINS_MAX: i64 = 1;

pub(super) static KEY_ROOTS: [Root; 1] = [root(PREFIX, Kind::Data).written_by(&["notes"])];

static COUNT: DocumentedRoute = DocumentedRoute {
    access: DefaultAccess::Public,
    responses: &[DocumentedResponse::data("the number", schema::integer)],
    ..DocumentedRoute::new("GET", "/pins", "count the pinned notes")
};

static EXACT_COUNT: DocumentedRoute = DocumentedRoute {
    access: DefaultAccess::Scope("editor"),
    responses: &[DocumentedResponse::data("the number", schema::integer)],
    ..DocumentedRoute::new("GET", "/pins/exact", "count the pinned notes for an editor")
};

pub(super) static ROUTES: Routes = Routes {
    tag: "pins",
    table: &[&COUNT, &EXACT_COUNT],
    operations: Vec::new,
    handlers: |context, _outbound| {
        let router = Router::new()
            .route(COUNT.path, COUNT.to(count))
            .route(EXACT_COUNT.path, EXACT_COUNT.to(count));
        Ok(router.with_state(Arc::new(Pins(context.app().clone()))))
    },
};

async fn count(State(pins): State<Arc<Pins>>) -> Result<Success<i64>> {
    pins.count().await.map(Success::new)
}

pub(super) struct Pins(pub(super) App);

impl Pins {
    async fn count(&self) -> Result<i64> {
        let all = request::get_prefix(format!("{PREFIX}{}/", self.0.namespace()));
        Ok(self.0.kv().range(all).await.map_err(unavailable)?.count)
    }
}

#[tonic::async_trait]
impl CheckSource for Pins {
    fn alert_kind(&self) -> AlertKind {
        AlertKind::Service
    }

    async fn checks(&self, limit: Duration) -> Vec<Check> {
        let Ok(Ok(count)) = tokio::time::timeout(limit, self.count()).await else {
            return Vec::new();
        };
        let state = if count > PINS_MAX {
            CheckState::Failure
        } else {
            CheckState::Ok
        };
        vec![
            Check::new("pins", "", format!("{count} notes are pinned")).with(state, "unpin a note"),
        ]
    }
}

#[tonic::async_trait]
impl Section for Pins {
    fn title(&self) -> &'static str {
        "Pinned notes"
    }

    fn pages(&self) -> &'static [&'static str] {
        &["pins"]
    }

    async fn page(&self, _: &Console, _: &User, _: &str, _: &Params) -> Result<Page> {
        let count = self.count().await?;
        Ok(Page::new(
            self.title(),
            html! { p { (count) " notes are pinned" } },
        ))
    }
}

//! The chat page.

use catena_app::NO_INSTANCE;
use catena_middleware::error::reasons;

use super::{
    route::{Content, DocumentedResponse, DocumentedRoute, Group, Parameter},
    schema::text,
};

pub(crate) static CHAT: DocumentedRoute = DocumentedRoute {
    parameters: &[Parameter::header(
        "Upgrade",
        "`websocket` for a WebSocket",
        text,
    )],
    responses: &[
        DocumentedResponse::new(200, "the chat page", Some(Content::Text("text/html"))),
        DocumentedResponse::new(
            101,
            "a WebSocket; its messages are `example.Message` in protobuf's JSON format",
            None,
        ),
    ],
    errors: &[
        &reasons::VALIDATION_FAILED,
        &reasons::UPSTREAM_UNAVAILABLE,
        &NO_INSTANCE,
    ],
    ..DocumentedRoute::new(
        Group::Chat,
        "GET",
        "/chat",
        "the chat page, or a WebSocket to the chat service",
    )
};

pub(crate) static CHAT_SCRIPT: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "the script",
        Some(Content::Text("text/javascript")),
    )],
    ..DocumentedRoute::new(
        Group::Chat,
        "GET",
        "/chat/page.js",
        "the script of the chat page",
    )
};

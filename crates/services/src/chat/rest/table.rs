//! The chat page.

use catena_app::module::rest::{
    Content, DefaultAccess, DocumentedResponse, DocumentedRoute, Parameter, schema::text,
};
use catena_middleware::error::reasons;

pub(super) static CHAT: DocumentedRoute = DocumentedRoute {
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
    errors: &[&reasons::VALIDATION_FAILED],
    access: DefaultAccess::PublicPage,
    is_stream: true,
    ..DocumentedRoute::new(
        "GET",
        "/chat",
        "the chat page, or a WebSocket to the chat service",
    )
};

pub(super) static CHAT_SCRIPT: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "the script",
        Some(Content::Text("text/javascript")),
    )],
    access: DefaultAccess::Public,
    ..DocumentedRoute::new("GET", "/chat/page.js", "the script of the chat page")
};

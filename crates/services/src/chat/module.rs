//! The chat service as a part of the `catena` program.

use catena_api::example::chat_service_server::ChatServiceServer;
use catena_app::{
    ConnectionLimits, RunningService, Service, StartError,
    module::{Context, Examples, Module, PortFlag, rest::Routes},
};
use catena_key_roots::Root;

use super::{ChatMetrics, ChatOptions, ChatService, rest};

/// The chat service.
pub struct ChatModule;

#[tonic::async_trait]
impl Module for ChatModule {
    fn name(&self) -> &'static str {
        "chat"
    }

    fn title(&self) -> &'static str {
        "Chat service"
    }

    fn routes(&self) -> Option<&'static Routes> {
        Some(&rest::ROUTES)
    }

    fn key_roots(&self) -> &'static [Root] {
        &crate::key_roots::CHAT
    }

    fn serves(&self) -> &'static str {
        "example.ChatService, health, reflection, /readyz, /metrics"
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[("listen", "127.0.0.1:50061")]
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let app = context.app();
        let metrics = ChatMetrics::register(&app.metrics())?;
        let chat = ChatService::new(ChatOptions::new(app.kv(), app.namespace()).metrics(metrics));
        let definition = Service::new(self.name())
            .grpc(ChatServiceServer::new(chat.clone()))
            .descriptors(self.descriptors())
            .operations(rest::operations())
            // A stream ends at the deadline of its client, if it has one.
            .without_time_limit("/example.ChatService/")
            .connection_limits(ConnectionLimits::GRPC);

        let closing = app.closing();
        context.spawn(async move {
            closing.cancelled().await;
            chat.drain().await;
        });
        context.serve(definition).await
    }

    fn port_flag(&self) -> Option<PortFlag> {
        Some(PortFlag {
            name: "chat-port",
            default: 50061,
            has_fallback: true,
        })
    }

    fn examples(&self, examples: &mut Examples) {
        let Examples { token, address, .. } = &*examples;
        let message = r#"{"room":"lobby","from":"ann","text":"hi"}"#;
        let command = format!(
            "grpcurl -plaintext{token} -d '{message}' {address} example.ChatService/BidirectionalChat"
        );
        examples.commands.push(command);

        let page = format!("Chat page: {}/chat", examples.gateway);
        examples.pages.push(page);
    }
}

//! The user service.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result};
use catena_middleware::{Outbound, serve::ConnectionLimits};
use catena_services::user::{LocalUsers, UserService};
use tokio::sync::watch;

use super::{
    context::ServiceContext,
    live::{LiveSettings, follow_documents},
    settings::{self, UserSettings},
};

/// Name of the service in the registry.
pub(crate) use catena_services::user::NAME as USER_SERVICE;

/// A running user service.
pub(crate) struct UserServer {
    service: UserService,
    address: SocketAddr,
}

impl UserServer {
    /// Opens the database, starts the server, and starts registering in the background.
    pub(crate) async fn start(context: &ServiceContext, settings: &UserSettings) -> Result<Self> {
        let app = &context.app;
        let service = UserService::open_in(app, &settings.database, settings.age_min);
        let service = service.await.context(
            "cannot use the database of the user service (--user-database takes sqlite:FILE in a writable directory, or the URL of a \
             running database server)",
        )?;
        let (settings_sender, settings_receiver) = watch::channel(None);
        let definition = service
            .definition()
            .limits(context.live.user.limits())
            .listen(&settings.listen, "--user-listen")
            .advertise(settings.advertise.clone())
            .id(settings.id.clone())
            .layouts(settings.layouts.clone())
            .ttl(context.live.user.ttl)
            .ttl_later(ttl_in_documents(settings_receiver))
            .connection_limits(ConnectionLimits::GRPC);
        let running = app.start(definition).await?;
        let address = running.address();
        let follower = (settings::Service::User, running.id().to_owned());
        follow_documents(context, follower, settings_sender, move |live| {
            running.set_limits(live.user.limits());
        });
        Ok(Self { service, address })
    }

    /// The address that it listens on.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// A client that calls the service in this process, within the limits of `outbound`.
    pub(crate) fn local(&self, outbound: &Outbound) -> LocalUsers {
        self.service.local(outbound)
    }

    /// Closes the database, after the last request.
    pub(crate) async fn close(self) {
        self.service.close().await;
    }
}

/// Waits for the first settings that take the documents into account, and returns their TTL.
async fn ttl_in_documents(
    mut settings_receiver: watch::Receiver<Option<LiveSettings>>,
) -> Option<Duration> {
    let live = settings_receiver.wait_for(Option::is_some).await.ok()?;
    Some(live.as_ref()?.user.ttl)
}

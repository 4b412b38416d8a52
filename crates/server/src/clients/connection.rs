//! Finds the [`Client`] of a call.

use std::sync::Arc;

use catena_json_gateway::ClientInfo;
use catena_store::AuthError;
use http::HeaderValue;
use parking_lot::Mutex;

use super::{Client, ClientId};
use crate::{
    auth::{Caller, Credentials},
    server::Server,
};

/// The connection over which calls arrive.
pub(crate) struct ClientConnection {
    pub(crate) info: Arc<ClientInfo>,
    /// The token and the client of the last call. The next call mostly has the same token.
    last: Mutex<Option<(Option<HeaderValue>, Arc<Client>)>>,
}

impl ClientConnection {
    pub(crate) fn new(info: Arc<ClientInfo>) -> Self {
        Self {
            info,
            last: Mutex::default(),
        }
    }

    /// The client that a call counts for. Fails if the member does not know its token.
    pub(crate) fn client(
        &self,
        server: &Server,
        caller: &Caller,
    ) -> Result<Arc<Client>, AuthError> {
        let token = match &caller.credentials {
            Credentials::Token(token) if server.reader.is_auth_enabled() => Some(token),
            _ => None,
        };
        let mut last = self.last.lock();
        if let Some((last_token, client)) = &*last
            && last_token.as_ref() == token
        {
            return Ok(client.clone());
        }

        let client = self.client_with_user(server, server.identify(caller)?.user());
        *last = Some((token.cloned(), client.clone()));
        Ok(client)
    }

    /// Keeps the last client open until the connection ends. A call of the JSON API has a value of this type
    /// of its own.
    pub(crate) fn keep_client(&self) {
        if let Some((_, client)) = self.last.lock().take()
            && let Ok(mut kept) = self.info.kept.lock()
        {
            *kept = Some(client);
        }
    }

    /// Without a user, the client has the name in its certificate, as in the audit log.
    pub(crate) fn client_with_user(&self, server: &Server, user: Option<&str>) -> Arc<Client> {
        let user = user.or(self.info.certificate.as_deref());
        server.clients.find_or_add(ClientId {
            user: user.unwrap_or_default().to_owned(),
            address: self.info.address.clone(),
        })
    }
}

impl Server {
    /// The client that the work of a caller counts for.
    pub(crate) fn client_of<'a>(&'a self, caller: &'a Caller) -> &'a Arc<Client> {
        caller.client.as_ref().unwrap_or(&self.clients.in_process)
    }
}

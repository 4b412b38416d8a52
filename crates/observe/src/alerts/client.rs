//! The methods of [`Client`] for incidents, objectives and silences.

use bytes::Bytes;
use catena_middleware::Result;
use http::Method;

use super::{Incident, NewSilence, ObjectiveStatus, Silence};
use crate::Client;

impl Client {
    /// The open incidents, and then the last resolved ones; in each group, the newest first.
    pub async fn incidents(&self) -> Result<Vec<Incident>> {
        self.get("/v1/incidents").await
    }

    /// One incident.
    pub async fn incident(&self, id: u64) -> Result<Incident> {
        self.get(&format!("/v1/incidents/{id}")).await
    }

    /// Resolves an incident whose subjects were removed on purpose.
    pub async fn close_incident(&self, id: u64) -> Result<Incident> {
        self.post(&format!("/v1/incidents/{id}/close"), &()).await
    }

    /// The objectives of the services that have had requests or messages.
    pub async fn objectives(&self) -> Result<Vec<ObjectiveStatus>> {
        self.get("/v1/objectives").await
    }

    /// The silences that have not ended.
    pub async fn silences(&self) -> Result<Vec<Silence>> {
        self.get("/v1/silences").await
    }

    /// Creates a silence.
    pub async fn silence(&self, silence: &NewSilence) -> Result<Silence> {
        self.post("/v1/silences", silence).await
    }

    /// Removes a silence.
    pub async fn unsilence(&self, id: u64) -> Result<()> {
        let path = format!("/v1/silences/{id}");
        self.send(Method::DELETE, &path, Bytes::new()).await?;
        Ok(())
    }
}

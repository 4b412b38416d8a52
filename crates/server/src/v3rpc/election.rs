//! Service `v3electionpb.Election`, implemented with `catena_client::election` on this member's own
//! store. Errors have the code `Unknown`, as in [`super::lock`].

use std::sync::Arc;

use catena_api::{
    errors,
    etcd::electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse,
        ProclaimRequest, ProclaimResponse, ResignRequest, ResignResponse,
        election_server::Election,
    },
};
use catena_client::election;
use futures_util::{StreamExt, stream, stream::BoxStream};
use tonic::{Request, Response, Status};

use super::lock::{store_of_caller, to_unknown_status, until_stopped};
use crate::server::Server;

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct ElectionService(pub(crate) Arc<Server>);

#[tonic::async_trait]
impl Election for ElectionService {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let CampaignRequest { name, lease, value } = request.into_inner();
        let won = election::campaign(&kv, &name, lease, value);
        let response = until_stopped(&self.0, won).await?;
        Ok(Response::new(response))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = required(leader)?;
        let proclaimed = election::proclaim(kv.as_ref(), &leader, value).await;
        Ok(Response::new(ProclaimResponse {
            header: Some(proclaimed.map_err(to_unknown_status)?),
        }))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let name = request.into_inner().name;
        let response = election::leader(kv.as_ref(), &name).await;
        response.map(Response::new).map_err(to_unknown_status)
    }

    type ObserveStream = BoxStream<'static, Result<LeaderResponse, Status>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let observer = election::observe(kv, &request.into_inner().name);
        let start = Some((self.0.clone(), observer));
        let stream = stream::unfold(start, |state| async move {
            let (server, mut observer) = state?;
            match until_stopped(&server, observer.next()).await {
                Ok(leader) => Some((Ok(leader), Some((server, observer)))),
                Err(end) => Some((Err(end), None)),
            }
        });
        Ok(Response::new(stream.boxed()))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let leader = required(request.into_inner().leader)?;
        let resigned = election::resign(kv.as_ref(), &leader).await;
        Ok(Response::new(ResignResponse {
            header: Some(resigned.map_err(to_unknown_status)?),
        }))
    }
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| errors::LEADER_FIELD_MISSING.into())
}

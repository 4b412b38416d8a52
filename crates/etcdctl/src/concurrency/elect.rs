//! `etcdctl elect`.

use std::{ffi::OsString, pin::pin, sync::Arc};

use bytes::Bytes;
use catena_client::{
    SessionOptions,
    election::{campaign, observe, resign},
    pb::RangeResponse,
    request,
};

use super::stop_signal;
use crate::{failure::Failure, globals::GlobalFlags, kv::data, session::Session};

/// Arguments of `elect`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ElectCommand {
    /// The name of the election, and the value that this candidate proposes
    #[arg(value_name = "NAME [PROPOSAL]")]
    arguments: Vec<OsString>,

    /// Show the leaders without being a candidate
    #[arg(short, long)]
    listen: bool,
}

impl ElectCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match (&self.arguments[..], self.listen) {
            ([name], true) => listen(&globals.connect().await?, &data(name)).await,
            ([_], false) => Err(Failure::arguments("no proposal argument but -l not set")),
            ([name, proposal], false) => {
                let session = globals.connect().await?;
                let lease = session.open_lease(SessionOptions::default()).await?;
                let led = lead(&session, &lease, &data(name), data(proposal)).await;
                // The lease expires if it cannot be revoked.
                let _expires_later = lease.close().await;
                led
            }
            ([_, _], true) => Err(Failure::arguments("proposal given but -l is set")),
            _ => Err(Failure::arguments(
                "elect takes one election name argument and an optional proposal argument",
            )),
        }
    }
}

async fn listen(session: &Session, name: &[u8]) -> Result<(), Failure> {
    let mut stopped = pin!(stop_signal()?);
    let mut observer = observe(Arc::new(session.store.clone()), name);
    loop {
        let leader = tokio::select! {
            leader = observer.next() => leader,
            () = &mut stopped => return Ok(()),
        };
        match leader {
            Ok(leader) => session.printer.print(&RangeResponse {
                header: leader.header,
                kvs: leader.kv.into_iter().collect(),
                ..RangeResponse::default()
            })?,
            Err(error) => {
                return Err(Failure::from(error).within("elect: observer lost (", ")"));
            }
        }
    }
}

async fn lead(
    session: &Session,
    lease: &catena_client::Session,
    name: &[u8],
    proposal: Bytes,
) -> Result<(), Failure> {
    let mut stopped = pin!(stop_signal()?);
    let store = lease.kv();
    let won = tokio::select! {
        won = campaign(store, name, lease.lease(), proposal) => won?,
        () = &mut stopped => return Err(Failure::error("context canceled")),
        _ = lease.lost() => return Err(Failure::error("elect: session expired")),
    };

    let leader = won.leader.unwrap_or_default();
    let found = store.range(request::get(leader.key.clone())).await?;
    session.printer.print(&found)?;
    tokio::select! {
        () = stopped => {}
        _ = lease.lost() => return Err(Failure::error("elect: session expired")),
    }
    resign(store.as_ref(), &leader).await?;
    Ok(())
}

//! The baseline: a minimal tonic server that answers each call with a constant message. It shows
//! the lowest cost of a gRPC server in Rust.

use std::{
    io::{BufRead, BufReader, Write},
    net::SocketAddr,
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result};
use catena_api::etcd::etcdserverpb::{
    self as pb,
    kv_server::{Kv, KvServer},
};
use tokio::net::TcpListener;
use tokio_stream::Pending;
use tonic::{
    Request, Response, Status,
    transport::{Server, server::TcpIncoming},
};

/// A baseline server in its own process. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Baseline {
    process: Child,
    pub(crate) address: SocketAddr,
}

impl Baseline {
    /// Starts this program again as a baseline server, and waits until it listens.
    pub(crate) fn start() -> Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .arg("baseline")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let stdout = process.stdout.take().context("stdout is piped")?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        let address = line
            .trim()
            .parse()
            .context("the baseline server did not start")?;
        Ok(Self { process, address })
    }

    /// The process id.
    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for Baseline {
    fn drop(&mut self) {
        // Killing fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs the server until the process is killed. It first prints its address. A single thread keeps
/// the cost minimal.
pub(crate) fn serve() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut stdout = std::io::stdout();
        writeln!(stdout, "{}", listener.local_addr()?)?;
        stdout.flush()?;
        Server::builder()
            .add_service(KvServer::new(Fixed))
            .serve_with_incoming(incoming(listener))
            .await?;
        Ok(())
    })
}

/// The connections of a listener, with `TCP_NODELAY`. tonic's `Server::tcp_nodelay` does not apply to
/// connections that are passed to `serve_with_incoming`.
pub(crate) fn incoming(listener: TcpListener) -> TcpIncoming {
    TcpIncoming::from(listener).with_nodelay(Some(true))
}

/// The service with constant responses.
#[derive(Debug)]
struct Fixed;

fn header() -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader {
        cluster_id: u64::MAX,
        member_id: u64::MAX,
        revision: 1 << 20,
        raft_term: 2,
    })
}

fn absent<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented(
        "not supported by the baseline server",
    ))
}

#[tonic::async_trait]
impl Kv for Fixed {
    type RangeStreamStream = Pending<Result<pb::RangeStreamResponse, Status>>;

    async fn range(
        &self,
        _: Request<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        Ok(Response::new(pb::RangeResponse {
            header: header(),
            ..Default::default()
        }))
    }

    async fn put(&self, _: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        Ok(Response::new(pb::PutResponse {
            header: header(),
            prev_kv: None,
        }))
    }

    async fn txn(&self, _: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        Ok(Response::new(pb::TxnResponse {
            header: header(),
            succeeded: true,
            responses: Vec::new(),
        }))
    }

    async fn range_stream(
        &self,
        _: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        absent()
    }

    async fn delete_range(
        &self,
        _: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        absent()
    }

    async fn compact(
        &self,
        _: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        absent()
    }
}

//! What the gateway needs from the member.

use bytes::Bytes;
use futures_util::{future::BoxFuture, stream::BoxStream};
use http::{Request, Response};
use tonic::{Status, body::Body};

/// The bytes of a request or a response, in chunks of any size.
pub type ByteStream = BoxStream<'static, Result<Bytes, Status>>;

/// A part of a memory limit of the member, released when dropped. Calling the closure sets the
/// reserved size in bytes, and fails if the limit would be exceeded.
pub type Reservation = Box<dyn FnMut(usize) -> Result<(), Status> + Send>;

/// The gRPC services of a member.
pub trait Backend: Send + Sync {
    /// Makes a gRPC call. Both bodies consist of length-prefixed messages. Dropping the future or
    /// the response cancels the call.
    fn call(&self, request: Request<ByteStream>) -> BoxFuture<'static, Response<Body>>;

    /// An empty reservation for a request that is being received.
    fn reserve_for_request(&self) -> Reservation;

    /// An empty reservation for a large response that the client has not read yet.
    fn reserve_for_response(&self) -> Reservation;
}

/// The limits that follow from the member's settings.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Size limit of one request message as JSON.
    pub json_bytes_max: usize,
    /// Number of calls that may be open at a time. Further calls wait.
    pub calls_max: usize,
}

/// Describes the client of a request for accounting, and gives it no rights. `Arc<ClientInfo>`
/// is the only extension of a request that the gateway passes on to the [`Backend`].
#[derive(Debug, Default)]
pub struct ClientInfo {
    /// The address of the client, or `unix`.
    pub address: String,
    /// The common name of its verified certificate.
    pub certificate: Option<String>,
    /// What the backend keeps for as long as the connection is open.
    pub kept: std::sync::Mutex<Option<std::sync::Arc<dyn std::any::Any + Send + Sync>>>,
}

//! [`Script`]: what the client and the service do in one exchange.

use bytes::Bytes;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use crate::fixture::http_client::{VERSIONS, Version};

/// Below and above the sizes of the gateway's reads and buffers.
const BODY_BYTES: [usize; 6] = [2, 100, 9000, 20_000, 70_000, 300_000];

#[derive(Clone, Copy, Debug)]
pub(super) struct Script {
    /// The version between the client and the gateway.
    pub(super) version: Version,
    pub(super) method: &'static str,
    pub(super) request: Body,
    /// Whether the client sends `Expect: 100-continue`. Over HTTP/1.1, it then waits for that response.
    pub(super) expects_continue: bool,
    pub(super) cancellation: Cancellation,
    /// Whether the service sends `100 Continue` unasked.
    pub(super) has_interim_response: bool,
    pub(super) response: Body,
    pub(super) ending: Ending,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Body {
    pub(super) length: usize,
    pub(super) framing: Framing,
    /// The number of writes.
    parts: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    Length,
    Chunks,
    /// Only for responses.
    UntilClose,
}

/// When the client gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cancellation {
    None,
    InUpload,
    /// When the service has the request, and does not answer.
    BeforeResponse,
    /// When it has the first part, and the service sends no more.
    InResponse,
}

/// How the service ends the exchange, unless the client cancels it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Complete,
    /// It answers 413 before it reads the request's body.
    Early,
    StallBeforeHead,
    CloseBeforeHead,
    CloseInHead,
    /// When the client has the first part.
    CloseInBody,
    /// The same with a TCP reset.
    ResetInBody,
}

impl Script {
    pub(super) fn generate(rng: &mut StdRng) -> Self {
        let method = pick(rng, &["GET", "POST", "POST", "PUT"]);
        let has_body = method != "GET";
        let mut request = Body::generate(rng, &[Framing::Length, Framing::Chunks]);
        if !has_body {
            request = Body {
                length: 0,
                framing: Framing::Length,
                parts: 1,
            };
        }

        let mut cancellations = vec![Cancellation::BeforeResponse, Cancellation::InResponse];
        cancellations.extend(has_body.then_some(Cancellation::InUpload));
        let endings = [
            Ending::Early,
            Ending::StallBeforeHead,
            Ending::CloseBeforeHead,
            Ending::CloseInHead,
            Ending::CloseInBody,
            Ending::ResetInBody,
        ];
        let (cancellation, ending) = match rng.random_range(0..10) {
            0..4 => (Cancellation::None, Ending::Complete),
            4..6 => (pick(rng, &cancellations), Ending::Complete),
            _ => (Cancellation::None, pick(rng, &endings)),
        };

        Self {
            version: pick(rng, &VERSIONS),
            method,
            request,
            expects_continue: has_body && ending != Ending::StallBeforeHead && rng.random_bool(0.4),
            cancellation,
            has_interim_response: rng.random_bool(0.2),
            response: Body::generate(
                rng,
                &[Framing::Length, Framing::Chunks, Framing::UntilClose],
            ),
            ending,
        }
    }

    /// Whether the gateway sends the request again after a lost connection.
    pub(super) fn is_repeatable(&self) -> bool {
        self.method != "POST" && self.request.length <= 64 << 10
    }
}

impl Body {
    fn generate(rng: &mut StdRng, framings: &[Framing]) -> Self {
        Self {
            length: pick(rng, &BODY_BYTES),
            framing: pick(rng, framings),
            parts: pick(rng, &[2, 3, 10]),
        }
    }

    pub(super) fn bytes(self) -> Bytes {
        (0..self.length).map(|index| (index % 251) as u8).collect()
    }

    /// At least two parts, unless the body is empty.
    pub(super) fn parts(self) -> Vec<Bytes> {
        let bytes = self.bytes();
        let parts = bytes.chunks((self.length / self.parts).max(1));
        parts.map(|part| bytes.slice_ref(part)).collect()
    }
}

fn pick<T: Copy>(rng: &mut StdRng, items: &[T]) -> T {
    *items.choose(rng).unwrap()
}

//! Streams of `google.api.HttpBody` as one body.

use std::future::ready;

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use catena_middleware::{
    error::{Error, Result, reasons},
    long_requests::{Permit, UNBUFFERED},
};
use futures_util::{StreamExt, stream};
use http::header;
use tokio_util::sync::CancellationToken;

use super::ResponseFormat;
use crate::{client::Call, metadata};

/// Sends the bytes of all messages, with the media type of the first.
///
/// If the service fails later or `closing` is cancelled, the body ends with an error, so that the
/// client does not take a part of a file for the whole.
pub(crate) async fn respond(
    mut call: Call,
    format: ResponseFormat,
    closing: CancellationToken,
    permit: Permit,
) -> Result<Response> {
    let first = closing.run_until_cancelled(call.message()).await;
    let first = match first.ok_or_else(stopped)? {
        Ok(first) => first.unwrap_or_default(),
        Err(status) => return Err(format.call_error(status, call).await),
    };
    let (content_type, first) = format.http_body(first)?;

    let metadata = metadata::of_call(&call);
    let state = (call, format, closing, permit);
    let rest = stream::try_unfold(state, move |mut state| async move {
        let (call, format, closing, _permit) = &mut state;
        let message = closing.run_until_cancelled(call.message()).await;
        let Some(message) = message.ok_or_else(stopped)?? else {
            return Ok::<_, Error>(None);
        };
        let (_, data) = format.http_body(message)?;
        Ok(Some((data, state)))
    });

    let parts = stream::once(ready(Ok(first))).chain(rest);
    let content_type = [(header::CONTENT_TYPE, content_type)];
    Ok((UNBUFFERED, metadata, content_type, Body::from_stream(parts)).into_response())
}

pub(super) fn stopped() -> Error {
    Error::of(&reasons::UPSTREAM_UNAVAILABLE).with_source("the gateway is stopping")
}

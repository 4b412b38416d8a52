//! [`Json`]: the body of a request.

use axum::{
    body::Body,
    extract::{FromRequest, Request},
};

use super::json::{self, Value};
use crate::{
    admit::body,
    error::{Error, Result, reasons},
};

/// A JSON body.
#[derive(Clone, Debug)]
pub struct Json(pub Value);

impl<S: Send + Sync> FromRequest<S> for Json {
    type Rejection = Error;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self> {
        let bytes = body::read(request.into_body()).await?;
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Err(Error::of(&reasons::BODY_REQUIRED));
        }
        json::parse(&bytes).map(Self)
    }
}

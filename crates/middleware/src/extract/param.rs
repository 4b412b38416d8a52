//! [`Param`]: the parameter of a path.

use axum::extract::{FromRequestParts, Path};
use http::request::Parts;

use crate::error::{Error, Result, reasons};

/// The only parameter of the path, decoded.
#[derive(Clone, Debug)]
pub struct Param(pub String);

impl<S: Send + Sync> FromRequestParts<S> for Param {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        path.map(|Path(text)| Self(text))
            .map_err(|rejection| Error::of(&reasons::INVALID_PARAM).with_source(rejection))
    }
}

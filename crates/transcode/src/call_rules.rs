//! [`CallRules`]: what a route adds to the calls of its gRPC methods.

use std::{collections::BTreeMap, sync::Arc};

use catena_app::auth::{Identity, TOKEN_INVALID};
use catena_middleware::error::{Error, Result};
use http::Extensions;

/// The options of a route. A request carries them as the extension `Arc<CallRules>`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallRules {
    /// For fields of the request, the claim of the token that sets them.
    pub claims: BTreeMap<String, String>,
    /// Whether a body with a field that the message lacks is refused. A misspelt field is always refused.
    pub refuses_unknown_fields: bool,
    /// Whether instances are called even if their registrations do not say gRPC.
    pub assumes_grpc: bool,
    /// Whether requests and responses are those of a Gin handler with the generated structs.
    pub follows_gin: bool,
    /// Whether a successful response is the message itself, without `code` and `message`.
    pub omits_envelope: bool,
}

impl CallRules {
    pub(crate) fn of(extensions: &Extensions) -> &Self {
        static NONE: CallRules = CallRules {
            claims: BTreeMap::new(),
            refuses_unknown_fields: false,
            assumes_grpc: false,
            follows_gin: false,
            omits_envelope: false,
        };
        extensions.get::<Arc<Self>>().map_or(&NONE, Arc::as_ref)
    }

    /// The fields with the values of their claims. Fails without a verified token that has them all,
    /// because the service would take a missing field for the user 0.
    pub(crate) fn claimed_fields(&self, extensions: &Extensions) -> Result<Vec<(String, String)>> {
        let mut fields = Vec::new();
        for (field, claim) in &self.claims {
            let value = Identity::of(extensions)?.claim_or_user_id(claim);
            let value = value.filter(|value| !value.is_empty()).ok_or_else(|| {
                let cause = format!(
                    "the route needs the claim {claim}, as a non-empty string, an integer or a \
                     boolean"
                );
                Error::of(&TOKEN_INVALID).with_source(cause)
            })?;
            fields.push((field.clone(), value));
        }
        Ok(fields)
    }
}

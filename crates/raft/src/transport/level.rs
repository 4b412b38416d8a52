//! Keeps older versions out of a cluster that has reached a level; see [`crate::LEVEL`].
//!
//! A handshake has the protocol version of the *cluster's* level. So a member accepts it only if
//! it supports this level, and learns the level from it. The level that the *caller* supports is in
//! the metadata, which members of level 0 neither send nor read.

use tonic::{Request, metadata::MetadataValue};

use super::PROTOCOL_VERSION;
use crate::LEVEL;

/// Metadata key of the level that the caller supports.
const LEVEL_KEY: &str = "catena-level";

/// The highest protocol version that this member speaks.
pub(super) const PROTOCOL_VERSION_MAX: u32 = PROTOCOL_VERSION + LEVEL;

/// A request that says which level this version supports.
pub(super) fn announcing<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let level = MetadataValue::from(LEVEL);
    request.metadata_mut().insert(LEVEL_KEY, level);
    request
}

/// Returns the text that refuses the caller, if it does not support the level of the cluster.
pub(super) fn refusal<T>(request: &Request<T>, cluster_level: u32) -> Option<String> {
    let announced = request.metadata().get(LEVEL_KEY);
    let supported = announced.and_then(|level| level.to_str().ok()?.parse().ok());
    let supported: u32 = supported.unwrap_or(0);
    (supported < cluster_level).then(|| {
        format!(
            "the cluster was upgraded to level {cluster_level}, and the calling member supports \
             level {supported}: start it with the version of the other members"
        )
    })
}

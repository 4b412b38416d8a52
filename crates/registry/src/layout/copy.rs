//! Copies: an instance of the native layout, written again in other layouts so that the programs of
//! other projects find it.
//!
//! Discovery ignores copies and uses the original, which has all fields and a namespace. It
//! recognises a copy by the field `copy_of`, which holds the prefix of the service's originals.
//! kratos and grpc naming ignore fields that they do not know. For example:
//!
//! ```text
//! /registry/v1/default/user/7f3a  {"v":1,"id":"7f3a",…}
//! /microservices/user/7f3a        {"id":"7f3a",…,"copy_of":"/registry/v1/default/user/"}
//! user/10.0.0.3:9000              {"Op":0,…,"copy_of":"/registry/v1/default/user/"}
//! user.rpc/7587862094724130561    10.0.0.3:9000
//! ```
//!
//! go-zero's values have no fields, so its copies have a prefix of their own: `{service}.rpc/`, the
//! key that goctl generates for a service. There, go-zero's clients do not read the values of grpc
//! naming, which they would take for addresses.
//!
//! The values of the plain layout have no fields either. There, the key of a copy ends in `~copy`, as in
//! `/services/user/7f3a~copy`. No id of Catena has that character.

use catena_client::pb::KeyValueView;
use serde::Deserialize;

use super::{Layout, go_json};
use crate::{Instance, ServiceName};

/// The field of a copy that holds the prefix of the originals. It does not hold the whole key,
/// which contains the id: if an instance returns at its address with another id, its copy for grpc
/// naming must have the same value as before, because the instance recognises its own keys by their
/// value.
const FIELD: &str = "copy_of";

/// The end of the key of a copy in the plain layout.
const PLAIN_SUFFIX: &str = "~copy";

/// What a registration writes in layouts other than the native one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryKind {
    /// Entries like those of other projects' programs, which discovery reads as well.
    Independent,
    /// Copies of the entry in the native layout.
    Copy,
}

impl EntryKind {
    /// The key of an instance that is attached to `lease`.
    pub(crate) fn key(
        self,
        layout: Layout,
        namespace: &str,
        instance: &Instance,
        lease: i64,
    ) -> String {
        match (self, layout) {
            (Self::Copy, Layout::GoZero) => format!("{}{lease}", go_zero_prefix(&instance.service)),
            (Self::Copy, Layout::Plain) => layout.key(namespace, instance, lease) + PLAIN_SUFFIX,
            _ => layout.key(namespace, instance, lease),
        }
    }

    /// The value of an instance.
    pub(crate) fn value(self, layout: Layout, namespace: &str, instance: &Instance) -> String {
        let value = layout.value(instance);
        match (self, layout) {
            (Self::Copy, Layout::Kratos | Layout::GrpcNaming) => {
                let originals = Layout::Native.prefix(namespace, &instance.service);
                let originals = go_json::encode(&originals);
                let fields = value.strip_suffix('}').unwrap_or(&value);
                format!("{fields},\"{FIELD}\":{originals}}}")
            }
            _ => value,
        }
    }
}

/// The prefix of a service's copies for go-zero.
pub(crate) fn go_zero_prefix(service: &ServiceName) -> String {
    format!("{service}.rpc/")
}

/// Whether a key is a copy.
pub(crate) fn is_copy(kv: &KeyValueView) -> bool {
    kv.key.ends_with(PLAIN_SUFFIX.as_bytes()) || is_value_of_copy(&kv.value)
}

pub(super) fn is_value_of_copy(value: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Copy {
        #[serde(rename = "copy_of")]
        _originals: String,
    }
    // Most values are not copies. Values without the field's name are not parsed, to save time.
    let mut parts = value.windows(FIELD.len());
    parts.any(|part| part == FIELD.as_bytes()) && serde_json::from_slice::<Copy>(value).is_ok()
}

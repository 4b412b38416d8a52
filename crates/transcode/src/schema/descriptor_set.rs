//! [`DescriptorSets`]: settings that describe the gRPC methods of services without reflection.
//!
//! ```yaml
//! gateway:
//!   descriptor-sets:
//!     shop: CpYBCgpzaG9wLnByb3Rv…   # a descriptor set from `protoc` or `buf build`, in base64
//! ```
//!
//! A configuration document contains the set itself, not the name of a file on the gateway's
//! machine. So all gateways use the same version, and a document with an invalid set is refused.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_util::de::{invalid, value};
use prost_reflect::{DescriptorPool, prost::Message, prost_types::FileDescriptorSet};
use serde::{Deserialize, Deserializer};

use super::{descriptor_pool::with_files, methods::Methods};

/// The largest descriptor set, in bytes. In base64, it still fits into a document in the store,
/// which can have 700 KiB.
const BYTES_MAX: usize = 512 << 10;

/// Descriptor sets, by the name of the service in the registry.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub struct DescriptorSets {
    sets: BTreeMap<String, DescriptorSet>,
}

/// The gRPC methods in a descriptor set.
#[derive(Clone, Debug)]
struct DescriptorSet(Arc<Methods>);

impl DescriptorSets {
    /// The methods of a service, if it has a descriptor set.
    pub(crate) fn get(&self, service: &str) -> Option<Arc<Methods>> {
        let DescriptorSet(methods) = self.sets.get(service)?;
        Some(methods.clone())
    }
}

impl<'de> Deserialize<'de> for DescriptorSet {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text: String = value(from, "a descriptor set in base64")?;
        let methods = parse(&text).map_err(|expected| invalid::<D::Error>(&expected))?;
        Ok(Self(Arc::new(methods)))
    }
}

/// Reads a descriptor set from base64 text, which can have several lines. An error completes the
/// sentence "expected …".
fn parse(text: &str) -> Result<Methods, String> {
    let text: String = text.split_ascii_whitespace().collect();
    let bytes = BASE64_STANDARD.decode(text);
    let bytes = bytes.map_err(|_error| "a descriptor set in base64".to_owned())?;
    if bytes.len() > BYTES_MAX {
        return Err(format!("a descriptor set of at most {BYTES_MAX} bytes"));
    }

    let invalid = "a descriptor set that protoc or buf has created";
    let set = FileDescriptorSet::decode(&bytes[..]).map_err(|_error| invalid.to_owned())?;

    // This pool has the files of `google/protobuf`.
    let pool = DescriptorPool::global();
    if let Some(missing) = missing_import(&set, &pool) {
        return Err(format!(
            "a descriptor set that also contains {missing} \
             (create it with protoc --include_imports)"
        ));
    }

    // The pool decodes the bytes itself, because `set` has lost the annotations `google.api.http`.
    let pool = with_files(&pool, &bytes)
        .map_err(|error| format!("a valid descriptor set (the error in this one is: {error})"))?;
    let methods = Methods::new(pool);
    match methods.is_empty() {
        true => Err("a descriptor set with a gRPC service".to_owned()),
        false => Ok(methods),
    }
}

/// Returns the name of a file that the set imports, but that is neither in the set nor in `known`.
fn missing_import<'a>(set: &'a FileDescriptorSet, known: &DescriptorPool) -> Option<&'a str> {
    let names: BTreeSet<_> = set.file.iter().map(|file| file.name()).collect();
    let mut imports = set.file.iter().flat_map(|file| &file.dependency);
    let missing = imports.find(|name| {
        !names.contains(name.as_str()) && known.get_file_by_name(name.as_str()).is_none()
    });
    missing.map(String::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tests::descriptors::FILES;

    #[test]
    fn methods_and_annotations_are_read() {
        let text = BASE64_STANDARD.encode(&FILES[..]);
        let (first, second) = text.split_at(100);
        let sets = json!({ "shop": format!("{first}\n{second}\n") });
        let sets: DescriptorSets = serde_json::from_value(sets).unwrap();
        let methods = sets.get("shop").unwrap();
        assert!(methods.get("shop.Orders/Echo").is_some());
        assert_eq!(methods.http_methods("/v1/orders/7"), ["GET", "PUT"]);
        assert!(sets.get("other").is_none());
    }

    #[test]
    fn errors_say_what_is_wrong() {
        let mut without_imports = FileDescriptorSet::decode(&FILES[..]).unwrap();
        without_imports
            .file
            .retain(|file| file.name() == "shop.proto");

        let without_imports = without_imports.encode_to_vec();
        for (bytes, expected) in [
            (&b""[..], "with a gRPC service"),
            (b"hunter2", "that protoc or buf has created"),
            (&vec![0; BYTES_MAX + 1], "at most 524288 bytes"),
            (
                &without_imports,
                "also contains google/api/annotations.proto",
            ),
        ] {
            let error = parse(&BASE64_STANDARD.encode(bytes)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }

        let error = parse("hunter 2").unwrap_err();
        assert_eq!(error, "a descriptor set in base64");
    }
}

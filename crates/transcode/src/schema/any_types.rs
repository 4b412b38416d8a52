//! [`AnyTypes`]: the types of the messages in `google.protobuf.Any`.
//!
//! An `Any` can have any type that the service knows, also one that no file of the service imports.
//! Such a type is requested by reflection when a message first contains it.

use std::{sync::LazyLock, time::Duration};

use arc_swap::ArcSwap;
use catena_middleware::{
    Transport,
    error::{Error, Result, reasons},
};
use prost_reflect::{DescriptorPool, MessageDescriptor};
use tokio::time::timeout;

use super::{descriptor_pool::NAME_BYTES_MAX, reflection};

/// The most types that are requested for one message. Clients can name any number of types.
const LOOKUPS_MAX: usize = 16;

/// No more types are added to a pool with this many files, so that its memory is limited.
const FILES_MAX: usize = 2000;

/// Time limit for requesting one type.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The standard details of errors, which services send without importing them.
static ERROR_DETAILS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::global();
    let added = pool.decode_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET);
    added.expect("the descriptors of tonic are valid");
    pool
});

/// The types of a service: those in its descriptors, and those that were requested later.
#[derive(Debug)]
pub(crate) struct AnyTypes {
    pool: ArcSwap<DescriptorPool>,
}

/// Finds types for one conversion of a message, and records the names of unknown ones.
pub(crate) struct TypeResolver<'a> {
    types: &'a AnyTypes,
    unknown: Vec<String>,
}

impl AnyTypes {
    pub(crate) fn new(pool: DescriptorPool) -> Self {
        Self {
            pool: ArcSwap::from_pointee(pool),
        }
    }

    /// A resolver for the types that are known now.
    pub(crate) fn resolver(&self) -> TypeResolver<'_> {
        TypeResolver {
            types: self,
            unknown: Vec::new(),
        }
    }

    /// Returns the result of `convert`. If it has met unknown types that the service can describe,
    /// it runs again with them.
    pub(crate) async fn convert<T>(
        &self,
        transport: &Transport,
        mut convert: impl FnMut(&mut TypeResolver<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut requested = Vec::new();
        loop {
            let mut resolver = self.resolver();
            let converted = convert(&mut resolver);
            let mut has_new_types = false;
            for name in resolver.unknown {
                if requested.len() < LOOKUPS_MAX && !requested.contains(&name) {
                    has_new_types |= Box::pin(self.request(transport, &name)).await?;
                    requested.push(name);
                }
            }
            if !has_new_types {
                return converted;
            }
        }
    }

    /// Requests a type by reflection. Returns whether it is known afterwards.
    async fn request(&self, transport: &Transport, name: &str) -> Result<bool> {
        let known = self.pool.load_full();
        if known.files().len() >= FILES_MAX {
            return Ok(false);
        }

        let files = timeout(
            LOOKUP_TIMEOUT,
            reflection::read_symbol(transport, &known, name),
        );
        let files = files
            .await
            .map_err(|_late| Error::of(&reasons::DEADLINE_EXCEEDED))?;
        let Some(files) = files? else {
            return Ok(false);
        };

        self.pool.rcu(|pool| {
            files.add_to(pool).unwrap_or_else(|error| {
                tracing::warn!(name, %error, "the descriptor of a type is invalid");
                DescriptorPool::clone(pool)
            })
        });
        Ok(self.pool.load().get_message_by_name(name).is_some())
    }
}

impl TypeResolver<'_> {
    /// The type with a URL such as `type.googleapis.com/shop.Order`.
    pub(crate) fn find(&mut self, url: &str) -> Option<MessageDescriptor> {
        let name = url.rsplit('/').next()?;
        let found = self.types.pool.load().get_message_by_name(name);
        let found = found.or_else(|| ERROR_DETAILS.get_message_by_name(name));
        if found.is_none()
            && (1..=NAME_BYTES_MAX).contains(&name.len())
            && self.unknown.len() < LOOKUPS_MAX
            && !self.unknown.iter().any(|unknown| unknown == name)
        {
            self.unknown.push(name.to_owned());
        }
        found
    }
}

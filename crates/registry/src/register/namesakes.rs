//! [`Namesakes`]: notices a team's own service among the copies of a built-in service.
//!
//! Clients of kratos, go-zero and grpc naming call every address below their prefix. So if a team
//! registers its own `user.rpc`, the built-in service `user` must remove its copies. A marker in the
//! store keeps it out while the team's service restarts.

use std::collections::BTreeMap;

use catena_client::pb::KeyValueView;

use crate::{
    Instance, Layout, ServiceName,
    layout::{
        self,
        foreign::{self, Place},
    },
};

/// The keys that show whether a service shares its name.
pub(super) struct Namesakes {
    service: ServiceName,
    own_label: &'static str,
    pub(super) native_prefix: String,
    /// The prefixes of the copies for kratos, grpc naming and go-zero.
    pub(super) shared_prefixes: [String; 3],
    /// It lies beside the client slots, where the role of every service may write.
    pub(super) marker: String,
}

impl Namesakes {
    pub(super) fn new(namespace: &str, service: &ServiceName, own_label: &'static str) -> Self {
        Self {
            service: service.clone(),
            own_label,
            native_prefix: Layout::Native.prefix(namespace, service),
            shared_prefixes: [
                Layout::Kratos.prefix(namespace, service),
                Layout::GrpcNaming.prefix(namespace, service),
                layout::go_zero_prefix(service),
            ],
            marker: format!("/registry-client/v1/{namespace}/{service}"),
        }
    }

    /// Finds a key of another service. `native` and `shared` are the keys below the prefixes, at one
    /// revision.
    pub(super) fn find<'a>(
        &self,
        native: &[KeyValueView],
        shared: &'a [KeyValueView],
    ) -> Option<&'a KeyValueView> {
        // All keys of a registration have one lease.
        let mut by_lease = BTreeMap::<i64, Vec<&KeyValueView>>::new();
        for kv in shared.iter().filter(|kv| is_instance(kv)) {
            by_lease.entry(kv.lease).or_default().push(kv);
        }

        by_lease.into_iter().find_map(|(lease, keys)| {
            let original = native.iter().find(|kv| lease != 0 && kv.lease == lease);
            let is_own = match original {
                Some(original) => self.has_label(original),
                // The original is in another namespace, where the layouts were chosen explicitly.
                None => keys.iter().any(|kv| layout::is_copy(kv)),
            };
            (!is_own).then(|| keys[0])
        })
    }

    fn has_label(&self, native: &KeyValueView) -> bool {
        let instance = Instance::from_native_value(&self.service, &native.value);
        instance.is_some_and(|instance| instance.metadata.contains_key(self.own_label))
    }
}

/// Whether a key below a shared prefix is an instance, and not ordinary data such as `user/7`.
pub(super) fn is_instance(kv: &KeyValueView) -> bool {
    let is_of_kratos = kv.key.starts_with(b"/microservices/");
    is_of_kratos || foreign::is_registration(Place::NamedFolder, kv) == Ok(true)
}

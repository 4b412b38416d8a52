//! The id of an instance, and its entry in the registry.

use std::net::SocketAddr;

use catena_registry::{Endpoint, Instance, Layout, RegisterOptions, Scheme, ServiceName};

use super::App;
use crate::{
    StartError,
    address::{default_route_address, instance_id, is_loopback, registered_address_and_id},
    module::built_in,
    registration::Registrant,
    service::RegistrationSettings,
};

impl App {
    /// The instance to register.
    pub(super) fn registrant(
        &self,
        service: &str,
        settings: RegistrationSettings,
        schemes: &[Scheme],
        listening: SocketAddr,
        listen_flag: &str,
    ) -> Result<Registrant, StartError> {
        let own = &self.inner.settings;
        // A service at `--user-listen` has the flag `--user-advertise`.
        let advertise_flag = listen_flag.replace("listen", "advertise");
        let host = own.host.as_deref();
        let known = registered_address_and_id(settings.advertise, settings.id, listening, host);
        let (address, id) = known.ok_or_else(|| {
            StartError::Setting(format!(
                "cannot detect the address of this machine for callers of the service: \
                 set it with {advertise_flag} HOST:PORT"
            ))
        })?;
        let endpoints = schemes.iter().map(|scheme| Endpoint::at(*scheme, &address));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;

        if is_loopback(&address) && !own.has_local_store() {
            tracing::warn!(
                address,
                "only callers on this machine can reach this instance, but the store is not on a \
                 loopback address: set the addresses with {listen_flag} and {advertise_flag}"
            );
        }

        // Ids follow the same rules as service names.
        ServiceName::new(&id)?;
        let mut instance = Instance::new(ServiceName::new(service)?, &id, endpoints);
        own.attributes.apply_to(&mut instance);
        if settings.is_built_in {
            built_in::mark(&mut instance);
        }

        let defaults = RegisterOptions::default();
        let layouts = own.layouts.clone().or(settings.layouts);
        if own.namespace != "default" && layouts.iter().flatten().any(|it| *it != Layout::Native) {
            tracing::warn!(
                namespace = own.namespace,
                "the layouts of other frameworks have no namespaces, so their clients in all \
                 environments can call this instance"
            );
        }

        Ok(Registrant {
            registry: self.registry(),
            instance,
            options: RegisterOptions {
                ttl: settings.ttl.unwrap_or(own.ttl),
                layouts: layouts.unwrap_or(defaults.layouts.clone()),
                ..defaults
            },
            ttl_later: settings.ttl_later,
            is_yielding: settings.has_default_layouts && own.layouts.is_none(),
            check: self.inner.registration_check.clone(),
            draining: self.inner.draining.clone(),
        })
    }

    /// The id of the service at `--listen`, whether it is registered or not. In the configuration
    /// centre, it is the id of the process.
    pub(super) fn own_id(&self, listening: SocketAddr) -> String {
        let own = &self.inner.settings;
        let (advertise, id) = (own.advertise.clone(), own.id.clone());
        let known = registered_address_and_id(advertise, id, listening, own.host.as_deref());
        // With a shared store, instances on several machines may all listen on 127.0.0.1.
        let known = known.filter(|(address, _id)| own.has_local_store() || !is_loopback(address));
        match known {
            Some((_address, id)) => id,
            None => self.instance_id(listening.port()),
        }
    }

    /// The id of an instance without an address in the registry. It contains the machine's address,
    /// because instances on several machines may all listen on 127.0.0.1.
    pub(super) fn instance_id(&self, port: u16) -> String {
        let id = self.inner.settings.id.clone();
        id.unwrap_or_else(|| {
            let host = self.inner.settings.host.clone();
            let host = host.or_else(default_route_address);
            let host = host.unwrap_or_else(|| "127.0.0.1".to_owned());
            instance_id(&format!("{host}-{port}"))
        })
    }
}

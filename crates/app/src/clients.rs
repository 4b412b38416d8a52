//! The clients with which a program calls other services.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use catena_config::{ConfigOptions, StoreOptions};
use catena_middleware::{Outbound, Transport};
use catena_registry::{
    Change, Discovery, Scheme, ServiceName, Watcher,
    channel::{Channel, ChannelOptions, HttpClient},
};
use catena_upstream::{Caller, Documents, TABLE, Upstreams};
use futures_util::{Stream, StreamExt, future::ready, stream};
use http::Request;
use tonic::body::Body;
use tower::{ServiceExt, service_fn};

use crate::{
    App, ServiceClient, StartError, UpstreamSettings,
    address::registered_address_and_id,
    balanced_transport,
    module::built_in::{self, Selection},
};

/// Which instances a client calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Targets {
    /// All, with this protocol, whichever one they have registered.
    Assuming(Scheme),
    /// Those that have registered the protocol of the client.
    Registered,
    /// Only those of the built-in service.
    BuiltIn,
}

/// The channels of a program.
#[derive(Default)]
pub(crate) struct Channels(BTreeMap<(ServiceName, Targets), Channel>);

impl Channels {
    /// Metrics have one series for each name. Of two channels, that to the built-in service counts.
    pub(crate) fn for_metrics(&self) -> Vec<Channel> {
        let by_name = self.0.iter().map(|((name, _), channel)| (name, channel));
        let by_name = BTreeMap::from_iter(by_name);
        by_name.into_values().cloned().collect()
    }
}

impl App {
    /// A client of an HTTP service. It finds the instances through the registry, and balances the
    /// load. Does not wait for the store: each call waits on its own, within its deadline.
    ///
    /// Calls follow the table `upstreams` ([`UpstreamSettings`]) in the program's configuration,
    /// which includes the documents of `_shared`. `service` may also be a name that kratos or go-zero
    /// has registered, such as `Order.Rpc` or `shop/order`.
    pub fn http_client(&self, service: &str) -> Result<ServiceClient, StartError> {
        self.http_client_to(service, Targets::Registered)
    }

    /// Like [`http_client`](Self::http_client), for a service whose registrations do not say HTTP.
    #[doc(hidden)]
    pub fn assumed_http_client(&self, service: &str) -> Result<ServiceClient, StartError> {
        self.http_client_to(service, Targets::Assuming(Scheme::Http))
    }

    fn http_client_to(&self, service: &str, targets: Targets) -> Result<ServiceClient, StartError> {
        let service = ServiceName::lenient(service)?;
        let upstream = self.upstreams().of(&service);
        let preferences = self.upstreams().preferences(&service);
        let instances = self.instances(service.clone(), targets);
        let options = self.options_for(&service);
        let client =
            HttpClient::new(service, instances, None, options).with_preferences(preferences);
        Ok(ServiceClient::protected(&upstream, client))
    }

    /// Like [`ServiceClient::new`], but calls follow the settings of `service` in `upstreams`. Each
    /// client has its own circuit breakers and limits.
    #[doc(hidden)]
    pub fn external_client(&self, service: &ServiceName, http: HttpClient) -> ServiceClient {
        ServiceClient::external(&self.upstreams().separate(service), http)
    }

    /// Like [`external_client`](Self::external_client), for servers that have a name of their own. They
    /// are balanced, protected and measured like a registered service.
    #[doc(hidden)]
    pub fn named_client(&self, service: &ServiceName, http: HttpClient) -> ServiceClient {
        let http = http.with_preferences(self.upstreams().preferences(service));
        ServiceClient::external(&self.upstreams().of(service), http)
    }

    /// Like [`named_client`](Self::named_client), for gRPC.
    #[doc(hidden)]
    pub fn named_channel(&self, service: &ServiceName, channel: Channel) -> Channel {
        channel
            .with_preferences(self.upstreams().preferences(service))
            .with_extension(self.upstreams().of(service))
    }

    /// The transport for a client that tonic has generated, such as
    /// `GreeterClient::new(transport)`. Otherwise like [`http_client`](Self::http_client).
    pub fn grpc_client(&self, service: &str) -> Result<Transport, StartError> {
        self.grpc_transport(service, &self.inner.outbound)
    }

    /// The transport for streaming calls. A call is cancelled on both sides after 30 seconds,
    /// unless `tonic::Request::set_timeout` sets another limit.
    pub fn grpc_stream_client(&self, service: &str) -> Result<Transport, StartError> {
        self.grpc_transport(service, &Outbound::for_streams())
    }

    /// The transport to a service. The method of each call decides between a built-in service and a
    /// service of the team with the same name.
    #[doc(hidden)]
    pub fn grpc_transport(
        &self,
        service: &str,
        outbound: &Outbound,
    ) -> Result<Transport, StartError> {
        let of_team = balanced_transport(self.channel(service)?, outbound);
        let of_catena = Arc::new(OnceLock::new());
        let app = self.clone();
        let service = ServiceName::lenient(service)?;
        let outbound = outbound.clone();

        let call = move |request: Request<Body>| {
            if !built_in::takes_method(service.as_str(), request.uri().path()) {
                return of_team.clone().oneshot(request);
            }
            let transport = of_catena.get_or_init(|| {
                let channel = app.channel_to(service.clone(), Targets::BuiltIn);
                balanced_transport(channel, &outbound)
            });
            transport.clone().oneshot(request)
        };
        Ok(Transport::new(service_fn(call)))
    }

    /// The load-balanced channel to a gRPC service, for calls with other default time limits:
    /// `balanced_transport(app.channel("shop")?, &Outbound::new(limit))`. There is one channel for
    /// each service, and `/metrics` includes its metrics. It leaves out a built-in service of that name.
    pub fn channel(&self, service: &str) -> Result<Channel, StartError> {
        Ok(self.channel_to(ServiceName::lenient(service)?, Targets::Registered))
    }

    /// Like [`channel`](Self::channel), for a service whose registrations do not say gRPC.
    #[doc(hidden)]
    pub fn assumed_channel(&self, service: &str) -> Result<Channel, StartError> {
        Ok(self.channel_to(
            ServiceName::lenient(service)?,
            Targets::Assuming(Scheme::Grpc),
        ))
    }

    /// Like [`channel`](Self::channel), for a built-in service. If another service
    /// has the same name, its instances get no calls.
    pub fn built_in_channel(&self, service: &str) -> Result<Channel, StartError> {
        Ok(self.channel_to(ServiceName::lenient(service)?, Targets::BuiltIn))
    }

    fn channel_to(&self, service: ServiceName, targets: Targets) -> Channel {
        let key = (service, targets);
        let mut channels = self.inner.channels.lock();
        if let Some(known) = channels.0.get(&key) {
            return known.clone();
        }

        let service = key.0.clone();
        let instances = self.instances(service.clone(), targets);

        let options = self.options_for(&service);
        let channel = Channel::new(service, instances, None, options);
        let channel = self.named_channel(&key.0, channel);
        channels.0.insert(key, channel.clone());
        channel
    }

    /// Changes how calls to other services are balanced and protected, from the next call on. Each
    /// key of a service here replaces that key in the table `upstreams` of the program's
    /// configuration. State that the change does not concern is kept, such as open circuit breakers.
    pub fn set_upstreams(&self, settings: &UpstreamSettings) {
        self.inner.upstreams.apply(settings);
    }

    fn options_for(&self, service: &ServiceName) -> ChannelOptions {
        match &self.inner.membership {
            Some(membership) => membership.channel_options(service),
            None => self.channel_options(),
        }
    }

    /// The called services. Their settings are followed from the first use on, so a program that
    /// calls no service does not read them.
    fn upstreams(&self) -> &Upstreams {
        let settings = &self.inner.settings;
        self.inner.upstreams.start(|| {
            let id = self.caller_id();
            let mut store = StoreOptions::new(self.kv(), &settings.namespace, &settings.name, &id);
            store.profile.clone_from(&settings.profile);
            store.last_good = settings.cache_file_for(&format!("{}.{TABLE}", settings.name));

            let documents = Documents {
                local: ConfigOptions {
                    defaults: settings.config.clone(),
                    environment: catena_config::environment("CATENA_CONFIG", std::env::vars_os()),
                    keys: settings.keyring.clone(),
                    ..ConfigOptions::default()
                },
                store,
                closing: self.closing(),
            };

            let caller = Caller {
                registry: self.registry(),
                id,
                zone: settings.attributes.zone.clone(),
            };
            (caller, documents)
        });
        &self.inner.upstreams
    }

    /// The id of the service at `--listen`, if it is known before the service starts. Otherwise the
    /// name of the program.
    fn caller_id(&self) -> String {
        let own = &self.inner.settings;
        let listening = own.listen.parse().ok();
        let known = listening.and_then(|address| {
            registered_address_and_id(
                own.advertise.clone(),
                own.id.clone(),
                address,
                own.host.as_deref(),
            )
        });
        let id = known.map(|(_address, id)| id).or_else(|| own.id.clone());
        id.unwrap_or_else(|| own.name.clone())
    }

    fn instances(
        &self,
        service: ServiceName,
        targets: Targets,
    ) -> impl Stream<Item = Change> + Send + 'static {
        let mut selection = Selection::default();
        let registry = self.registry();
        // Settings and certificate stay current as long as a client exists, even if the `App` is dropped.
        let upstreams = self.inner.upstreams.clone();
        let membership = self.inner.membership.clone();
        let issued = membership.as_ref().map(|it| it.member.credentials.issued());
        stream::once(async move {
            // The first calls wait for discovery, and so for the certificate.
            if let Some(issued) = issued {
                issued.await;
            }
            let watcher = registry.watch(&service).await;
            if let Err(error) = &watcher {
                tracing::error!(%error, %service, "cannot follow the instances of a service");
            }
            watcher.ok()
        })
        .filter_map(ready)
        .flat_map(move |watcher| {
            let _kept = (&upstreams, &membership);
            Watcher::into_stream(watcher)
        })
        .map(move |change| match targets {
            Targets::Assuming(scheme) => assume(scheme, built_in::without_marked(change)),
            Targets::Registered => built_in::without_marked(change),
            Targets::BuiltIn => selection.apply(change),
        })
    }
}

/// Gives the instances without this protocol its scheme, with TLS where they have TLS. Changes only
/// `all`, which is what a channel reads.
fn assume(scheme: Scheme, mut change: Change) -> Change {
    let mut all = change.all.to_vec();
    for instance in &mut all {
        if instance.endpoint(&[scheme, scheme.secure()]).is_some() {
            continue;
        }
        for endpoint in &mut Arc::make_mut(instance).endpoints {
            endpoint.scheme = if endpoint.scheme.is_secure() {
                scheme.secure()
            } else {
                scheme
            };
        }
    }

    change.all = all.into();
    change
}

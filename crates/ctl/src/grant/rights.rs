//! The keys that a service reads and writes. `docs/reference/service-keys.md` has the same list.

use std::{collections::BTreeMap, fmt};

use anyhow::{Result, ensure};
use bytes::Bytes;
use catena_api::etcd::authpb::permission::Type as Access;
use catena_app::module::{
    Module, Offer,
    global_store::{Writer, problems_prefix},
};
use catena_client::request::prefix_end;
use catena_config::{AppName, SHARED, center::folder::records_prefix};
use catena_regions::REGION;
use catena_registry::{Layout, ServiceName};
use catena_scaler::SCALER;

/// The name of the built-in gateway.
pub(super) const GATEWAY: &str = "gateway";

/// The application whose documents are the settings of `--auth store`.
pub(super) const AUTH_APPLICATION: &str = "auth";

/// The application of `catena run` itself, whose documents can have a table `upstreams`.
const PROGRAM_APPLICATION: &str = "catena";

/// The first part of the keys that an instance reads to follow its documents.
const DOCUMENT_ROOTS: [&str; 4] = ["config", "config-meta", "config-history", "config-gray"];

/// The permissions of a role.
pub(super) type Rights = BTreeMap<KeyRange, Access>;

/// A range of keys, as in etcd's API.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyRange {
    pub(super) key: Bytes,
    /// Empty for a single key.
    pub(super) end: Bytes,
}

impl KeyRange {
    fn prefix(prefix: String) -> Self {
        let end = prefix_end(prefix.as_bytes());
        // The range of all keys begins at the first possible key.
        let key = if prefix.is_empty() {
            "\0".into()
        } else {
            prefix.into()
        };
        Self { key, end }
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, end) = (self.key.escape_ascii(), self.end.escape_ascii());
        if self.end.is_empty() {
            write!(f, "{key}")
        } else if self.end == prefix_end(&self.key) {
            write!(f, "{key}*")
        } else {
            write!(f, "[{key}, {end})")
        }
    }
}

/// Whether these are rights of [`rights_to_apply`].
pub(super) fn is_for_apply(rights: &Rights, namespace: &str) -> bool {
    rights.contains_key(&KeyRange::prefix(records_prefix(namespace)))
}

/// What `catena apply` needs for some applications, or for all if `only` is empty. Each text in `only` is a list.
pub(super) fn rights_to_apply(namespace: &str, only: &[String]) -> Result<Rights> {
    let key = |root: &str, rest: &str| format!("/{root}/v1/{namespace}/{rest}");
    let applications: Vec<_> = only
        .iter()
        .flat_map(|list| catena_text::list(list))
        .collect();
    ensure!(
        applications.is_empty() == only.is_empty(),
        "--only needs the name of an application"
    );

    // The checks read the services and the settings of the gateways, and the command waits for the instances.
    let mut read = vec![
        key("config-listener", ""),
        key("registry", ""),
        key("registry-override", ""),
        key("registry-service", ""),
        "/microservices/".to_owned(),
        "/services/".to_owned(),
        key(Offer::KEY_ROOT, ""),
        key(catena_regions::KEY_ROOT, "status"),
    ];
    // Routes and access rules are checked together, and `_shared` can have both.
    let mut checked = vec![SHARED];
    if applications
        .iter()
        .any(|name| [GATEWAY, AUTH_APPLICATION, SHARED].contains(name))
    {
        checked.extend([GATEWAY, AUTH_APPLICATION]);
    }

    let mut written = vec![records_prefix(namespace)];
    for root in DOCUMENT_ROOTS.into_iter().chain(["config-schema"]) {
        if applications.is_empty() {
            written.push(key(root, ""));
            continue;
        }
        for application in &applications {
            AppName::new(namespace, application)?;
            written.push(key(root, &format!("{application}/")));
        }
        read.extend(checked.iter().map(|name| key(root, &format!("{name}/"))));
    }

    let read = read
        .into_iter()
        .map(|prefix| (KeyRange::prefix(prefix), Access::Read));
    let written = written
        .into_iter()
        .map(|prefix| (KeyRange::prefix(prefix), Access::Readwrite));
    Ok(read.chain(written).collect())
}

/// What a service does in the store.
pub(super) struct Service {
    pub(super) name: ServiceName,
    pub(super) namespace: String,
    /// The layouts in which it registers.
    pub(super) layouts: Vec<Layout>,
    /// The services of go-zero and grpc naming that it discovers.
    pub(super) discovered: Vec<ServiceName>,
    pub(super) reads_auth_documents: bool,
    pub(super) is_gateway: bool,
    pub(super) registers_others: bool,
    /// Whether it only has the name of a built-in service, which the system does not use.
    pub(super) reuses_built_in_name: bool,
    /// All built-in services.
    pub(super) modules: Vec<&'static dyn Module>,
}

impl Service {
    pub(super) fn rights(&self) -> Rights {
        let read = self.read_prefixes().into_iter();
        let read = read.map(|prefix| (KeyRange::prefix(prefix), Access::Read));
        let written = self.written_prefixes().into_iter();
        let written = written.map(|prefix| (KeyRange::prefix(prefix), Access::Readwrite));
        // A service with its database in the store reads this key for its readiness check.
        let ping = KeyRange {
            key: "/databases/v1/".into(),
            end: Bytes::new(),
        };
        let mut rights: Rights = read.chain([(ping, Access::Read)]).collect();
        // Replaces the read access to the same prefix.
        rights.extend(written);
        rights
    }

    fn read_prefixes(&self) -> Vec<String> {
        let mut prefixes = vec![
            self.key("registry", ""),
            self.key("registry-override", ""),
            self.key("registry-service", ""),
            "/microservices/".to_owned(),
            "/services/".to_owned(),
            catena_renewal::RELEASED.to_owned(),
            self.key("auth", "revoked/"),
            self.key("observe", "ingest-key"),
            catena_mesh::Keys::of(&self.namespace).certificate(),
        ];

        let go_zero = |service| Layout::GoZero.prefix(&self.namespace, service);
        prefixes.extend(self.discovered.iter().map(go_zero));
        if self.is_built_in("console") {
            // It shows all keys.
            prefixes.push(String::new());
        }
        if self.is_built_in("collector") {
            // It checks that a gateway runs, and expects the services that the gateways call.
            prefixes.push(Offer::routed_key(&self.namespace));
            prefixes.push(Offer::omitted_key(&self.namespace));
            prefixes.push(self.key("config-listener", &format!("{GATEWAY}/")));
        }

        if !self.is_gateway
            && !self.reuses_built_in_name
            && self.built_in(self.name.as_str()).is_some()
        {
            prefixes.push(self.key("auth", "visitor-key"));
        }
        if self.name.as_str() == SCALER {
            prefixes.push(self.key(catena_collector::KEY_ROOT, "query-key"));
        }

        if self.is_gateway {
            prefixes.push(Writer::key(&self.namespace));
            prefixes.push(self.key(catena_regions::KEY_ROOT, "status"));
        } else {
            for root in DOCUMENT_ROOTS {
                let applications = self
                    .applications()
                    .chain([SHARED, catena_mesh::APPLICATION]);
                prefixes.extend(applications.map(|name| self.key(root, &format!("{name}/"))));
                // Its profiles.
                prefixes.push(self.key(root, &format!("{}@", self.name)));
            }
        }
        prefixes
    }

    fn written_prefixes(&self) -> Vec<String> {
        let name = &self.name;
        let registration = |layout: &Layout| match layout {
            // Services register copies, which have their own prefix in this layout.
            Layout::GoZero => format!("{name}.rpc/"),
            layout => layout.prefix(&self.namespace, name),
        };
        let mut prefixes: Vec<_> = self.layouts.iter().map(registration).collect();
        prefixes.push(self.key("registry-client", ""));
        prefixes.push(self.key("databases", &format!("{name}/")));
        prefixes.push(self.key("databases", &format!("{name}.queue/")));

        if let Some(queue) = self.built_in(name.as_str()).and_then(Module::queue) {
            prefixes.push(self.key("databases", &format!("{queue}.queue/")));
        }

        let owners = (!self.reuses_built_in_name)
            .then_some(name.as_str())
            .into_iter()
            .chain(self.is_gateway.then_some(GATEWAY));
        for module in owners.filter_map(|name| self.built_in(name)) {
            let roots = catena_key_roots::all();
            let own = roots.filter(|root| root.writers.contains(&module.name()));
            prefixes.extend(own.map(|root| root.prefix_in(&self.namespace)));
        }

        if self.is_gateway {
            prefixes.push(problems_prefix(&self.namespace));
        } else {
            let listeners = |name| self.key("config-listener", &format!("{name}/"));
            prefixes.extend(self.applications().map(listeners));
        }

        if name.as_str() == REGION {
            // It mirrors these keys.
            prefixes.extend(["accounts/", "revoked/", "sessions/"].map(|it| self.key("auth", it)));
        }

        if self.registers_others {
            let roots = [
                "registry",
                "registry-override",
                "registry-service",
                "nacos-service",
            ];
            prefixes.extend(roots.map(|root| self.key(root, "")));
            prefixes.push("/nacos/v1/".to_owned());
        }
        prefixes
    }

    /// The applications whose documents the service follows, apart from the shared ones.
    fn applications(&self) -> impl Iterator<Item = &str> {
        let name = self.name.as_str();
        let built_in = self.built_in(name);
        let applications = [
            Some(name),
            // The collector follows the documents of `collector`, and registers as `catena-collector`.
            built_in
                .filter(|it| !it.tables().is_empty())
                .map(|it| it.name()),
            built_in.map(|_| PROGRAM_APPLICATION),
            self.reads_auth_documents.then_some(AUTH_APPLICATION),
        ];
        applications.into_iter().flatten()
    }

    /// The built-in service with this name in the registry.
    fn built_in(&self, name: &str) -> Option<&'static dyn Module> {
        let mut modules = self.modules.iter().copied();
        modules.find(|module| module.registered_name() == name)
    }

    pub(super) fn is_built_in(&self, module: &str) -> bool {
        self.built_in(self.name.as_str())
            .is_some_and(|found| found.name() == module)
    }

    /// A key in the namespace of the service.
    fn key(&self, root: &str, rest: &str) -> String {
        format!("/{root}/v1/{}/{rest}", self.namespace)
    }
}

//! The arguments of the command, its steps, and its output.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use catena_app::module::{Module, parse};
use catena_client::{Kv, Remote, request};
use catena_registry::{Discovery, Layout, Registry, RegistryOptions, ServiceName};

use super::{
    rights::{AUTH_APPLICATION, GATEWAY, Rights, Service, is_for_apply, rights_to_apply},
    users::Users,
};
use crate::auth::read_secret;

/// The longest password that the store accepts.
const PASSWORD_BYTES_MAX: usize = 72;

// Arguments of `catena ctl grant`. A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct Command {
    /// The service, such as gateway, user, chat, or the name of your own
    service: String,
    /// Give the role to this user instead, such as the user of a process with several services
    #[arg(long, value_name = "USER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Create the user without a password; it logs in with a certificate that has its name as the
    /// common name
    #[arg(long)]
    no_password: bool,
    /// Layouts of other frameworks in which the service may register too, separated by commas; without
    /// it, the service's default layouts
    #[arg(long, value_name = "LAYOUTS")]
    layouts: Option<String>,
    /// Services of other frameworks, such as go-zero, that the service may discover, separated by
    /// commas; Catena's registry, /services/ and /microservices/ are always readable
    #[arg(long, value_name = "SERVICES")]
    discover: Vec<String>,
    /// Let the service read the documents of the application `auth`, for `--auth store`
    #[arg(long)]
    auth_documents: bool,
    /// Grant the permissions of a gateway; the service `gateway` always gets them
    #[arg(long)]
    gateway: bool,
    /// Let a gateway register instances of any service, for clients of Nacos
    #[arg(long)]
    nacos: bool,
    /// Grant only what `catena apply` needs, for CI; SERVICE is then any name, such as ci
    #[arg(long, conflicts_with_all = ["layouts", "discover", "auth_documents", "gateway", "nacos"])]
    apply: bool,
    /// With --apply, let it change only these applications, separated by commas
    #[arg(long, value_name = "APPS", requires = "apply")]
    only: Vec<String>,
    /// Whether the role keeps the rights that it has beyond these.
    #[arg(skip)]
    only_adds: bool,
}

impl Command {
    fn service(&self, namespace: &str, modules: &[&'static dyn Module]) -> Result<Service> {
        let name = ServiceName::new(&self.service)?;
        let is_gateway = self.gateway || self.service == GATEWAY;
        ensure!(is_gateway || !self.nacos, "--nacos is only for gateways");

        let reads_auth_documents = self.auth_documents || is_gateway;
        ensure!(
            reads_auth_documents || self.service != AUTH_APPLICATION,
            "the documents of a service named {AUTH_APPLICATION} are also the settings of `--auth store`, which can \
             contain private keys: rename the service, or permit this with --auth-documents"
        );

        let discovered = self
            .discover
            .iter()
            .flat_map(|list| catena_text::list(list));
        Ok(Service {
            name,
            namespace: namespace.to_owned(),
            layouts: self.layouts(namespace, modules)?,
            discovered: discovered
                .map(ServiceName::lenient)
                .collect::<Result<_, _>>()?,
            reads_auth_documents,
            is_gateway,
            registers_others: self.nacos,
            reuses_built_in_name: false,
            modules: modules.to_vec(),
        })
    }

    /// Creates the user and the role. Returns the name of the user.
    async fn grant(
        &self,
        users: &Users<'_>,
        namespace: &str,
        mut rights: Rights,
    ) -> Result<String> {
        // Names of services and namespaces have no `~`, and a URL needs no escape for it.
        let role = format!("{}~{namespace}", self.service);
        let user = self.to.as_deref().unwrap_or(&role);

        let earlier = users.rights_of(&role).await?.unwrap_or_default();
        let (kind, is_same_kind) = match is_for_apply(&earlier, namespace) {
            true => ("`catena apply`", self.apply),
            false => ("a service", !self.apply),
        };
        ensure!(
            earlier.is_empty() || is_same_kind,
            "the role {role} is for {kind}, which would lose its rights: choose another name, or first run \
             `catena etcdctl role delete {role}`"
        );

        let roles = users.roles_of(user).await?;
        if roles.is_some() {
            crate::print(&format!("user {user}: exists, and keeps its password"));
        } else {
            let password = (!self.no_password).then(|| read_secret("password", PASSWORD_BYTES_MAX));
            users.add_user(user, password.transpose()?).await?;
            crate::print(&format!("user {user}: created"));
        }
        if self.only_adds {
            rights.extend(earlier);
        }
        set_rights(users, &role, &rights).await?;
        if !roles.unwrap_or_default().contains(&role) {
            users.grant_role(user, &role).await?;
            crate::print(&format!("role {role}: granted to user {user}"));
        }
        Ok(user.to_owned())
    }

    fn layouts(&self, namespace: &str, modules: &[&'static dyn Module]) -> Result<Vec<Layout>> {
        let mut modules = modules.iter();
        // As in `catena run`: the layouts of other frameworks have no namespaces.
        let module = modules.find(|module| module.name() == self.service && namespace == "default");
        let mut defaults = module.into_iter().flat_map(|module| module.defaults());
        let default = defaults.find_map(|(key, value)| (*key == "layouts").then_some(*value));
        let layouts = parse::layouts(self.layouts.as_deref().or(default).unwrap_or_default());
        layouts.map_err(anyhow::Error::msg).context("--layouts")
    }
}

/// Like `catena ctl grant SERVICE --no-password`, but the service keeps the rights of an earlier grant.
pub async fn grant_to_certificate(
    store: &Remote,
    namespace: &str,
    service: &str,
    modules: &[&'static dyn Module],
) -> Result<()> {
    let command = Command {
        service: service.to_owned(),
        no_password: true,
        only_adds: true,
        ..Command::default()
    };
    run(store, namespace, command, modules).await
}

/// Makes the changes that are still missing, so a second run completes an interrupted one.
pub(crate) async fn run(
    store: &Remote,
    namespace: &str,
    command: Command,
    modules: &[&'static dyn Module],
) -> Result<()> {
    let users = Users(store);
    if command.apply {
        ServiceName::new(&command.service)?;
        let rights = rights_to_apply(namespace, &command.only)?;
        command.grant(&users, namespace, rights).await?;
    } else {
        grant_to_service(store, namespace, &command, modules).await?;
    }

    if users.is_authentication_disabled().await {
        crate::print_to_stderr(
            "warning: the store does not check rights until you run `catena etcdctl auth enable`",
        );
    }
    Ok(())
}

async fn grant_to_service(
    store: &Remote,
    namespace: &str,
    command: &Command,
    modules: &[&'static dyn Module],
) -> Result<()> {
    let mut service = command.service(namespace, modules)?;
    let unused = catena_app::module::Offer::unused(store, namespace, modules).await;
    service.reuses_built_in_name = unused.contains(&command.service.as_str());
    let built_in = modules
        .iter()
        .find(|it| it.name() == command.service && !service.reuses_built_in_name);
    if let Some(name) = built_in
        .map(|it| it.registered_name())
        .filter(|it| *it != command.service)
    {
        crate::print_to_stderr(format_args!(
            "warning: for the built-in service, grant {name} instead"
        ));
    }

    let user = command
        .grant(&Users(store), namespace, service.rights())
        .await?;
    if service.is_built_in("collector") && namespace == "default" {
        expect_discovered(store, &service).await?;
    }
    if command.auth_documents && has_private_key(store, namespace).await? {
        crate::print_to_stderr(format_args!(
            "warning: {user} can sign tokens, because a version of the documents of {AUTH_APPLICATION} has an unsealed \
             private key: replace that key, and publish only the output of `catena ctl auth public`"
        ));
    }
    Ok(())
}

/// A collector with this role cannot search the store, so it learns the names in `--discover` here.
async fn expect_discovered(store: &Remote, collector: &Service) -> Result<()> {
    for name in &collector.discovered {
        catena_collector::health::expect_service(store, &collector.namespace, name).await?;
    }

    let registry = Registry::new(Arc::new(store.clone()), RegistryOptions::default())?;
    let visible = registry.services().await?;
    for name in registry.listing().await?.services {
        if visible.iter().all(|known| known.name != name) && !collector.discovered.contains(&name) {
            crate::print_to_stderr(format_args!(
                "warning: the loss of {name} raises no alert unless you add --discover {name}"
            ));
        }
    }
    Ok(())
}

async fn has_private_key(store: &Remote, namespace: &str) -> Result<bool> {
    for root in ["config", "config-history"] {
        let prefix = format!("/{root}/v1/{namespace}/{AUTH_APPLICATION}/");
        let found = store.range(request::get_prefix(prefix)).await?.kvs;
        let mut values = found.iter().map(|it| it.value());
        if values.any(|it| String::from_utf8_lossy(&it).contains("PRIVATE KEY-----")) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Gives the role exactly these rights. Rights that it has already are not written again, because
/// each change outdates the signed tokens of all users.
async fn set_rights(users: &Users<'_>, role: &str, rights: &Rights) -> Result<()> {
    let Some(old) = users.rights_of(role).await? else {
        users.add_role(role).await?;
        for (keys, access) in rights {
            users.permit(role, keys, *access).await?;
        }
        crate::print(&format!("role {role}: created"));
        return Ok(());
    };

    if old == *rights {
        crate::print(&format!("role {role}: unchanged"));
    }

    // New rights come first, so that a running service keeps the access that both sets give.
    for (keys, access) in rights {
        if old.get(keys) != Some(access) {
            users.permit(role, keys, *access).await?;
            let access = access.as_str_name().to_lowercase();
            crate::print(&format!("role {role}: granted {access} on {keys}"));
        }
    }

    for keys in old.keys().filter(|keys| !rights.contains_key(keys)) {
        users.revoke(role, keys).await?;
        crate::print(&format!("role {role}: revoked access to {keys}"));
    }
    Ok(())
}

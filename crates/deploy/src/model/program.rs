//! [`Program`]: a service in any language, which runs under `catena register`.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use catena_registry::{Endpoint, ServiceName};

use crate::modules;
use crate::{
    disk::authority::{CA, Holder},
    disk::generated::Files,
    model::host::Host,
    model::settings::{quoted, quoted_list},
};

/// The limit of `useradd`, less the prefix `catena-`.
const NAME_BYTES_MAX: usize = 25;

const ENV_FILE: &str = "env";

// A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, serde::Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// Name of the service
    pub(crate) name: String,
    /// Where callers reach the program: https://, grpcs://, or without TLS http:// or grpc://, and HOST:PORT
    #[arg(long)]
    url: String,
    /// Health check, as for `catena register`: a path for HTTP GET, tcp or grpc
    #[arg(long, value_name = "CHECK")]
    health: Option<String>,
    /// The program on its machine, with its arguments
    #[arg(last = true, required = true)]
    #[serde(deserialize_with = "catena_util::de::words")]
    command: Vec<String>,
}

impl Program {
    fn endpoint(&self) -> Result<Endpoint> {
        let text = catena_text::trim(&self.url).to_ascii_lowercase();
        text.trim_end_matches('/').parse().map_err(|_| {
            anyhow!(
                "invalid URL of the program {}: expected https://, grpcs://, http:// or grpc://, and HOST:PORT",
                self.name
            )
        })
    }

    pub(crate) fn host(&self) -> Result<Host> {
        self.endpoint()?.host.parse()
    }

    pub(crate) fn port(&self) -> Result<u16> {
        Ok(self.endpoint()?.port)
    }

    pub(crate) fn uses_tls(&self) -> bool {
        let scheme = catena_text::trim(&self.url).split(':').next();
        scheme.is_some_and(|scheme| scheme.ends_with(['s', 'S']))
    }

    /// Checks the program, and returns its folder within that of all programs.
    pub(crate) fn folder(&self) -> Result<PathBuf> {
        let name = &self.name;
        ServiceName::new(name)?;
        ensure!(
            name.len() <= NAME_BYTES_MAX,
            "the name {name} is too long for a user of the system: it may have {NAME_BYTES_MAX} characters"
        );
        // Built-in services have more rights in the store.
        // `user` and `chat` are free if the cluster does not run them, which the plan checks.
        let mut built_in = modules::all()
            .iter()
            .filter(|it| !it.has_routes() || it.name() != it.registered_name());
        ensure!(
            built_in.all(|it| it.registered_name() != name) && name != "member",
            "Catena itself uses the name {name}: choose another one for the program"
        );
        let path = self.command.first().filter(|path| !path.is_empty());
        path.with_context(|| format!("the program {name} has no command"))?;
        ensure!(
            (self.health.as_deref())
                .is_none_or(|it| it.starts_with('/') || ["tcp", "grpc"].contains(&it)),
            "invalid health check of the program {name}: expected a path such as /healthz, tcp or grpc"
        );
        Ok([name, &self.host()?.member_name()].iter().collect())
    }

    /// The name of its unit, of its user on the machine, and of its directories there.
    pub(crate) fn system_name(&self) -> String {
        format!("catena-{}", self.name)
    }

    /// The owners of its certificates: its user in the store, and its server.
    pub(crate) fn holders(&self, namespace: &str) -> Result<Vec<Holder>> {
        let user = Holder::Client(format!("{}~{namespace}", self.name));
        Ok(vec![user, Holder::Server(self.host()?.to_string())])
    }

    pub(crate) fn to_toml(&self) -> String {
        let health = self.health.as_deref().map(quoted);
        format!(
            "[[programs]]\nname = {}\nurl = {}\n{}command = {}\n",
            quoted(&self.name),
            quoted(&self.url),
            health.map_or(String::new(), |it| format!("health = {it}\n")),
            quoted_list(&self.command)
        )
    }

    /// Its variables and its unit.
    pub(crate) fn files(&self, endpoints: &str, namespace: &str, renews: bool) -> Result<Files> {
        let (name, system) = (&self.name, self.system_name());
        let [client, server] = [Holder::Client(String::new()), Holder::Server(String::new())];
        let paths = [
            ("CACERT", CA),
            ("CERT", client.certificate_file()),
            ("KEY", client.key_file()),
            ("SERVICES_CA", CA),
            ("SERVICES_CERT", client.certificate_file()),
            ("SERVICES_KEY", client.key_file()),
            ("TLS_CERT", server.certificate_file()),
            ("TLS_KEY", server.key_file()),
        ];
        let paths = paths.map(|(key, file)| format!("CATENA_{key}=/etc/{system}/{file}\n"));
        let variables = format!(
            "CATENA_ENDPOINTS={endpoints}\nCATENA_NAMESPACE={namespace}\n{}PORT={}\n",
            paths.concat(),
            self.port()?
        );
        let mut words = vec![name.clone(), format!("--url={}", self.endpoint()?)];
        words.extend(self.health.iter().map(|check| format!("--health={check}")));
        if renews {
            words.extend(
                [client, server]
                    .map(|holder| format!("--renew=/etc/{system}/{}", holder.certificate_file())),
            );
        }
        words.push("--".to_owned());
        words.extend(self.command.iter().cloned());
        let words = Vec::from_iter(words.iter().map(|word| unit_word(word))).join(" ");
        let unit = include_str!("program.service")
            .replace("@SYSTEM@", &system)
            .replace("@NAME@", name)
            .replace("@ARGUMENTS@", &words);
        Ok(Files::from([
            (ENV_FILE.to_owned(), variables),
            (format!("{system}.service"), unit),
        ]))
    }
}

/// An argument in `ExecStart`, which systemd passes on unchanged.
fn unit_word(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./:=,@".contains(it);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => quoted(word).replace('%', "%%").replace('$', "$$"),
    }
}

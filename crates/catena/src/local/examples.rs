//! The commands and web pages that a user can try.

use catena_app::module::{Examples, Values};

use super::command_lines;
use crate::modules;

/// The commands to try, indented, and the addresses of web pages. `examples` has the commands for
/// the store, and `url` gives the URL of an instance of a service.
pub(crate) fn examples(
    mut examples: Examples,
    values: &Values,
    url: impl Fn(&str) -> String,
) -> String {
    if !values.text("auth").is_empty() {
        examples.token = " -H 'authorization: Bearer TOKEN'";
    }
    if let Some(namespace) = values.given("namespace") {
        let export = format!("export {}={}", namespace.variable(), namespace.text);
        examples.commands.push(export);
    }

    for module in modules::started(values) {
        let url = url(module.name());
        let (scheme, address) = url.split_once("://").unwrap_or_default();
        address.clone_into(&mut examples.address);
        module.examples(&mut examples);
        if matches!(scheme, "https" | "grpcs") {
            use_tls(&mut examples);
        }
    }

    if let Some(address) = catena_gateway::nacos::address(values) {
        examples.pages.push(format!("Clients of Nacos: {address}"));
    }

    let registry = format!(
        "etcdctl --endpoints={} get --prefix /registry/v1/",
        examples.endpoints
    );
    examples.commands.push(registry);

    format!(
        "{}\n{}\n",
        command_lines(&examples.commands),
        examples.pages.join("\n")
    )
}

/// Adapts the lines with the current address: services write their examples without TLS.
fn use_tls(examples: &mut Examples) {
    let lines = examples.commands.iter_mut().chain(&mut examples.pages);
    for line in lines.filter(|line| line.contains(&examples.address)) {
        *line = line
            .replace("http://", "https://")
            .replace(" -plaintext", "");
    }
}

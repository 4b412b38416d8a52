//! The environment variables and the systemd unit of a program.

use crate::model::{
    description::Description,
    host::endpoints,
    layout::{CA, ENV_FILE, Files},
    program::Program,
    settings::quoted,
};

pub(super) fn files(program: &Program, description: &Description) -> Files {
    let unit_file = format!("{}.service", program.system_name());
    Files::from([
        (ENV_FILE.to_owned(), variables(program, description)),
        (unit_file, unit(program, description)),
    ])
}

fn variables(program: &Program, description: &Description) -> String {
    let [client, server] = program.holders(description.namespace());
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

    let mut text = format!("CATENA_ENDPOINTS={}\n", endpoints(&description.hosts));
    text += &format!("CATENA_NAMESPACE={}\n", description.namespace());
    for (name, file) in paths {
        text += &format!("CATENA_{name}=/etc/{}/{file}\n", program.system_name());
    }
    if let Some(endpoint) = &program.endpoint {
        text += &format!("PORT={}\n", endpoint.port);
    }
    text
}

fn unit(program: &Program, description: &Description) -> String {
    let system = program.system_name();

    let mut words = vec![program.name().to_owned()];
    words.extend(program.endpoint.iter().map(|url| format!("--url={url}")));
    words.extend(program.description.flags());
    let version = program.entry.service_version.iter();
    words.extend(version.map(|version| format!("--service-version={version}")));
    if !program.description.calls.is_empty() || program.description.settings.is_some() {
        // The program can then restart during an outage of the store.
        words.push("--cache-file=catena-cache.json".to_owned());
    }
    if description.renews() {
        for holder in program.holders(description.namespace()) {
            let file = holder.certificate_file();
            words.push(format!("--renew=/etc/{system}/{file}"));
        }
    }
    words.push("--".to_owned());
    words.extend_from_slice(&program.description.command);

    let arguments: Vec<String> = words.iter().map(|word| unit_word(word)).collect();
    include_str!("program.service")
        .replace("@SYSTEM@", &system)
        .replace("@NAME@", program.name())
        .replace("@ARGUMENTS@", &arguments.join(" "))
}

/// An argument in `ExecStart`, which systemd passes on unchanged.
fn unit_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        quoted(word).replace('%', "%%").replace('$', "$$")
    }
}

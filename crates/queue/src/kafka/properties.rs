//! The properties of librdkafka that a URL can set.
//!
//! They are listed, because others break a guarantee, load code, or have secrets that logs would show.

use rdkafka::ClientConfig;

/// The properties that users can choose.
const FREE: &[&str] = &[
    "api.version.request.timeout.ms",
    "batch.num.messages",
    "batch.size",
    "broker.address.family",
    "broker.address.ttl",
    "check.crcs",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "compression.codec",
    "compression.level",
    "compression.type",
    "connections.max.idle.ms",
    "enable.metrics.push",
    "enable.ssl.certificate.verification",
    "fetch.max.bytes",
    "fetch.min.bytes",
    "fetch.wait.max.ms",
    "heartbeat.interval.ms",
    "linger.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "message.max.bytes",
    "metadata.max.age.ms",
    "metadata.recovery.strategy",
    "queued.max.messages.kbytes",
    "receive.message.max.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "sasl.mechanism",
    "sasl.password",
    "sasl.username",
    "security.protocol",
    "session.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "socket.keepalive.enable",
    "socket.nagle.disable",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "socket.timeout.ms",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.cipher.suites",
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.sigalgs.list",
];

/// The properties on which the guarantees rely, with the values that Catena sets.
const FIXED: [(&str, &str); 8] = [
    ("acks", "all"),
    ("allow.auto.create.topics", "false"),
    ("auto.offset.reset", "earliest"),
    ("enable.auto.commit", "false"),
    ("enable.idempotence", "false"),
    ("isolation.level", "read_committed"),
    ("message.timeout.ms", "10000"),
    ("partition.assignment.strategy", "range"),
];

/// Adds a property. An error names only known properties: other text may be a part of the password.
pub(super) fn set(config: &mut ClientConfig, name: &str, value: &str) -> Result<(), String> {
    if let Some((_, fixed)) = FIXED.iter().find(|(known, _)| *known == name) {
        return match value == *fixed {
            true => Ok(()),
            false => Err(format!(
                "the queue's guarantees rely on {name}={fixed}: remove the property"
            )),
        };
    }

    let name = match name {
        "sasl.mechanisms" => "sasl.mechanism",
        name => name,
    };
    if !FREE.contains(&name) {
        return Err("unknown parameter; a Kafka URL can have tls, ca-file, cert-file, key-file, sasl, replication-factor, \
             and the properties of librdkafka that docs/services/kafka.md lists, such as client.id"
            .to_owned());
    }
    if config.get(name).is_some() {
        return Err(format!("the Kafka URL sets {name} twice, in two forms"));
    }

    let alone = ClientConfig::new().set(name, value).create_native_config();
    alone.map_err(|_| format!("librdkafka does not accept this value of {name}"))?;
    config.set(name, value);
    Ok(())
}

/// Refuses the properties of TLS and SASL that would have no effect.
pub(super) fn check_security(config: &ClientConfig) -> Result<(), String> {
    let protocol = config.get("security.protocol").unwrap_or_default();
    let protocol = protocol.to_lowercase();
    for (kind, remedy) in [("ssl", "tls=true"), ("sasl", "USER:PASSWORD@")] {
        let mut names = FREE
            .iter()
            .filter(|name| name.contains(&format!("{kind}.")));
        if !protocol.contains(kind)
            && let Some(name) = names.find(|name| config.get(name).is_some())
        {
            return Err(format!(
                "{name} needs {remedy}, or a security.protocol with {kind}"
            ));
        }
    }
    Ok(())
}

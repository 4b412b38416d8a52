//! The names under which etcd's programs look for SRV records.

use std::io;

use super::resolver::Resolver;

/// The URLs of a service.
#[derive(Debug, Default)]
pub struct Discovered {
    /// At least one URL. Those with `https` come first; each scheme is sorted.
    pub urls: Vec<String>,
    /// Set if the lookup for one of the two schemes has failed.
    pub warning: Option<String>,
}

/// Looks up `_SERVICE-ssl-SUFFIX._tcp.DOMAIN` for https and `_SERVICE-SUFFIX._tcp.DOMAIN` for http.
/// `suffix` can be empty. Blocks, and fails if it finds no record.
pub fn discover(service: &str, suffix: &str, domain: &str) -> io::Result<Discovered> {
    let resolver = Resolver::from_system()?;
    let dash = if suffix.is_empty() { "" } else { "-" };
    let name = |tls: &str| format!("_{service}{tls}{dash}{suffix}._tcp.{domain}");
    let (secure, plain) = (name("-ssl"), name(""));

    let mut discovered = Discovered::default();
    for (scheme, name) in [("https", &secure), ("http", &plain)] {
        match resolver.lookup(name) {
            Ok(targets) => {
                let urls = targets.iter().map(|target| format!("{scheme}://{target}"));
                discovered.urls.extend(urls);
            }
            Err(error) => discovered.warning = Some(format!("cannot look up {name}: {error}")),
        }
    }

    if discovered.urls.is_empty() {
        let absent = || format!("there are no SRV records for {secure} or {plain}");
        return Err(io::Error::other(discovered.warning.unwrap_or_else(absent)));
    }
    Ok(discovered)
}

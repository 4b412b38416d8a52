//! [`Calls`]: the services that a program calls.

use std::collections::BTreeMap;

use catena_registry::ServiceName;

/// The called services, each with its port on 127.0.0.1; 0 for a free port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Calls(pub BTreeMap<ServiceName, u16>);

impl Calls {
    /// Parses a list such as `user,stock=9001`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut calls = BTreeMap::new();
        for entry in catena_text::list(text) {
            let (name, port) = entry.split_once('=').unwrap_or((entry, "0"));
            let name = ServiceName::lenient(name.trim()).map_err(|error| error.to_string())?;
            let Ok(port) = port.trim().parse() else {
                return Err("expected a port from 1 to 65535".to_owned());
            };

            let stem = variable_stem(name.as_str());
            let has_same_stem = |known: &&ServiceName| variable_stem(known.as_str()) == stem;
            match calls.keys().find(has_same_stem) {
                Some(known) if *known == name => {
                    return Err(format!("{entry} names a service twice"));
                }
                Some(known) => {
                    return Err(format!(
                        "{known} and {name} would share the variable {stem}_URL"
                    ));
                }
                None => calls.insert(name, port),
            };
        }
        Ok(Self(calls))
    }
}

/// The environment variables for a service at `HOST:PORT`. HTTP clients need the URL, and gRPC clients the
/// address.
pub fn variables_of(service: &str, address: &str) -> [(String, String); 2] {
    let stem = variable_stem(service);
    [
        (format!("{stem}_URL"), format!("http://{address}")),
        (format!("{stem}_ADDR"), address.to_owned()),
    ]
}

/// `ORDER_RPC` for `order.rpc`, and `SHOP_V1` for `/shop/v1`.
fn variable_stem(service: &str) -> String {
    let stem = service.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    stem.trim_matches('_').to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_service_has_variables_of_its_own() {
        let [url, address] = variables_of("/shop/v1", "127.0.0.1:9");
        assert_eq!(url, ("SHOP_V1_URL".into(), "http://127.0.0.1:9".into()));
        assert_eq!(address, ("SHOP_V1_ADDR".into(), "127.0.0.1:9".into()));

        for (list, fault) in [
            ("a-b,a.b", "a-b and a.b would share the variable A_B_URL"),
            ("a,a=9", "a=9 names a service twice"),
            ("a=http", "expected a port from 1 to 65535"),
        ] {
            assert_eq!(Calls::parse(list), Err(fault.to_owned()));
        }
    }
}

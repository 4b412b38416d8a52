//! [`HostMap`]: values by the patterns of their hosts.

use foldhash::HashMap;
use http::Request;

use super::{
    HostPatterns,
    hosts::{host, key, keys_for},
};

/// Values that are each for some or all hosts. The time of a lookup does not depend on the number of
/// hosts.
#[derive(Clone, Debug)]
pub struct HostMap<T> {
    by_pattern: HashMap<String, Vec<T>>,
    for_all_hosts: Vec<T>,
}

impl<T> Default for HostMap<T> {
    fn default() -> Self {
        Self {
            by_pattern: HashMap::default(),
            for_all_hosts: Vec::new(),
        }
    }
}

impl<T: Clone> HostMap<T> {
    /// Adds a value for each of the patterns.
    pub fn add(&mut self, hosts: &HostPatterns, value: T) {
        for pattern in hosts.iter() {
            let values = self.by_pattern.entry(key(pattern).to_owned()).or_default();
            values.push(value.clone());
        }
        if hosts.is_empty() {
            self.for_all_hosts.push(value);
        }
    }
}

impl<T> HostMap<T> {
    /// The values for a host: those for its name, then for its parent domains, then for all hosts. Values
    /// with the same pattern keep the order in which they were added.
    pub fn matching(&self, host: &str) -> impl Iterator<Item = &T> {
        let named = keys_for(host).filter_map(|key| self.by_pattern.get(key));
        named.flatten().chain(&self.for_all_hosts)
    }

    /// The first value that matches the host of a request.
    pub fn closest<B>(&self, request: &Request<B>) -> Option<&T> {
        if self.by_pattern.is_empty() {
            return self.for_all_hosts.first();
        }
        let host = host(request).unwrap_or_default();
        self.matching(&host).next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closest_pattern_is_first() {
        let mut map = HostMap::default();
        for patterns in ["", "*.com", "*.example.com,example.org", "shop.example.com"] {
            let hosts = patterns.split_terminator(',').map(str::to_owned).collect();
            map.add(&hosts, patterns);
        }

        for (host, expected) in [
            (
                "shop.example.com",
                &["shop.example.com", "*.example.com,example.org", "*.com", ""][..],
            ),
            ("example.com", &["*.com", ""]),
            ("example.org", &["*.example.com,example.org", ""]),
            ("", &[""]),
        ] {
            assert_eq!(Vec::from_iter(map.matching(host).copied()), expected);
        }
    }
}

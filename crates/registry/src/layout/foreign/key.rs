//! [`Key`]: a key that may be a registration, as a folder and an id.

use catena_key_roots::Root;

use super::address::Address;

/// Words that mark a lock or an election, if they are the id or a folder above the last one.
const LOCK_WORDS: [&str; 4] = ["election", "leader", "lock", "mutex"];

/// Further words in keys that have a lease and an address, and are probably no registrations.
const HOLDER_WORDS: [&str; 9] = [
    "conn",
    "dlock",
    "master",
    "online",
    "owner",
    "primary",
    "ratelimit",
    "session",
    "skydns",
];

/// Words in the keys of settings that have the address of another server.
const SETTING_WORDS: [&str; 14] = [
    "broker", "cache", "conf", "config", "database", "db", "etcd", "kafka", "mongo", "mq", "mysql",
    "postgres", "redis", "setting",
];

/// How the ids begin that people give to instances.
const INSTANCE_WORDS: [&str; 3] = ["instance", "node", "server"];

/// Lease ids and timestamps are at least this large. The numbers of records rarely are.
const GENERATED_NUMBER_MIN: u64 = 1_000_000_000;

/// The number of hexadecimal digits in a UUID.
const UUID_DIGITS: usize = 32;

/// A key, or the end of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key<'a> {
    /// Without its final slash. Empty if the key has no folder.
    pub(crate) folder: &'a str,
    pub(crate) id: &'a str,
}

impl<'a> Key<'a> {
    /// Splits a key at its last slash. An id can be a URL, as in `stock/grpc://10.0.0.3:9000`.
    pub(crate) fn split(key: &'a str) -> Self {
        let before_url = match key.rsplit_once("://") {
            Some((before, address)) if !address.contains('/') => before,
            Some(_) | None => key,
        };
        match before_url.rfind('/') {
            Some(slash) => Self {
                folder: &key[..slash],
                id: &key[slash + 1..],
            },
            None => Self {
                folder: "",
                id: key,
            },
        }
    }

    /// Some of Catena's own data has addresses and leases. The roots without a version are those of
    /// other frameworks, in which Catena registers too.
    pub(crate) fn is_of_catena(self) -> bool {
        Root::of(self.folder.as_bytes()).is_some_and(|root| root.prefix.ends_with("/v1/"))
    }

    /// Whether the id is an address, a number or a UUID, as in most registrations.
    pub(crate) fn has_usual_id(self) -> bool {
        self.id.parse::<i64>().is_ok() || self.has_uuid() || !self.addresses().is_empty()
    }

    /// The addresses in the id. GoFrame separates several by commas.
    pub(super) fn addresses(self) -> Vec<Address> {
        let addresses: Option<_> = self.id.split(',').map(Address::parse).collect();
        addresses.unwrap_or_default()
    }

    pub(super) fn has_generated_number(self) -> bool {
        let number = self.id.parse::<i64>();
        number.is_ok_and(|number| number.unsigned_abs() >= GENERATED_NUMBER_MIN)
    }

    /// Whether the id is what a person or a program would call the instance at this address.
    pub(super) fn names_instance_at(self, address: &Address) -> bool {
        let service = self.folder.rsplit('/').next().unwrap_or_default();
        // go-zero takes a number from its settings, and its keys do not begin with a slash.
        let is_of_go_zero = self.id.parse::<i64>().is_ok() && !self.folder.starts_with('/');

        is_of_go_zero
            || self.has_uuid()
            || (self.id == address.host && self.id.parse::<std::net::IpAddr>().is_ok())
            || self.id.contains(&address.port.to_string())
            || self.id.starts_with(service)
            || INSTANCE_WORDS.iter().any(|word| self.id.starts_with(word))
    }

    /// Whether the key is certainly a lock or an election. A service may be named `lock`.
    pub(super) fn is_lock(self, lease: i64) -> bool {
        let mut folders = self
            .folder
            .rsplit('/')
            .skip_while(|folder| is_version(folder));
        let last = folders.next().filter(|_| self.has_lock_id(lease));
        folders
            .chain(last)
            .chain([self.id])
            .any(|part| is_one_of(part, &LOCK_WORDS))
    }

    /// etcd's locks and elections end in the lease, in hexadecimal.
    pub(super) fn has_lock_id(self, lease: i64) -> bool {
        lease != 0 && self.id == format!("{lease:x}") && self.id != lease.to_string()
    }

    /// Whether a word of the key suggests a lock, a session or the like.
    pub(super) fn mentions_holder(self) -> bool {
        let is_holder =
            |word: &String| is_one_of(word, &LOCK_WORDS) || is_one_of(word, &HOLDER_WORDS);
        !self.folder.ends_with(".rpc") && self.words().iter().any(is_holder)
    }

    /// Whether the last word says so, as in `cron-lock`.
    pub(super) fn is_named_like_lock(self, service: &str) -> bool {
        let words = self.own_words(service);
        self.id.ends_with(char::is_alphabetic)
            && words
                .last()
                .is_some_and(|word| is_one_of(word, &LOCK_WORDS))
    }

    /// Whether a word says so, as in `stock-db` or `config/upstream`.
    pub(super) fn is_named_like_setting(self, service: &str) -> bool {
        // A random id can have the letters `db`, and `db-1` is the name of a host.
        !self.id.contains(|c: char| c.is_ascii_digit())
            && self
                .own_words(service)
                .iter()
                .any(|word| is_one_of(word, &SETTING_WORDS))
    }

    /// The words that a person has chosen, apart from those in the name of the service.
    fn own_words(self, service: &str) -> Vec<String> {
        if self.has_usual_id() {
            return Vec::new();
        }
        let of_service = Key::split(service).words();
        let mut words = self.words();
        words.retain(|word| !of_service.contains(word));
        words
    }

    /// The words in lower case. A capital letter begins a word too.
    fn words(self) -> Vec<String> {
        let mut spaced = String::new();
        for c in format!("{}/{}", self.folder, self.id).chars() {
            if c.is_ascii_uppercase() {
                spaced.push(' ');
            }
            spaced.push(c.to_ascii_lowercase());
        }

        let words = spaced.split(|c: char| !c.is_ascii_alphabetic());
        words
            .filter(|word| !word.is_empty())
            .map(str::to_owned)
            .collect()
    }

    pub(super) fn has_folder_named(self, name: &str) -> bool {
        let folders = format!("/{}/", self.folder).to_lowercase();
        !name.is_empty() && folders.contains(&format!("/{}/", name.to_lowercase()))
    }

    fn has_uuid(self) -> bool {
        let from_end = self.id.bytes().rev().filter(|byte| *byte != b'-');
        from_end.take_while(u8::is_ascii_hexdigit).count() >= UUID_DIGITS
    }
}

fn is_version(folder: &str) -> bool {
    let number = folder.strip_prefix('v').unwrap_or_default();
    number.starts_with(|c: char| c.is_ascii_digit())
}

/// Ignores letter case, and the ending of a plural.
fn is_one_of(word: &str, known: &[&str]) -> bool {
    let word = word.to_ascii_lowercase();
    known
        .iter()
        .any(|known| word == *known || word.strip_suffix('s') == Some(known))
}

//! [`Text`]: lines of the formats `simple` and `fields`.

use std::fmt::Display;

use catena_client::pb::{KeyValue, ResponseHeader};

use crate::go_text::quote;

/// How keys, values and ids are printed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    /// Whether to print hexadecimal numbers.
    pub(crate) hex: bool,
    /// Whether to omit the keys in the format `simple`.
    pub(crate) values_only: bool,
}

/// Lines to print. They consist of bytes, because keys and values do.
#[derive(Clone, Debug)]
pub(crate) struct Text {
    bytes: Vec<u8>,
    style: Style,
}

impl Text {
    pub(super) fn new(style: Style) -> Self {
        Self {
            bytes: Vec::new(),
            style,
        }
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Adds a line.
    pub(crate) fn line(&mut self, line: impl AsRef<[u8]>) {
        self.bytes.extend_from_slice(line.as_ref());
        self.bytes.push(b'\n');
    }

    /// Adds a key and its value, each on its own line.
    pub(crate) fn pair(&mut self, kv: &KeyValue) {
        let kv = kv.view();
        if !self.style.values_only {
            self.data(&kv.key);
        }
        self.data(&kv.value);
    }

    fn data(&mut self, data: &[u8]) {
        if self.style.hex {
            let hex: String = data.iter().map(|byte| format!("\\x{byte:02x}")).collect();
            self.line(hex);
        } else {
            self.line(data);
        }
    }

    /// Adds a line with the name of a field and its value.
    pub(crate) fn field(&mut self, name: &str, value: impl Display) {
        self.line(format!("\"{name}\" : {value}"));
    }

    /// Adds a field with a quoted value.
    pub(crate) fn quoted(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.field(name, quote(value));
    }

    /// Adds a field with the id of a member or a cluster.
    pub(crate) fn id(&mut self, name: &str, id: u64) {
        match self.style.hex {
            true => self.field(name, format_args!("{id:x}")),
            false => self.field(name, id),
        }
    }

    /// Adds a field with the id of a lease.
    pub(crate) fn lease(&mut self, name: &str, id: i64) {
        match self.style.hex {
            true => self.field(name, format_args!("{id:016x}")),
            false => self.field(name, id),
        }
    }

    /// Adds the fields of a response header.
    pub(crate) fn header(&mut self, header: Option<ResponseHeader>) {
        let header = header.unwrap_or_default();
        self.id("ClusterID", header.cluster_id);
        self.id("MemberID", header.member_id);
        if header.revision > 0 {
            self.field("Revision", header.revision);
        }
        self.field("RaftTerm", header.raft_term);
    }

    /// Adds the fields of a key-value pair, with a prefix before their names.
    pub(crate) fn pair_fields(&mut self, prefix: &str, kv: &KeyValue) {
        let kv = kv.view();
        self.quoted(&format!("{prefix}Key"), &kv.key);
        self.field(&format!("{prefix}CreateRevision"), kv.create_revision);
        self.field(&format!("{prefix}ModRevision"), kv.mod_revision);
        self.field(&format!("{prefix}Version"), kv.version);
        self.quoted(&format!("{prefix}Value"), &kv.value);
        self.lease(&format!("{prefix}Lease"), kv.lease);
    }
}

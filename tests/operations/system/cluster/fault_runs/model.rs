//! [`Model`]: what the cluster should be like after the events so far.

/// The address of a machine, as in the manual.
pub(super) type Host = &'static str;

/// The machine with the SQLite files of the order chain. It is never removed.
pub(super) const ORDERS_HOST: Host = "10.0.0.3";

pub(super) struct Model {
    pub(super) hosts: Vec<Host>,
    pub(super) unused_hosts: Vec<Host>,
    pub(super) data: Data,
    /// The files that `catena backup` has saved, each with the data of that time.
    pub(super) backups: Vec<(String, Data)>,
    pub(super) restores: u32,
    /// The orders that were placed before the first backup.
    pub(super) orders: Vec<String>,
    /// The clients whose keys are locked out. No restore changes them.
    pub(super) locked_out: Vec<String>,
    /// The action and the target of each audit record that the last event must have left.
    pub(super) audit_records: Vec<(&'static str, String)>,
    /// Whether a member was killed, wiped or removed.
    pub(super) may_lack_audit_records: bool,
}

/// The part of the model that a restore puts back.
#[derive(Clone, Default)]
pub(super) struct Data {
    /// The names of tokens, each of which is in the file `NAME.token`.
    pub(super) working_tokens: Vec<String>,
    pub(super) revoked_tokens: Vec<String>,
    /// The content of each version of one document.
    pub(super) versions: Vec<String>,
}

impl Model {
    pub(super) fn new() -> Self {
        Self {
            hosts: vec!["10.0.0.1", "10.0.0.2", "10.0.0.3"],
            unused_hosts: vec![
                "10.0.0.13",
                "10.0.0.12",
                "10.0.0.11",
                "10.0.0.5",
                "10.0.0.4",
            ],
            data: Data::default(),
            backups: Vec::new(),
            restores: 0,
            orders: Vec::new(),
            locked_out: Vec::new(),
            audit_records: Vec::new(),
            may_lack_audit_records: false,
        }
    }

    /// Whether the others have a quorum without any one machine.
    pub(super) fn can_lose_a_machine(&self) -> bool {
        self.hosts.len() >= 3
    }
}

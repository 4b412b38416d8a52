//! How the results of `etcdctl endpoint` are printed.

use catena_client::pb::{HashKvResponse, StatusResponse};
use catena_terminal::{Table, humanized};

use crate::output::{Json, Object, Response, Text, Unsupported};

/// The health of an endpoint.
pub(super) struct Health {
    /// The endpoint as the user wrote it.
    pub(super) endpoint: String,
    /// How long the request took.
    pub(super) took: String,
    /// Why the endpoint is not healthy. Empty if it is.
    pub(super) error: String,
}

/// The result of `endpoint health`.
pub(super) struct HealthList(pub(super) Vec<Health>);

impl Response for HealthList {
    fn simple(&self, text: &mut Text) {
        // The others are reported on stderr.
        for health in self.0.iter().filter(|health| health.error.is_empty()) {
            let (endpoint, took) = (&health.endpoint, &health.took);
            text.line(format!(
                "{endpoint} is healthy: successfully committed proposal: took = {took}"
            ));
        }
    }

    fn json(&self, _hex: bool) -> String {
        let list = self.0.iter().map(|health| {
            Object::default()
                .field("endpoint", &health.endpoint)
                .field("health", health.error.is_empty())
                .field("took", &health.took)
                .optional("error", &health.error)
        });
        list.collect::<Vec<_>>().json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        for health in &self.0 {
            text.quoted("Endpoint", &health.endpoint);
            text.field("Health", health.error.is_empty());
            text.field("Took", &health.took);
            text.field("Error", &health.error);
            text.line("");
        }
        Ok(())
    }

    fn table(&self) -> Result<Table, Unsupported> {
        let rows = self.0.iter().map(|health| {
            vec![
                health.endpoint.clone(),
                health.error.is_empty().to_string(),
                health.took.clone(),
                health.error.clone(),
            ]
        });
        Ok(Table::new(
            &["endpoint", "health", "took", "error"],
            rows.collect(),
        ))
    }
}

/// The result of `endpoint status`: the endpoints that answered.
pub(super) struct StatusList(pub(super) Vec<(String, StatusResponse)>);

impl StatusList {
    fn as_table(&self) -> Table {
        let titles = [
            "endpoint",
            "ID",
            "version",
            "storage version",
            "db size",
            "in use",
            "percentage not in use",
            "quota",
            "is leader",
            "is learner",
            "raft term",
            "raft index",
            "raft applied index",
            "errors",
            "downgrade target version",
            "downgrade enabled",
        ];

        let rows = self.0.iter();
        Table::new(
            &titles,
            rows.map(|(endpoint, status)| row(endpoint, status))
                .collect(),
        )
    }
}

fn row(endpoint: &str, status: &StatusResponse) -> Vec<String> {
    let member = status.header.unwrap_or_default().member_id;
    // As in etcdctl, -1, which means no quota, is printed as the largest size.
    let size = |bytes: i64| humanized(bytes.cast_unsigned());
    let used = status.db_size_in_use.saturating_mul(100);
    let unused = 100 - used.checked_div(status.db_size).unwrap_or(100);

    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    vec![
        endpoint.to_owned(),
        format!("{member:x}"),
        status.version.clone(),
        status.storage_version.clone(),
        size(status.db_size),
        size(status.db_size_in_use),
        format!("{unused}%"),
        size(status.db_size_quota),
        (status.leader == member).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
        downgrade.target_version,
        downgrade.enabled.to_string(),
    ]
}

fn status_json(status: &StatusResponse) -> Object {
    let downgrade = status.downgrade_info.as_ref().map(|info| {
        Object::default()
            .optional("enabled", info.enabled)
            .optional("targetVersion", &info.target_version)
    });

    Object::default()
        .optional("header", status.header)
        .optional("version", &status.version)
        .optional("dbSize", status.db_size)
        .optional("leader", status.leader)
        .optional("raftIndex", status.raft_index)
        .optional("raftTerm", status.raft_term)
        .optional("raftAppliedIndex", status.raft_applied_index)
        .optional("errors", &status.errors)
        .optional("dbSizeInUse", status.db_size_in_use)
        .optional("isLearner", status.is_learner)
        .optional("storageVersion", &status.storage_version)
        .optional("dbSizeQuota", status.db_size_quota)
        .optional("downgradeInfo", downgrade)
}

impl Response for StatusList {
    fn simple(&self, text: &mut Text) {
        self.as_table().lines().for_each(|line| text.line(line));
    }

    fn json(&self, _hex: bool) -> String {
        let list = self.0.iter().map(|(endpoint, status)| {
            Object::default()
                .field("Endpoint", endpoint)
                .field("Status", status_json(status))
        });
        list.collect::<Vec<_>>().json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        for (endpoint, status) in &self.0 {
            let downgrade = status.downgrade_info.clone().unwrap_or_default();
            text.header(status.header);
            text.quoted("Version", &status.version);
            text.quoted("StorageVersion", &status.storage_version);

            text.field("DBSize", status.db_size);
            text.field("DBSizeInUse", status.db_size_in_use);
            text.field("DBSizeQuota", status.db_size_quota);
            text.field("Leader", status.leader);
            text.field("IsLearner", status.is_learner);
            text.field("RaftIndex", status.raft_index);
            text.field("RaftTerm", status.raft_term);
            text.field("RaftAppliedIndex", status.raft_applied_index);
            text.field("Errors", format!("[{}]", status.errors.join(" ")));

            text.quoted("Endpoint", endpoint);
            text.quoted("DowngradeTargetVersion", &downgrade.target_version);
            text.field("DowngradeEnabled", downgrade.enabled);
            text.line("");
        }
        Ok(())
    }

    fn table(&self) -> Result<Table, Unsupported> {
        Ok(self.as_table())
    }
}

/// The result of `endpoint hashkv`: the endpoints that answered.
pub(super) struct HashList(pub(super) Vec<(String, HashKvResponse)>);

impl Response for HashList {
    fn simple(&self, text: &mut Text) {
        for (endpoint, hash) in &self.0 {
            text.line(format!("{endpoint}, {}, {}", hash.hash, hash.hash_revision));
        }
    }

    fn json(&self, _hex: bool) -> String {
        let list = self.0.iter().map(|(endpoint, hash)| {
            let response = Object::default()
                .optional("header", hash.header)
                .optional("hash", hash.hash)
                .optional("compact_revision", hash.compact_revision)
                .optional("hash_revision", hash.hash_revision);
            Object::default()
                .field("Endpoint", endpoint)
                .field("HashKV", response)
        });
        list.collect::<Vec<_>>().json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        for (endpoint, hash) in &self.0 {
            text.header(hash.header);
            text.quoted("Endpoint", endpoint);
            text.field("Hash", hash.hash);
            text.field("HashRevision", hash.hash_revision);
            text.line("");
        }
        Ok(())
    }

    fn table(&self) -> Result<Table, Unsupported> {
        let rows = self.0.iter().map(|(endpoint, hash)| {
            let (hash, revision) = (hash.hash.to_string(), hash.hash_revision.to_string());
            vec![endpoint.clone(), hash, revision]
        });
        Ok(Table::new(
            &["endpoint", "hash", "hash revision"],
            rows.collect(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_without_a_quota_has_the_largest_one() {
        let status = StatusResponse {
            db_size_quota: -1,
            ..StatusResponse::default()
        };
        assert_eq!(row("a:1", &status)[7], "18 EB");
    }
}

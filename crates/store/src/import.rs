//! Starts a new cluster from the state in a snapshot file.
//!
//! Keys, leases, alarms, users, roles and the cluster version are copied. The old membership and the
//! simple tokens are not. The new cluster has its own members, and each of them imports the same
//! file.
//!
//! The revision can be raised, and all earlier revisions marked as compacted. Then watchers and
//! caches of the old cluster cannot take the new history for a continuation of the old one.

use bytes::Bytes;

use crate::{
    Fatal, Member, Members, Position, auth,
    backend::{Backend, Bucket, Change, Visit},
    bbolt,
    mvcc::Revision,
    state_machine::meta_bucket,
};

/// Size of one batch. It is large enough to spread the cost of a batch, and small compared with a
/// member's memory.
const BATCH_BYTES: usize = 4 << 20;

/// The buckets that are copied completely.
const IMPORTED_BUCKETS: [Bucket; 6] = [
    Bucket::Key,
    Bucket::Lease,
    Bucket::Alarm,
    Bucket::Cluster,
    Bucket::AuthRoles,
    Bucket::AuthUsers,
];

/// The keys of the bucket `meta` that describe the data. The others describe the log of the old
/// cluster.
const IMPORTED_META_KEYS: [&[u8]; 2] = [
    meta_bucket::SCHEDULED_COMPACTION,
    meta_bucket::FINISHED_COMPACTION,
];

/// Identity and members of the new cluster.
#[derive(Clone, Debug)]
pub struct NewCluster {
    /// The cluster id.
    pub cluster_id: u64,
    /// All members.
    pub members: Vec<Member>,
    /// The imported state counts as the result of all log entries up to this position.
    pub position: Position,
    /// Raft's encoding of the membership at that position.
    pub membership: Bytes,
    /// Number to add to the revision; 0 leaves the history unchanged.
    pub revision_bump: i64,
}

/// Why an import failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The snapshot file cannot be read.
    #[error(transparent)]
    File(#[from] bbolt::Error),
    /// The storage engine failed.
    #[error(transparent)]
    Backend(#[from] Fatal),
    /// The raised revision does not fit into 64 bits.
    #[error("the revision {0} cannot be raised by {1}")]
    Bump(i64, i64),
}

/// Copies `file` into `backend`, which must be empty. After an error the contents of the backend
/// are unusable.
pub fn import(
    file: &bbolt::Reader,
    backend: &dyn Backend,
    new_cluster: &NewCluster,
) -> Result<(), Error> {
    let mut copier = BucketCopier {
        backend,
        changes: Vec::new(),
        bytes: 0,
    };

    let mut current_revision = 0;
    for bucket in IMPORTED_BUCKETS {
        copier.copy_bucket(file, bucket, |key, _| {
            if bucket == Bucket::Key {
                let (revision, _) = Revision::parse(key).ok_or_else(|| Fatal::key(bucket, key))?;
                current_revision = current_revision.max(revision.main);
            }
            Ok(true)
        })?;
    }

    copier.copy_bucket(file, Bucket::Auth, |key, _| Ok(!auth::is_token_key(key)))?;
    copier.copy_bucket(file, Bucket::Meta, |key, value| {
        if !IMPORTED_META_KEYS.contains(&key) {
            return Ok(false);
        }
        // A compaction may have deleted all records of the last revisions.
        let compacted = Revision::parse(value).ok_or_else(|| Fatal::value(Bucket::Meta, key))?;
        current_revision = current_revision.max(compacted.0.main);
        Ok(true)
    })?;

    if new_cluster.revision_bump > 0 {
        for change in bump_revision(current_revision, new_cluster.revision_bump)? {
            copier.push(change)?;
        }
    }

    for change in cluster_records(new_cluster) {
        copier.push(change)?;
    }
    Ok(copier.write()?)
}

/// As in etcd: writes an empty record at the raised revision and marks everything up to it as
/// compacted.
fn bump_revision(current: i64, bump: i64) -> Result<[Change; 2], Error> {
    let raised = current
        .checked_add(bump)
        .ok_or(Error::Bump(current, bump))?;
    let record_key = Revision::first(raised).key(false).to_bytes();
    let (key, compacted) = meta_bucket::scheduled_compaction(raised);
    Ok([
        Change::Put(Bucket::Key, record_key, Bytes::new()),
        Change::Put(Bucket::Meta, key, compacted),
    ])
}

fn cluster_records(new_cluster: &NewCluster) -> Vec<Change> {
    let members = Members {
        cluster_id: Some(new_cluster.cluster_id),
        present: new_cluster
            .members
            .iter()
            .map(|member| (member.id, member.clone()))
            .collect(),
        ..Members::default()
    };

    let records = members
        .records()
        .map(|(bucket, key, value)| Change::Put(bucket, key, value));

    let membership = (Some(new_cluster.position), new_cluster.membership.clone());
    let meta = [
        meta_bucket::cluster_id(new_cluster.cluster_id),
        meta_bucket::membership(&membership),
    ];
    let meta = meta
        .into_iter()
        .chain(meta_bucket::position(new_cluster.position));
    records
        .chain(meta.map(|(key, value)| Change::Put(Bucket::Meta, key, value)))
        .collect()
}

/// Writes changes to the engine in batches.
struct BucketCopier<'a> {
    backend: &'a dyn Backend,
    changes: Vec<Change>,
    bytes: usize,
}

impl BucketCopier<'_> {
    /// Copies the pairs of a bucket for which `keep` returns true.
    fn copy_bucket(
        &mut self,
        file: &bbolt::Reader,
        bucket: Bucket,
        mut keep: impl FnMut(&[u8], &[u8]) -> Result<bool, Fatal>,
    ) -> Result<(), Error> {
        let mut result = Ok(());
        file.scan(bucket.name().as_bytes(), &mut |key, value| {
            let owned = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            result = match keep(key, value) {
                Ok(true) => self.push(Change::Put(bucket, owned.0, owned.1)),
                Ok(false) => Ok(()),
                Err(error) => Err(error),
            };
            match result {
                Ok(()) => Visit::Continue,
                Err(_) => Visit::Stop,
            }
        })?;
        Ok(result?)
    }

    fn push(&mut self, change: Change) -> Result<(), Fatal> {
        self.bytes += change.bytes();
        self.changes.push(change);
        match self.bytes > BATCH_BYTES {
            true => self.write(),
            false => Ok(()),
        }
    }

    fn write(&mut self) -> Result<(), Fatal> {
        self.backend.write(&self.changes)?;
        self.changes.clear();
        self.bytes = 0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catena_api::etcd::etcdserverpb as pb;
    use catena_runtime::{Disk, OpenMode, SystemDisk};

    use super::*;
    use crate::{
        Command, Entry, Options, Request, Store,
        backend::{Engine, View},
        bbolt::{DigestCheck, Reader, Writer},
    };

    fn memory() -> Arc<dyn Backend> {
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        crate::backend::open(Engine::Memory, &disk, std::path::Path::new("unused")).unwrap()
    }

    fn put(key: &str, lease: i64) -> Request {
        Request::Put(pb::PutRequest {
            key: key.to_owned().into(),
            value: "value".into(),
            lease,
            ..Default::default()
        })
    }

    /// A store at revision 5: three puts, one delete and a lease.
    fn sample_store() -> Store {
        let mut store = Store::open(memory(), Options::default()).unwrap();
        let delete = pb::DeleteRangeRequest {
            key: "b".into(),
            ..Default::default()
        };

        let grant = pb::LeaseGrantRequest { id: 7, ttl: 100 };
        let requests = [
            Request::LeaseGrant(grant),
            put("a", 7),
            put("b", 0),
            put("a", 7),
            Request::DeleteRange(delete),
        ];

        let outcomes = store
            .apply(Entry {
                position: Position { term: 9, index: 99 },
                membership: Some("the old one".into()),
                commands: requests.into_iter().map(Command::new).collect(),
            })
            .unwrap();
        assert!(outcomes.iter().all(|outcome| outcome.result.is_ok()));
        store
    }

    fn snapshot_file(view: Arc<dyn View>) -> Reader {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("snapshot");
        let mut file = std::fs::File::create(&path).unwrap();
        Writer::new(view).unwrap().write_to(&mut file).unwrap();
        Reader::open(
            SystemDisk.open(&path, OpenMode::Read).unwrap(),
            DigestCheck::Required,
        )
        .unwrap()
    }

    fn new_cluster(revision_bump: i64) -> NewCluster {
        let member = |id| Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://m{id}:2380")],
            ..Member::default()
        };
        NewCluster {
            cluster_id: 42,
            members: vec![member(1), member(2)],
            position: Position { term: 1, index: 2 },
            membership: "the new one".into(),
            revision_bump,
        }
    }

    fn imported(bump: i64) -> Store {
        let file = snapshot_file(Arc::new(sample_store().reader().snapshot()));
        let backend = memory();
        import(&file, backend.as_ref(), &new_cluster(bump)).unwrap();
        Store::open(backend, Options::default()).unwrap()
    }

    #[test]
    fn keys_and_leases_are_imported_and_members_are_new() {
        let (old, new) = (sample_store(), imported(0));
        let (before, after) = (
            old.reader().hash_kv(0).unwrap(),
            new.reader().hash_kv(0).unwrap(),
        );
        assert_eq!(after, before);
        assert_eq!(new.reader().lease(7).unwrap().keys, ["a"]);
        assert_eq!(new.applied(), Some(new_cluster(0).position));
        let membership = (Some(new_cluster(0).position), Bytes::from("the new one"));
        assert_eq!(new.membership(), Some(membership));
        let members = new.reader().members();
        assert_eq!(members.cluster_id, Some(42));
        assert_eq!(members.present.keys().copied().collect::<Vec<_>>(), [1, 2]);
        assert_eq!(members.present[&2].name, "m2");
    }

    #[test]
    fn raised_revision_compacts_the_old_history() {
        let store = imported(1000);
        let reader = store.reader();
        assert_eq!((reader.revision(), reader.compacted()), (1005, 1005));
        let request = |revision| pb::RangeRequest {
            key: "a".into(),
            revision,
            ..Default::default()
        };
        assert_eq!(reader.range(&request(0)).unwrap().0.kvs.len(), 1);
        assert!(reader.range(&request(5)).is_err());
    }

    #[test]
    fn revision_is_raised_again_after_an_import_without_writes() {
        let file = snapshot_file(Arc::new(imported(1000).reader().snapshot()));
        let backend = memory();
        import(&file, backend.as_ref(), &new_cluster(1000)).unwrap();
        let store = Store::open(backend, Options::default()).unwrap();
        assert_eq!(store.reader().revision(), 2005);
    }

    #[test]
    fn users_and_roles_are_imported_and_tokens_are_not() {
        use crate::{AuthChange, AuthInfo, TokenId};
        let root = || "root".to_owned();
        let id = TokenId {
            expires_at: 9,
            digest: [1; 32],
        };
        let login = AuthInfo {
            user: "root".into(),
            auth_revision: 4,
        };
        let changes = [
            AuthChange::AddUser {
                user: root(),
                password_hash: Some("hash".into()),
            },
            AuthChange::AddRole { role: root() },
            AuthChange::GrantRole {
                user: root(),
                role: root(),
            },
            AuthChange::Enable,
            AuthChange::IssueToken { id, login, now: 1 },
        ];
        let mut old = sample_store();
        let entry = Entry {
            position: Position {
                term: 9,
                index: 100,
            },
            membership: None,
            commands: changes.map(Request::Auth).map(Command::new).into(),
        };
        old.apply(entry).unwrap();
        assert!(old.reader().auth().token(&id).is_some());

        let file = snapshot_file(Arc::new(old.reader().snapshot()));
        let backend = memory();
        import(&file, backend.as_ref(), &new_cluster(0)).unwrap();
        let auth = Store::open(backend, Options::default())
            .unwrap()
            .reader()
            .auth();
        assert_eq!((auth.is_enabled(), auth.revision()), (true, 4));
        assert_eq!(auth.password_hash("root"), Ok(&b"hash"[..]));
        assert_eq!(auth.roles_of("root").unwrap(), auth.role_names());
        assert_eq!(auth.token(&id), None);
    }

    #[test]
    fn revision_overflow_is_refused() {
        let file = snapshot_file(Arc::new(sample_store().reader().snapshot()));
        let result = import(&file, memory().as_ref(), &new_cluster(i64::MAX));
        assert!(matches!(result, Err(Error::Bump(5, i64::MAX))));
    }
}

//! Checks that the parts of a data directory belong together.
//!
//! A member that starts without a part of its log has forgotten votes and entries that it had
//! acknowledged. It could then vote twice in a term, or elect a leader that lacks committed
//! entries. So it must not take part.

use std::{collections::BTreeMap, path::Path};

use catena_runtime::Disk;
use catena_store::{Member, Position};
use catena_wal::RecoverySummary;

use super::{DataDirPaths, identity::Identity};
use crate::{ExpectedMember, Remedy, StartError, history::LogOrder};

/// File name extension of log segments.
const SEGMENT: &str = ".wal";

/// The name of a member that was restored without `--name`.
const DEFAULT_NAME: &str = "default";

/// The peer URL of a member that was restored without `--initial-advertise-peer-urls`.
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

fn refuse(path: &Path, what: &str) -> StartError {
    StartError::DataDir {
        path: path.to_owned(),
        what: format!(
            "{what}: entries and votes that this member has acknowledged may be lost, so it must \
             not start with this directory"
        ),
        remedy: Remedy::Replace,
    }
}

/// Refuses the data directory of etcd, and a directory that has a log or applied state but no
/// identity. When a member is created, the identity is written before the log and the applied
/// state. When a snapshot is restored, the identity is written last.
pub(crate) fn check_identity(disk: &dyn Disk, paths: &DataDirPaths) -> Result<(), StartError> {
    let etcd_database = paths.etcd_database();
    if disk.exists(&etcd_database) {
        return Err(StartError::DataDir {
            path: etcd_database,
            what: "this is the database of an etcd, whose data directory catena cannot use"
                .to_owned(),
            remedy: Remedy::OtherDirectory,
        });
    }

    let holds = |dir: &Path| disk.list(dir).is_ok_and(|names| !names.is_empty());
    match holds(&paths.wal()) || holds(&paths.snap()) {
        true => Err(StartError::DataDir {
            path: paths.identity(),
            what: "the file is missing although the directory has a log or applied state: the \
                   file was lost, or a restore was interrupted"
                .to_owned(),
            remedy: Remedy::Replace,
        }),
        false => Ok(()),
    }
}

/// Refuses a directory that has an engine but no log. The log is created first, so an interrupted
/// first start does not leave such a directory.
pub(crate) fn check_log(disk: &dyn Disk, paths: &DataDirPaths) -> Result<(), StartError> {
    let has_engine = disk
        .list(&paths.snap())
        .is_ok_and(|names| !names.is_empty());
    match has_engine && !has_log(disk, &paths.wal()) {
        true => Err(refuse(&paths.wal(), "the log is missing")),
        false => Ok(()),
    }
}

/// Whether the directory has segments of a log. Those of etcd have the same extension.
pub(super) fn has_log(disk: &dyn Disk, dir: &Path) -> bool {
    let names = disk.list(dir);
    names.is_ok_and(|names| names.iter().any(|name| name.ends_with(SEGMENT)))
}

/// Refuses a log whose first entries or vote are missing, and an engine that lacks entries which
/// the log has purged.
pub(crate) fn check_log_matches_engine(
    paths: &DataDirPaths,
    log: &RecoverySummary,
    applied: Option<Position>,
) -> Result<(), StartError> {
    let begin = log.purge.as_ref().map_or(0, |(upto, _)| upto + 1);
    if log.first.is_some_and(|first| first != begin) {
        return Err(refuse(
            &paths.wal(),
            "the first entries of the log are missing",
        ));
    }

    // A member applies only what a leader has sent, and syncs its vote for that leader first.
    if applied.is_some() && log.vote.is_none() {
        return Err(refuse(&paths.wal(), "the vote is missing in the log"));
    }

    let next = applied.map_or(0, |applied| applied.index + 1);
    if next < begin {
        return Err(refuse(
            &paths.snap(),
            "the applied state is missing, and the log for it was purged",
        ));
    }
    Ok(())
}

/// Refuses a log from an earlier term than the engine, as after the rollback of only the log's disk.
pub(crate) fn check_vote_covers_engine(
    paths: &DataDirPaths,
    order: &LogOrder,
) -> Result<(), StartError> {
    if order
        .applied
        .is_some_and(|applied| applied.term > order.term())
    {
        return Err(refuse(
            &paths.wal(),
            "the log is older than the applied state",
        ));
    }
    Ok(())
}

/// Refuses the directory of another member or cluster.
///
/// The directory belongs to another member if its record of the member has neither the expected
/// name nor any of the expected peer URLs. A member that was renamed or moved still has one of the
/// two. It belongs to another cluster if several members are expected and it knows none of them.
///
/// A directory that was restored with the default name and peer URL belongs to the first member
/// that starts with it. This member publishes its name and client URLs, and keeps the peer URL.
pub(crate) fn check_owner(
    paths: &DataDirPaths,
    identity: &Identity,
    recorded: &BTreeMap<u64, Member>,
    expected: &ExpectedMember,
) -> Result<(), StartError> {
    let Some(own) = recorded.get(&identity.member_id) else {
        return Ok(());
    };

    let refuse = |what: &str| {
        Err(StartError::DataDir {
            path: paths.identity(),
            what: format!(
                "the data directory belongs to member {:x} of cluster {:x} with name {:?} and peer \
                 URLs {}, {what}",
                identity.member_id,
                identity.cluster_id,
                own.name,
                own.peer_urls.join(","),
            ),
            remedy: Remedy::OtherDirectory,
        })
    };

    let shares = |urls: &[String], member: &Member| {
        let is_listed = |own: &String| urls.iter().any(|url| address(url) == address(own));
        member.peer_urls.iter().any(is_listed)
    };

    let is_unclaimed = own.name == DEFAULT_NAME && own.client_urls.is_empty();
    if recorded.len() == 1
        && own.peer_urls == [DEFAULT_PEER_URL]
        && (is_unclaimed || (own.name == expected.name && own.name != DEFAULT_NAME))
    {
        if !shares(&expected.peer_urls, own) {
            tracing::warn!(
                "this member is the only one of its cluster, and has the default peer URL \
                 {DEFAULT_PEER_URL}: before you add members, run `etcdctl member update {:x} \
                 --peer-urls={}`",
                own.id,
                expected.peer_urls.join(",")
            );
        }
        return Ok(());
    }

    if !own.name.is_empty() && own.name != expected.name && !shares(&expected.peer_urls, own) {
        return refuse(&format!(
            "not to {:?} with {}",
            expected.name,
            expected.peer_urls.join(",")
        ));
    }

    let several = expected.cluster_urls.len() > expected.peer_urls.len();
    if several
        && !recorded
            .values()
            .any(|member| shares(&expected.cluster_urls, member))
    {
        return refuse("and no peer URL in --initial-cluster belongs to that cluster");
    }
    Ok(())
}

/// A URL without its scheme, which changes when a cluster moves to TLS.
fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use catena_runtime::SystemDisk;

    use super::*;

    fn fits(purge: Option<u64>, first: Option<u64>, applied: Option<u64>) -> bool {
        let log = RecoverySummary {
            vote: Some(Bytes::new()),
            purge: purge.map(|upto| (upto, Bytes::new())),
            first,
            ..RecoverySummary::default()
        };
        let applied = applied.map(|index| Position { term: 1, index });
        check_log_matches_engine(&DataDirPaths::new(Path::new("/d")), &log, applied).is_ok()
    }

    #[test]
    fn log_and_engine_must_not_have_a_gap() {
        assert!(fits(None, None, None));
        assert!(fits(None, Some(0), None));
        assert!(fits(None, Some(0), Some(7)));
        assert!(fits(Some(5), Some(6), Some(5)));
        assert!(fits(Some(5), None, Some(5)));
        assert!(!fits(Some(5), Some(6), Some(4)));
        assert!(!fits(Some(5), Some(6), None));
        assert!(!fits(Some(5), Some(8), Some(9)));
        assert!(!fits(None, Some(3), Some(9)));
        let applied = Some(Position { term: 1, index: 0 });
        let blank = RecoverySummary::default();
        let paths = DataDirPaths::new(Path::new("/d"));
        assert!(check_log_matches_engine(&paths, &blank, None).is_ok());
        assert!(check_log_matches_engine(&paths, &blank, applied).is_err());
    }

    /// Whether the directory of member 1, "a" at http://a:1 in a cluster with http://b:1, is
    /// accepted for a member with these settings.
    fn is_accepted(name: &str, url: &str, cluster: &[&str]) -> bool {
        let member = |id: u64, name: &str| Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("http://{name}:1")],
            ..Member::default()
        };
        let recorded = BTreeMap::from([(1, member(1, "a")), (2, member(2, "b"))]);

        let identity = Identity {
            cluster_id: 9,
            member_id: 1,
            incarnation: 7,
        };

        let urls = |urls: &[&str]| urls.iter().map(|url| (*url).to_owned()).collect();
        let expected = ExpectedMember {
            name: name.to_owned(),
            peer_urls: urls(&[url]),
            cluster_urls: urls(cluster),
        };

        check_owner(
            &DataDirPaths::new(Path::new("/d")),
            &identity,
            &recorded,
            &expected,
        )
        .is_ok()
    }

    #[test]
    fn directory_of_another_member_is_refused_and_a_moved_one_is_not() {
        let cluster = ["http://a:1", "http://b:1"];
        assert!(is_accepted("a", "http://a:1", &cluster));
        assert!(is_accepted("renamed", "http://a:1", &cluster));

        let with_tls = ["https://a:1", "https://b:1"];
        assert!(is_accepted("a", "https://a:1", &with_tls));
        assert!(is_accepted(
            "a",
            "http://moved:1",
            &["http://moved:1", "http://b:1"]
        ));
        assert!(is_accepted("a", "http://moved:1", &["http://moved:1"]));
        assert!(!is_accepted("b", "http://b:1", &cluster));
        assert!(!is_accepted("c", "http://c:1", &["http://c:1"]));
        assert!(!is_accepted(
            "a",
            "http://x:1",
            &["http://x:1", "http://y:1"]
        ));
    }

    #[test]
    fn directory_restored_with_the_defaults_belongs_to_its_first_member() {
        let expected = ExpectedMember {
            name: "a".to_owned(),
            peer_urls: vec!["http://a:1".to_owned()],
            cluster_urls: vec!["http://a:1".to_owned(), "http://b:1".to_owned()],
        };

        let identity = Identity {
            cluster_id: 9,
            member_id: 1,
            incarnation: 7,
        };

        for (name, peer_url, client_urls, is_accepted) in [
            (DEFAULT_NAME, DEFAULT_PEER_URL, 0, true),
            ("a", DEFAULT_PEER_URL, 1, true),
            (DEFAULT_NAME, DEFAULT_PEER_URL, 1, false),
            ("b", DEFAULT_PEER_URL, 1, false),
            ("b", DEFAULT_PEER_URL, 0, false),
            (DEFAULT_NAME, "http://b:1", 0, false),
        ] {
            let own = Member {
                id: 1,
                name: name.to_owned(),
                peer_urls: vec![peer_url.to_owned()],
                client_urls: vec!["http://c:2".to_owned(); client_urls],
                is_learner: false,
            };
            let (paths, recorded) = (DataDirPaths::new(Path::new("/d")), [(1, own)].into());
            let checked = check_owner(&paths, &identity, &recorded, &expected);
            assert_eq!(checked.is_ok(), is_accepted, "{recorded:?}");
        }
    }

    #[test]
    fn log_without_an_identity_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let paths = DataDirPaths::new(dir.path());
        std::fs::create_dir_all(paths.wal()).unwrap();
        assert!(check_identity(&SystemDisk, &paths).is_ok());
        std::fs::write(paths.wal().join("1.wal"), "x").unwrap();
        let refused = check_identity(&SystemDisk, &paths).unwrap_err();
        assert_eq!(refused.remedy(), Remedy::Replace);
    }

    #[test]
    fn directory_of_an_etcd_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let paths = DataDirPaths::new(dir.path());
        std::fs::create_dir_all(paths.snap()).unwrap();
        std::fs::write(paths.etcd_database(), "bbolt").unwrap();
        let refused = check_identity(&SystemDisk, &paths).unwrap_err();
        assert_eq!(refused.remedy(), Remedy::OtherDirectory);
        assert!(refused.to_string().contains("snap/db"), "{refused}");
    }

    #[test]
    fn engine_without_a_log_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let paths = DataDirPaths::new(dir.path());
        assert!(check_log(&SystemDisk, &paths).is_ok());
        std::fs::create_dir_all(paths.snap()).unwrap();
        std::fs::create_dir_all(paths.wal()).unwrap();
        assert!(check_log(&SystemDisk, &paths).is_ok());
        std::fs::write(paths.snap().join("db.redb"), "x").unwrap();
        let refused = check_log(&SystemDisk, &paths).unwrap_err();
        assert!(refused.to_string().contains("the log is missing"));
        std::fs::write(paths.wal().join("1.wal"), "x").unwrap();
        assert!(check_log(&SystemDisk, &paths).is_ok());
    }
}

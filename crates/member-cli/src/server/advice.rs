//! What to do when a member does not start or stops with an error.
//!
//! The error names the cause. This module adds the commands that solve the problem. They contain
//! the member's name, id, URLs and directory, so that they can be copied from the log. For a member
//! that must be replaced, it asks the other members for their addresses. Commands are in
//! backquotes.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use catena_raft::{
    identity,
    transport::{self, ClusterInfo},
};
use catena_runtime::Runtime;
use catena_server::{Remedy, ServerConfig};
use catena_store::{Member, backend::Engine};
use catena_terminal::PROGRAM;
use rustix::process::{getegid, geteuid};

use crate::{
    config::TlsFlags,
    container::{self, real_path},
    rebuild, version,
};

/// Timeout for each of the other members to return the member list. It is short, because this
/// member has already failed and its operator is waiting.
const DISCOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The beginning of the advice for a member that can join its cluster again. `catena up` replaces
/// this advice, because it starts the members itself.
pub const REJOIN_ADVICE: &str = "the other members still have the data: run ";

/// Follows the advice to start a member with another flag.
const CONFIG_FILE_ADVICE: &str =
    "; a member with a configuration file ignores flags, so change the setting in the file";

/// The database in the data directory of an etcd.
const ETCD_DATABASE: &str = "member/snap/db";

/// The advice for a remedy; `None` if the error message already contains it.
pub async fn advice_for(
    remedy: Remedy,
    config: &ServerConfig,
    tls: &TlsFlags,
    wal_dir: Option<&Path>,
) -> Option<String> {
    let wal_dir = wal_dir.filter(|dir| *dir != config.data_dir.join("member/wal"));
    let mut dir = shell_quoted(&config.data_dir);
    if let Some(wal_dir) = wal_dir {
        dir = format!("{dir} {}", shell_quoted(wal_dir));
    }

    Some(match remedy {
        Remedy::SEE_MESSAGE => return None,
        Remedy::Replace => replace(config, tls, wal_dir).await,
        Remedy::FreeSpace => format!(
            "free space on the file system of the data directory (see `df -h {dir}`), then start \
             the member again: it continues where it stopped"
        ),
        Remedy::CheckDisk => format!(
            "look for disk errors of {dir} in the output of `dmesg`; when the cause is fixed, \
             start the member again: it continues where it stopped"
        ),
        Remedy::ChangeOwner => format!(
            "the user of this process must own the data directory: create it if it does not \
             exist, run `chown -R {}:{} {dir}` as root, then start the member again",
            geteuid().as_raw(),
            getegid().as_raw()
        ),
        Remedy::MakeWritable if container::is_inside() => {
            let mut dirs = vec![shell_quoted(real_path(&config.data_dir))];
            dirs.extend(wal_dir.map(real_path).map(shell_quoted));
            format!("mount a writable volume at or above {}", dirs.join(" and "))
        }
        Remedy::MakeWritable => format!(
            "this process may only read {dir}: if a systemd unit starts it, add the directory to \
             ReadWritePaths= in the unit; if the whole file system is read-only, look for disk \
             errors in the output of `dmesg`"
        ),
        Remedy::StopOther => stop_other(config, wal_dir),
        Remedy::OtherDirectory if config.data_dir.join(ETCD_DATABASE).exists() => {
            import_from_etcd(config, wal_dir)
        }
        Remedy::OtherDirectory => format!(
            "give this member its own directory with --data-dir; this directory belongs to \
             another member, which must start from it under its own name and URLs. If that member \
             was removed or replaced, as when this machine got a new address, run `{}`, then \
             start this member again",
            rename_command(&config.data_dir.join("member"))
        ),
        Remedy::OtherVersion => format!(
            "this is {PROGRAM} {}: start the member with the version that wrote the directory, or \
             a newer one; `{PROGRAM} version` prints the version of a program",
            version::catena_version()
        ),
    })
}

/// How to continue without the data: from the other members, or from a snapshot.
async fn replace(config: &ServerConfig, tls: &TlsFlags, wal_dir: Option<&Path>) -> String {
    let others = peers_of_others(config);
    if others.is_empty() {
        return format!(
            "if the cluster has other members, list them in --initial-cluster and start again to \
             see the commands for that; otherwise {}",
            restore(config, wal_dir)
        );
    }

    match transport::discover(
        &others,
        &config.advertise_peer,
        &tls.peer_client(),
        DISCOVER_TIMEOUT,
    )
    .await
    {
        Ok(cluster) => rejoin(config, wal_dir, &cluster),
        Err(_) => format!(
            "no member answers at {}: check the network of this machine; if a majority of the \
             members can run, start them, then start this one again to see how to replace it; if \
             the majority is lost, create a new cluster from a snapshot, on each member: {}",
            others.join(","),
            restore(config, wal_dir)
        ),
    }
}

fn peers_of_others(config: &ServerConfig) -> Vec<String> {
    let urls = config.initial_cluster.iter().map(|(_, url)| url.clone());
    urls.filter(|url| !config.advertise_peer.contains(url))
        .collect()
}

/// The command that removes the member from the cluster and adds it again.
fn rejoin(config: &ServerConfig, wal_dir: Option<&Path>, cluster: &ClusterInfo) -> String {
    let own = own_record(config, cluster);
    let is_other = |member: &&Member| Some(*member) != own && !member.is_learner;
    let others = cluster.members.iter().filter(is_other);
    let endpoints: Vec<&str> = others
        .flat_map(|member| &member.client_urls)
        .map(String::as_str)
        .collect();
    if endpoints.is_empty() && cluster.members.iter().any(|member| member.is_learner) {
        return "only learners have the data: start one of them with --force-new-cluster, and add \
            this member to it without its data (docs/store/recovery.md)"
            .to_owned();
    }

    let certificates = match endpoints.iter().any(|url| url.starts_with("https:")) {
        true => {
            "; in a cluster from catena cluster init, use catena cluster replace instead; for \
             TLS, add --cacert, --cert and --key"
        }
        false => "",
    };

    let peer_urls = own.map_or(&config.advertise_peer, |own| &own.peer_urls);
    format!(
        "{REJOIN_ADVICE}`{}{} --peer-urls {} --endpoints {}`, then start this member as \
         before{certificates}; with authentication, {}",
        rebuild::command_line(&config.data_dir),
        wal_dir_flag(wal_dir),
        peer_urls.join(","),
        endpoints.join(","),
        rebuild::CREDENTIALS_ADVICE
    )
}

fn wal_dir_flag(wal_dir: Option<&Path>) -> String {
    let absolute = |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let flag = |dir| format!(" --wal-dir {}", shell_quoted(absolute(dir)));
    wal_dir.map(flag).unwrap_or_default()
}

/// This member in the cluster's list: found by the id in its data directory if that is readable,
/// else by its URLs.
fn own_record<'a>(config: &ServerConfig, cluster: &'a ClusterInfo) -> Option<&'a Member> {
    let identity = identity::read(Runtime::system().disk.as_ref(), &config.data_dir);
    let id = identity
        .ok()
        .flatten()
        .filter(|own| own.cluster_id == cluster.cluster_id)
        .map(|own| own.member_id);
    let by_id = cluster.members.iter().find(|member| Some(member.id) == id);
    by_id.or_else(|| {
        let mut members = cluster.members.iter();
        members.find(|member| {
            let mut urls = member.peer_urls.iter();
            urls.any(|url| config.advertise_peer.contains(url))
        })
    })
}

/// The commands that create a new cluster from a snapshot. SNAPSHOT is a placeholder, because the
/// file is not known here.
fn restore(config: &ServerConfig, wal_dir: Option<&Path>) -> String {
    let mut aside = String::new();
    if let Some(dir) = wal_dir.filter(|dir| dir.exists()) {
        // The directory itself may be a mount point.
        let old = shell_quoted(unused_path(&dir.join("log")));
        let dir = shell_quoted(dir.join(""));
        aside =
            format!("`mkdir {old}`, `find {dir} -maxdepth 1 -type f -exec mv -t {old} {{}} +`, ");
    }

    // In a container, the data directory is often a mount point, which cannot be renamed.
    let member = real_path(&config.data_dir).join("member");
    let has_log_in_member = wal_dir.is_some_and(|dir| real_path(dir).starts_with(&member));
    if container::is_inside() && member.exists() && !has_log_in_member {
        return format!(
            "in a shell of this image with the same volumes, run {aside}`{}`, where SNAPSHOT is \
             the latest file that etcdctl snapshot save has written, then start this container again",
            restore_in_place(config, "SNAPSHOT", wal_dir, "", &unused_path(&member))
        );
    }

    if config.data_dir.exists() {
        aside = format!("{aside}`{}`, ", rename_command(&config.data_dir));
    }
    format!(
        "run {aside}`{}`, where SNAPSHOT is the latest file that etcdctl snapshot save has \
         written, then start this member as before",
        restore_command(config, "SNAPSHOT", &config.data_dir, wal_dir)
    )
}

/// How to continue with the data of an etcd. Its files are kept.
fn import_from_etcd(config: &ServerConfig, wal_dir: Option<&Path>) -> String {
    let same_file = match peers_of_others(config).is_empty() {
        true => "",
        false => ", with the same file on all members",
    };

    // A folder beside the data directory can be outside the volume.
    if container::is_inside() {
        return import_in_container(config, wal_dir, same_file);
    }

    let database = shell_quoted(config.data_dir.join(ETCD_DATABASE));
    let data_dir = with_suffix(&config.data_dir, ".catena");
    let wal_dir = wal_dir.map(|dir| with_suffix(dir, ".catena"));
    let wal_flag = |dir| format!(" and `--wal-dir={}`", shell_quoted(dir));
    let wal_flag = wal_dir.as_ref().map(wal_flag).unwrap_or_default();
    format!(
        "to import its data, stop that etcd with SIGTERM and run `{} \
         --skip-hash-check`{same_file}, then start this member with \
         `--data-dir={}`{wal_flag}{CONFIG_FILE_ADVICE}",
        restore_command(config, &database, &data_dir, wal_dir.as_deref()),
        shell_quoted(&data_dir)
    )
}

/// The paths are absolute, because the shell may have another working directory.
fn import_in_container(config: &ServerConfig, wal_dir: Option<&Path>, same_file: &str) -> String {
    let data_dir = real_path(&config.data_dir);
    let wal_dir =
        wal_dir.map(|dir| new_wal_dir(&data_dir, &real_path(dir), container::is_in_volume(dir)));
    let wal_setting = match &wal_dir {
        Some(dir) => format!(
            " with `--wal-dir={}`; if ETCD_WAL_DIR or a configuration file has the old path, \
             change it there instead",
            shell_quoted(dir)
        ),
        None => String::new(),
    };

    let command = restore_in_place(
        config,
        &shell_quoted(data_dir.join(ETCD_DATABASE)),
        wal_dir.as_deref(),
        " --skip-hash-check",
        &data_dir.join("member.etcd"),
    );
    format!(
        "to import its data, stop that etcd, and run this in a shell of this image with the same \
         volumes{same_file}: `{command}`, then start this container again{wal_setting}"
    )
}

/// The directory for the log of a store that is imported in a container. Both paths are real paths.
fn new_wal_dir(data_dir: &Path, wal_dir: &Path, is_in_volume: bool) -> PathBuf {
    // The import runs in another container, and moves `member` aside.
    if is_in_volume && !wal_dir.starts_with(data_dir.join("member")) {
        wal_dir.join("catena")
    } else if container::is_mount_point(&data_dir.join("member")) {
        data_dir.join("member/.wal.catena")
    } else {
        data_dir.join("wal.catena")
    }
}

/// The command that replaces the folder `member` with a snapshot, and keeps the old folder as `aside`
/// if it can be renamed.
fn restore_in_place(
    config: &ServerConfig,
    snapshot: &str,
    wal_dir: Option<&Path>,
    flags: &str,
    aside: &Path,
) -> String {
    let data_dir = real_path(&config.data_dir);
    let member = data_dir.join("member");
    if container::is_mount_point(&member) {
        // The folder cannot be renamed, and only its contents are in the volume. `*` skips the hidden folders.
        return format!(
            "{}{flags} && cd {} && mv * $(mktemp -d .old.XXXX) && mv .import/member/* . && rm -r .import",
            restore_command(config, snapshot, &member.join(".import"), wal_dir),
            shell_quoted(&member)
        );
    }

    format!(
        "{}{flags} && cd {} && mv member {} && mv import/member . && rm -r import",
        restore_command(config, snapshot, &data_dir.join("import"), wal_dir),
        shell_quoted(&data_dir),
        shell_quoted(aside.strip_prefix(&data_dir).unwrap_or(aside))
    )
}

/// The command that creates `data_dir` from a snapshot.
fn restore_command(
    config: &ServerConfig,
    snapshot: &str,
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> String {
    let pairs = config.initial_cluster.iter();
    let pair = |(name, url): &(String, String)| match &name[..] {
        // SRV records have no names.
        "" if config.advertise_peer.contains(url) => format!("{}={url}", config.name),
        "" => format!("NAME={url}"),
        name => format!("{name}={url}"),
    };
    let cluster: Vec<String> = pairs.map(pair).collect();

    let engine = match config.engine {
        Engine::Sled => " --storage-engine sled",
        Engine::Redb | Engine::Memory => "",
    };
    format!(
        "{PROGRAM} restore {snapshot} --name {} --data-dir {} --initial-cluster {} \
         --initial-cluster-token {} --initial-advertise-peer-urls {}{engine}{}",
        shell_quoted(&config.name),
        shell_quoted(data_dir),
        shell_quoted(cluster.join(",")),
        shell_quoted(&config.token),
        config.advertise_peer.join(","),
        wal_dir_flag(wal_dir),
    )
}

/// The command that renames a path instead of deleting it, in case the data is still needed.
fn rename_command(path: &Path) -> String {
    format!(
        "mv {} {}",
        shell_quoted(path),
        shell_quoted(unused_path(path))
    )
}

/// The first of `PATH.damaged`, `PATH.damaged2` … that does not exist.
fn unused_path(path: &Path) -> PathBuf {
    let aside = |n: u32| match n {
        1 => with_suffix(path, ".damaged"),
        n => with_suffix(path, &format!(".damaged{n}")),
    };
    let free = (1..).map(aside).find(|aside| !aside.exists());
    free.unwrap_or_else(|| aside(1))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    // `.` and `..` are not the names of their folders.
    let path = match path.file_name() {
        Some(_) => path.to_owned(),
        None => real_path(path),
    };

    // `components` drops a trailing slash.
    let mut text = path.components().as_path().as_os_str().to_owned();
    text.push(suffix);
    text.into()
}

fn stop_other(config: &ServerConfig, wal_dir: Option<&Path>) -> String {
    let alternative = "or give this member a directory of its own with --data-dir";
    let wal_dir = wal_dir.map_or_else(|| config.data_dir.join("member/wal"), Path::to_owned);
    let locked = [
        wal_dir.join("lock"),
        config.data_dir.join("member/snap/db.redb"),
    ];
    match locked.iter().find_map(|file| lock_holder(file)) {
        Some(pid) => {
            format!("process {pid} uses it: stop that process with `kill {pid}`, {alternative}")
        }
        None => format!(
            "find the process that uses it with `fuser {}` and stop that, {alternative}",
            shell_quoted(&locked[0])
        ),
    }
}

/// The process that holds the lock of a file, from Linux's `/proc/locks`. Processes in other
/// containers are not listed there.
fn lock_holder(path: &Path) -> Option<u32> {
    let file = fs::metadata(path).ok()?;
    let locks = fs::read_to_string("/proc/locks").ok()?;
    locks
        .lines()
        .find_map(|line| parse_lock_holder(line, &locked_file(file.dev(), file.ino())))
        .filter(|pid| *pid != std::process::id())
}

/// A file as it is written in `/proc/locks`: device and inode.
fn locked_file(device: u64, inode: u64) -> String {
    // The functions `major` and `minor` of other systems have other types and another encoding.
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xf_ff00);
    format!("{major:02x}:{minor:02x}:{inode}")
}

/// The process id in a line of `/proc/locks`, if the line is about this file. An example for
/// process 5120 and the file `fd:00:1327`: `1: FLOCK  ADVISORY  WRITE 5120 fd:00:1327 0 EOF`.
fn parse_lock_holder(line: &str, file: &str) -> Option<u32> {
    let mut words = line.split_whitespace().skip(4);
    let (pid, found) = (words.next()?, words.next()?);
    (found == file).then(|| pid.parse().ok())?
}

/// Quotes a word for the shell if necessary.
pub fn shell_quoted(word: impl AsRef<Path>) -> String {
    let word = word.as_ref().to_string_lossy();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-=:,@+%".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.into_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn config(cluster: &str) -> ServerConfig {
        let mut config = ServerConfig::new("a", "/no where/a.etcd/");
        config.initial_cluster = crate::config::parse_initial_cluster(cluster);
        config.advertise_peer = vec!["http://a:1".to_owned()];
        config
    }

    #[tokio::test]
    async fn single_member_gets_restore_command() {
        let text = advice_for(
            Remedy::Replace,
            &config("a=http://a:1"),
            &TlsFlags::default(),
            None,
        )
        .await
        .unwrap();
        let command = "`catena restore SNAPSHOT --name a --data-dir '/no where/a.etcd/' --initial-cluster a=http://a:1 \
                       --initial-cluster-token etcd-cluster --initial-advertise-peer-urls http://a:1`";
        assert!(text.contains(command), "{text}");
    }

    #[tokio::test]
    async fn data_of_an_etcd_is_imported_into_another_directory() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config("a=http://a:1");
        config.data_dir = dir.path().join("d");

        let remedy = Remedy::OtherDirectory;
        let text = advice_for(remedy, &config, &TlsFlags::default(), None)
            .await
            .unwrap();
        assert!(!text.contains("catena restore"), "{text}");
        fs::create_dir_all(config.data_dir.join("member/snap")).unwrap();
        fs::write(config.data_dir.join(ETCD_DATABASE), "bbolt").unwrap();

        let text = advice_for(remedy, &config, &TlsFlags::default(), None)
            .await
            .unwrap();
        let data_dir = config.data_dir.display();
        let command = format!(
            "`catena restore {data_dir}/member/snap/db --name a --data-dir {data_dir}.catena "
        );
        assert!(text.contains(&command), "{text}");
    }

    #[test]
    fn log_of_an_import_is_in_a_volume() {
        for (wal_dir, is_in_volume, expected) in [
            ("/wal", true, "/wal/catena"),
            ("/wal", false, "/data/wal.catena"),
            ("/data/member/wal", true, "/data/wal.catena"),
        ] {
            let found = new_wal_dir(Path::new("/data"), Path::new(wal_dir), is_in_volume);
            assert_eq!(found, Path::new(expected));
        }
    }

    #[test]
    fn import_in_a_container_names_the_real_data_directory() {
        let mut config = config("a=http://a:1");
        config.data_dir = "/no where/b/../a.etcd/".into();

        let text = import_in_container(&config, None, "");
        assert!(
            text.contains("--data-dir '/no where/a.etcd/import' "),
            "{text}"
        );
        let swap = " --skip-hash-check && cd '/no where/a.etcd' && mv member member.etcd && ";
        assert!(text.contains(swap), "{text}");
    }

    #[tokio::test]
    async fn files_of_another_user_get_the_user_of_the_process() {
        let config = config("a=http://a:1");
        let text = advice_for(Remedy::ChangeOwner, &config, &TlsFlags::default(), None)
            .await
            .unwrap();
        let user = geteuid().as_raw();
        assert!(text.contains(&format!("`chown -R {user}:")), "{text}");
    }

    #[test]
    fn member_of_larger_cluster_gets_commands_to_rejoin() {
        let member = |id: u64, name: &str| Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("http://{name}:1")],
            client_urls: vec![format!("http://{name}:2")],
            is_learner: false,
        };
        let cluster = ClusterInfo {
            cluster_id: 9,
            members: vec![member(0xa, "a"), member(0xb, "b"), member(0xc, "c")],
            initialized: BTreeSet::new(),
        };

        let config = config("a=http://a:1,b=http://b:1");
        let text = rejoin(&config, Some(Path::new("/log")), &cluster);
        let command = "`catena rebuild --data-dir '/no where/a.etcd/' --wal-dir /log --peer-urls http://a:1 \
                       --endpoints http://b:2,http://c:2`";
        assert!(text.contains(command), "{text}");
        assert!(text.contains("needs the role root"), "{text}");
    }

    #[test]
    fn rename_command_overwrites_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("member");
        let moved = |aside: &str| format!("mv {} {aside}", path.display());
        let first = dir.path().join("member.damaged").display().to_string();
        assert_eq!(rename_command(&path), moved(&first));
        fs::create_dir(&first).unwrap();
        assert_eq!(rename_command(&path), moved(&format!("{first}2")));
    }

    #[test]
    fn lock_holder_is_read_from_proc_locks() {
        let line = "1: FLOCK  ADVISORY  WRITE 5120 fd:00:1327 0 EOF";
        assert_eq!(
            parse_lock_holder(line, &locked_file(0xfd00, 1327)),
            Some(5120)
        );
        assert_eq!(parse_lock_holder(line, "fd:00:327"), None);
        assert_eq!(parse_lock_holder("", "fd:00:1327"), None);
    }

    #[test]
    fn words_are_quoted_for_the_shell() {
        assert_eq!(shell_quoted("/d/m-1.etcd"), "/d/m-1.etcd");
        assert_eq!(shell_quoted("a b"), "'a b'");
        assert_eq!(shell_quoted("a'b"), r"'a'\''b'");
        assert_eq!(shell_quoted(""), "''");
    }
}

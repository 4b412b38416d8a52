//! `catena etcdctl` prints the same as etcdctl 3.7.1, and has the same exit codes.
//!
//! Each program runs the same command lines on a new store of its own. So revisions are equal, and
//! only ids, addresses and times differ.

use std::{ffi::OsStr, os::unix::ffi::OsStrExt, thread};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Setup, Tool, ToolOutput, programs::Release};

use crate::fixture::{Case, Etcdctl, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(output_equals_that_of_etcdctl).fresh(&[])];

/// The lease that both stores have, in hexadecimal.
const LEASE: i64 = 0x1234;

/// Command lines and their standard input. `''` is an empty argument, and `%ff` is that byte. There
/// are no tables, whose width depends on the ids.
const LINES: &[(&str, &str)] = &[
    // Keys.
    ("put k v", ""),
    ("put k w --prev-kv", ""),
    ("put k", "from\nstdin"),
    ("put -- -k -v", ""),
    ("put k%ff <&>\u{e9}%ff", ""),
    ("put leased v --lease=1234", ""),
    ("put leased --ignore-value --lease 0 -w json", ""),
    ("put leased v --lease=1234 -w fields --prev-kv", ""),
    ("put", ""),
    ("put k", ""),
    ("put k v --lease=zz", ""),
    ("put k v --lease=99999999999999999", ""),
    ("put k v --ignore-value", ""),
    ("put '' v", ""),
    ("get k", ""),
    ("get k --hex", ""),
    ("get k --prefix", ""),
    ("get k --prefix=false", ""),
    ("get k --prefix -w json", ""),
    ("get '' --prefix -w fields", ""),
    ("get '' --prefix -w fields --hex", ""),
    ("get '' --from-key --keys-only", ""),
    ("get -- -k", ""),
    ("get a l --limit=1 -w json", ""),
    ("get '' --prefix --sort-by=value --order descend", ""),
    ("get '' --prefix --count-only -w fields", ""),
    ("get '' --prefix --print-value-only --hex=false", ""),
    ("get '' --prefix --stream -w json", ""),
    ("get k --rev=2 --consistency=s", ""),
    ("get k --rev=999", ""),
    ("get", ""),
    ("get k --count-only", ""),
    ("get k --print-value-only -w json", ""),
    ("get k --consistency=x", ""),
    ("get k --order=up", ""),
    ("get k --sort-by=size", ""),
    ("get k --min-mod-rev=3 --max-mod-rev=2", ""),
    ("get k l --prefix", ""),
    ("get k --prefix --from-key", ""),
    ("get k -w table", ""),
    ("get k -w xml", ""),
    ("get k --limit=x", ""),
    // Transactions.
    (
        "txn",
        "val(\"k\") = \"from\\nstdin\"\nmod(\"new\") = \"0\"\n\nput new 'a b'\nget k\ndel -- -k\n\n\n",
    ),
    (
        "txn -w json",
        "ver(\"new\") > \"1\"\n\n\nget new\nput other 1\ndel no\n\n",
    ),
    ("txn -i", "\nget new --keys-only\n\n\n"),
    (
        "txn -w fields --hex",
        "c(\"new\") < \"99\"\n\nget new\nput other 2 --prev-kv\n\n\n",
    ),
    ("txn", "foo\n"),
    ("txn", "val(\"k\")=\"v\"\n"),
    ("txn", "\nput k v\n"),
    ("txn k", ""),
    // Deletions and the history.
    ("del other --prev-kv", ""),
    ("del a c --range", ""),
    ("del k --prefix --prev-kv -w json", ""),
    ("del new -w fields --prev-kv", ""),
    ("del", ""),
    ("watch -i", "foo\nwatch\n"),
    ("watch", ""),
    ("watch k --", ""),
    ("compaction 5", ""),
    ("compaction 5", ""),
    ("compaction x", ""),
    ("compaction", ""),
    ("watch k --rev=2", ""),
    // Leases.
    ("lease list", ""),
    ("lease list -w json", ""),
    ("lease timetolive 1234 --keys", ""),
    ("lease timetolive 99 -w json", ""),
    ("lease timetolive 99", ""),
    ("lease keep-alive --once 1234", ""),
    ("lease keep-alive --once 1234 -w json", ""),
    ("lease keep-alive --once 99", ""),
    ("lease revoke 99", ""),
    ("lease revoke 1234", ""),
    ("lease grant x", ""),
    // Members and maintenance.
    ("member list", ""),
    ("member list -w json", ""),
    ("member list -w json --hex", ""),
    ("member list -w fields", ""),
    ("member add", ""),
    ("member add a http://a:1", ""),
    ("member add a", ""),
    ("member remove 99", ""),
    ("member remove zz", ""),
    ("endpoint health", ""),
    ("endpoint hashkv -w json", ""),
    ("endpoint status -w protobuf", ""),
    ("alarm list -w json", ""),
    ("alarm disarm", ""),
    ("alarm disarm x", ""),
    ("defrag", ""),
    ("downgrade validate 3.6", ""),
    ("downgrade validate 3.6 -w json", ""),
    ("downgrade validate 3.6 -w fields", ""),
    ("downgrade validate 3.5", ""),
    ("move-leader 99", ""),
    ("move-leader zz", ""),
    ("snapshot save", ""),
    // Authentication.
    ("auth status", ""),
    ("auth status -w fields", ""),
    ("user add", ""),
    ("role grant-permission r foo k", ""),
    // Others.
    ("lock", ""),
    ("lock l -- sh -c exit%207", ""),
    ("elect e", ""),
    ("version", ""),
    ("foo", ""),
    ("put --foo", ""),
    ("put -z", ""),
    ("mem li", ""),
];

async fn output_equals_that_of_etcdctl(f: &Fixture<'_>) -> Result<()> {
    let other = Cluster::start(Setup::new(f.cluster.setup.target, 1)).await?;
    for cluster in [&*f.cluster, &other] {
        cluster.client(0)?.grant(600, LEASE).await?;
    }

    let runs = [
        Run::new(Etcdctl::Etcd(Release::V37), f.cluster).await?,
        Run::new(Etcdctl::Catena, &other).await?,
    ];

    // The programs do not wait for each other.
    let [expected, found] = thread::scope(|scope| {
        let running = runs.each_ref().map(|run| scope.spawn(|| run.all_lines()));
        running.map(|thread| thread.join().expect("no thread panics"))
    });
    let different: String = expected?
        .iter()
        .zip(&found?)
        .filter(|(expected, found)| expected != found)
        .map(|(expected, found)| format!("etcdctl:\n{expected}\n\ncatena etcdctl:\n{found}\n\n"))
        .collect();
    ensure!(different.is_empty(), "{different}");
    Ok(())
}

/// A program, and what differs between its store and the other.
struct Run {
    tool: Tool,
    masks: [(String, &'static str); 6],
}

impl Run {
    async fn new(program: Etcdctl, cluster: &Cluster) -> Result<Self> {
        let member = &cluster.members[0];
        let status = member.client()?.status().await?;
        let ids = status.header.unwrap_or_default();
        let masks = [
            (member.peer_url(), "PEER"),
            (member.address(), "ADDRESS"),
            (ids.cluster_id.to_string(), "CLUSTER"),
            (format!("{:x}", ids.cluster_id), "CLUSTER"),
            (ids.member_id.to_string(), "MEMBER"),
            (format!("{:x}", ids.member_id), "MEMBER"),
        ];
        let tool = program.tool(&member.address())?;
        Ok(Self { tool, masks })
    }

    fn all_lines(&self) -> Result<Vec<String>> {
        LINES
            .iter()
            .map(|(line, input)| self.line(line, input))
            .collect()
    }

    fn line(&self, line: &str, input: &str) -> Result<String> {
        let words: Vec<Vec<u8>> = line.split(' ').map(word).collect();
        let words: Vec<&OsStr> = words.iter().map(|word| OsStr::from_bytes(word)).collect();
        let output = self.tool.run_with_input(&words, input);
        let output = output.with_context(|| format!("etcdctl {line}"))?;
        Ok(format!("$ etcdctl {line}\n{}", self.masked(&output)))
    }

    /// What must be equal: stdout, the exit code, and the first line on stderr that is not a log
    /// line.
    fn masked(&self, output: &ToolOutput) -> String {
        let mut errors = output.stderr.lines().filter(|line| !line.starts_with('{'));
        let error = errors.next().unwrap_or_default();
        let mut text = format!("{}{error}\nexit code {}", output.stdout, output.code);
        for (value, mask) in &self.masks {
            text = text.replace(value, mask);
        }
        // The time that a command took, or that a lease has left.
        for (start, end) in [("took = ", "\n"), ("took ", "\n"), ("remaining(", ")")] {
            if let Some((before, after)) = text.split_once(start) {
                let after = after.split_once(end).map_or("", |(_, after)| after);
                text = format!("{before}{start}…{end}{after}");
            }
        }
        text
    }
}

/// Decodes an argument.
fn word(text: &str) -> Vec<u8> {
    if text == "''" {
        return Vec::new();
    }
    let mut parts = text.split('%');
    let mut word = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (byte, rest) = part.split_at(2);
        word.extend(u8::from_str_radix(byte, 16));
        word.extend_from_slice(rest.as_bytes());
    }
    word
}

//! `etcdctl` put, get, del, txn and compaction.

use anyhow::{Result, ensure};
use framework::programs::Release;

use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(put_with_every_flag),
    case!(get_prints_in_every_format),
    case!(get_with_every_flag),
    case!(del_with_every_flag),
    case!(txn_from_a_script),
    case!(error_texts_are_printed),
    case!(compaction_removes_old_revisions),
];

async fn put_with_every_flag(f: &Fixture<'_>) -> Result<()> {
    ensure!(f.ok(&["put", "k", "v"])? == "OK\n");
    ensure!(f.ok(&["put", "k", "w", "--prev-kv"])? == "OK\nk\nv\n");
    ensure!(f.ctl.run_with_input(&["put", "k"], "from stdin")?.ok()? == "OK\n");
    ensure!(f.ok(&["get", "k", "--print-value-only"])? == "from stdin\n");
    let lease = f.cluster.client(0)?.grant(600, 0).await?.id;
    f.ok(&["put", "k", "--ignore-value", &format!("--lease={lease:x}")])?;
    f.ok(&["put", "k", "x", "--ignore-lease"])?;
    let json = f.json(&["get", "k"])?;
    ensure!(
        json["kvs"][0]["lease"] == lease && json["kvs"][0]["version"] == 5,
        "{json}"
    );
    Ok(())
}

async fn get_prints_in_every_format(f: &Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let revision = f.revision().await?;
    ensure!(f.ok(&["get", "k"])? == "k\nv\n");
    ensure!(f.ok(&["get", "k", "--hex"])? == "\\x6b\n\\x76\n");

    let json = f.json(&["get", "k"])?;
    ensure!(
        json["header"]["revision"] == revision && json["count"] == 1,
        "{json}"
    );
    ensure!(
        json["kvs"][0]["key"] == "aw==" && json["kvs"][0]["value"] == "dg==",
        "{json}"
    );

    let fields = f.ok(&["get", "k", "-w", "fields"])?;
    for line in [
        "\"Key\" : \"k\"",
        "\"Value\" : \"v\"",
        "\"Version\" : 1",
        "\"Count\" : 1",
    ] {
        ensure!(fields.contains(line), "{line} is not in {fields}");
    }

    ensure!(
        fields.contains(&format!("\"Revision\" : {revision}")),
        "{fields}"
    );
    ensure!(!f.ctl.run(&["get", "k", "-w", "protobuf"])?.ok()?.is_empty());
    Ok(())
}

async fn get_with_every_flag(f: &Fixture<'_>) -> Result<()> {
    for (key, value) in [("a", "3"), ("aa", "2"), ("b", "1"), ("c", "0")] {
        f.ok(&["put", key, value])?;
    }

    let first = f.revision().await? - 3;
    f.ok(&["put", "a", "4"])?;

    let at = first.to_string();
    let keys = |args: &[&str]| {
        f.ok(&[&["get"], args, &["--keys-only"]].concat())
            .map(|keys| keys.split_whitespace().collect::<String>())
    };
    for (args, expected) in [
        (vec!["a", "--prefix"], "aaa"),
        (vec!["a", "c"], "aaab"),
        (vec!["aa", "--from-key"], "aabc"),
        (vec!["", "--from-key"], "aaabc"),
        (vec!["", "--prefix"], "aaabc"),
        (vec!["", "--prefix", "--limit=2"], "aaa"),
        (vec!["", "--prefix", "--order=DESCEND"], "cbaaa"),
        (
            vec!["", "--prefix", "--sort-by=MODIFY", "--order=DESCEND"],
            "acbaa",
        ),
        (
            vec!["", "--prefix", "--sort-by=CREATE", "--order=ASCEND"],
            "aaabc",
        ),
        (
            vec![
                "",
                "--prefix",
                "--sort-by=VERSION",
                "--order=DESCEND",
                "--limit=1",
            ],
            "a",
        ),
        (vec!["", "--prefix", &format!("--rev={at}")], "a"),
        (vec!["a", "--consistency=s"], "a"),
        (vec!["nothing"], ""),
    ] {
        let found = keys(&args)?;
        ensure!(found == expected, "get {args:?}: {found}");
    }

    ensure!(
        f.ok(&[
            "get",
            "",
            "--prefix",
            "--sort-by=VALUE",
            "--order=ASCEND",
            "--print-value-only"
        ])? == "0\n1\n2\n4\n"
    );
    ensure!(f.ok(&["get", "a", "--rev", &at, "--print-value-only"])? == "3\n");

    if f.release != Release::V34 {
        let counted = f.ok(&["get", "", "--prefix", "--count-only", "-w", "fields"])?;
        ensure!(counted.contains("\"Count\" : 4"), "{counted}");
    }

    if f.release == Release::V37 {
        let since = format!("--min-mod-rev={}", first + 3);
        ensure!(
            f.ok(&["get", "", "--prefix", "--keys-only", &since])?
                .split_whitespace()
                .eq(["a", "c"])
        );

        let until = format!("--max-create-rev={first}");
        ensure!(
            f.ok(&["get", "", "--prefix", "--keys-only", &until])?
                .split_whitespace()
                .eq(["a"])
        );
        ensure!(f.ok(&["get", "", "--prefix", "--stream"])? == "a\n4\naa\n2\nb\n1\nc\n0\n");
    }
    Ok(())
}

async fn del_with_every_flag(f: &Fixture<'_>) -> Result<()> {
    for key in ["a", "aa", "b", "c", "d", "e"] {
        f.ok(&["put", key, "v"])?;
    }
    ensure!(f.ok(&["del", "nothing"])? == "0\n");
    ensure!(f.ok(&["del", "b", "--prev-kv"])? == "1\nb\nv\n");
    ensure!(f.ok(&["del", "a", "--prefix"])? == "2\n");

    let range: &[&str] = if f.release == Release::V37 {
        &["del", "c", "d", "--range"]
    } else {
        &["del", "c", "d"]
    };
    ensure!(f.ok(range)? == "1\n");
    ensure!(f.ok(&["del", "d", "--from-key"])? == "2\n");
    ensure!(
        f.ok(&["get", "", "--prefix", "--keys-only"])?
            .trim()
            .is_empty()
    );
    Ok(())
}

async fn txn_from_a_script(f: &Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let script = "value(\"k\") = \"v\"\nversion(\"k\") > \"0\"\nmod(\"new\") = \"0\"\n\nput new 1\nget k\ndel k\n\nget nothing\n\n";
    let printed = f.ctl.run_with_input(&["txn"], script)?.ok()?;
    ensure!(printed == "SUCCESS\n\nOK\n\nk\nv\n\n1\n", "{printed:?}");
    let printed = f.ctl.run_with_input(&["txn"], script)?.ok()?;
    ensure!(printed == "FAILURE\n\n", "{printed:?}");
    ensure!(f.ok(&["get", "", "--prefix"])? == "new\n1\n");
    Ok(())
}

async fn error_texts_are_printed(f: &Fixture<'_>) -> Result<()> {
    let future = (f.revision().await? + 10).to_string();
    for (args, text) in [
        (vec!["put", "", "v"], "etcdserver: key is not provided"),
        (
            vec!["put", "k", "v", "--lease=4711"],
            "etcdserver: requested lease not found",
        ),
        (
            vec!["put", "nothing", "--ignore-value"],
            "etcdserver: key not found",
        ),
        (
            vec!["get", "k", "--rev", &future],
            "etcdserver: mvcc: required revision is a future revision",
        ),
        (
            vec!["lease", "revoke", "4711"],
            "etcdserver: requested lease not found",
        ),
        (
            vec!["compaction", &future],
            "etcdserver: mvcc: required revision is a future revision",
        ),
    ] {
        let printed = f.fails(&args)?;
        ensure!(printed.contains(text), "{args:?}: {printed}");
    }
    Ok(())
}

async fn compaction_removes_old_revisions(f: &Fixture<'_>) -> Result<()> {
    for value in ["1", "2", "3"] {
        f.ok(&["put", "k", value])?;
    }

    let revision = f.revision().await?;
    let (now, before) = (revision.to_string(), (revision - 1).to_string());
    let printed = f.ok(&["compaction", &before, "--physical"])?;
    ensure!(
        printed == format!("compacted revision {before}\n"),
        "{printed}"
    );
    ensure!(f.ok(&["get", "k", "--rev", &before, "--print-value-only"])? == "2\n");
    f.ok(&["compaction", &now])?;

    for args in [
        ["get", "k", "--rev", &before].as_slice(),
        &["compaction", &before],
    ] {
        ensure!(
            f.fails(args)?
                .contains("etcdserver: mvcc: required revision has been compacted")
        );
    }
    Ok(())
}

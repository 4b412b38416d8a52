//! Backups of shared, sharded and scattered databases, and restores with changed settings.

use std::{fs, path::Path};

use anyhow::Result;
use catena_app::data::Bucket;
use framework::{RunningTool, case};
use tokio::net::TcpListener;

use super::{Machine, machines};
use crate::{Case, cluster, fixture::Chain, poll};

pub(crate) const CASES: &[Case] = &[
    case!(restore_with_changed_settings_starts_or_is_refused),
    case!(backup_has_the_files_in_use_or_is_incomplete),
    case!(failing_steps_stop_neither_retention_nor_copies),
    case!(bucket_gets_plain_text_only_on_request),
];

impl Machine {
    fn with(&self, flags: &str) -> Self {
        let mut changed = self.clone();
        changed.args.extend(flags.split(' ').map(str::to_owned));
        changed
    }

    async fn serve(&self, chain: &Chain) -> Result<RunningTool> {
        let running = self.start()?;
        chain.wait_until_ready().await.map(|()| running)
    }
}

async fn restore_with_changed_settings_starts_or_is_refused(chain: &Chain) -> Result<()> {
    let (shop, [early, late]) = (
        &chain.gateway,
        ["early.tgz", "late.tgz"].map(|name| chain.path(name)),
    );
    let [plain] = machines(chain, ["127.0.0.1"], "--backup-interval=off --order-ttl=2s");
    let shared =
        plain.with("--payment-database=sqlite:./inventory.db --queue-url=sqlite:inventory.db");
    let running = shared.serve(chain).await?;
    shop.add_product("tea", 7).await?;
    let id = shop.place("bob", "first", 1).await?;
    shared
        .wait_for(&format!("backup {early}"), "in inventory.db")
        .await?;
    drop(running);
    let sharded = shared.with("--order-shards=sqlite:a.db,sqlite:b.db");
    let running = sharded.serve(chain).await?;
    let move_bob = format!("ctl order move {} --to 2", Bucket::of_user("bob").number());
    sharded.wait_for(&move_bob, "SHARD").await?;
    sharded
        .wait_for(&format!("backup {late}"), "orders-shard3.db")
        .await?;
    drop(running);

    for (machine, expected) in [
        (shared.clone(), "a shard that the settings lack"),
        (sharded.with("--namespace=other"), "--namespace default"),
        (
            sharded.with("--notification-database=sqlite:orders.db"),
            "a file of its own",
        ),
    ] {
        let refusal = machine.restore(&[&late])?.err()?;
        assert!(refusal.contains(expected), "{refusal}");
        assert!(!Path::new(&plain.dir).join("before-restore").exists());
    }
    for (machine, file, flag) in [
        // The shards and the user service are newer than the backup.
        (sharded.with("user"), &early, "--attempt=1"),
        // The store remembers the empty shards of the last start.
        (sharded.clone(), &late, "--databases-only"),
        // The shared file is split, one shard has the path of the other, and the empty one is removed.
        (
            plain.with("--order-shards=sqlite:b.db"),
            &late,
            "--attempt=2",
        ),
    ] {
        machine.restore(&[file, flag])?.ok()?;
        let _running = machine.serve(chain).await?;
        assert_eq!(shop.place("bob", "first", 1).await?, id);
        shop.result("bob", &shop.place("bob", "second", 1).await?)
            .await?;
        machine
            .wait_for(&format!("backup {}", chain.path("")), "is verified")
            .await?;
    }
    Ok(())
}

async fn backup_has_the_files_in_use_or_is_incomplete(chain: &mut Chain) -> Result<()> {
    chain.set("order-shards", &chain.sqlite("second"));
    chain.start_together().await?;
    chain.ctl("order move 5 --to 2").await?;
    let shard = crate::orders::commands::database(chain, "second").await?;
    shard
        .execute("VACUUM INTO ?", vec![chain.path("stale.db").into()])
        .await?;
    let add = |chain: &mut Chain, shard: &str, services: &[&str]| {
        let mut flags = vec![
            "--backup-interval=off".to_owned(),
            "--backup-reserve=0".to_owned(),
            format!("--backup-dir={}", chain.path(shard)),
            format!("--order-shards={}", chain.sqlite(shard)),
        ];
        flags.extend(
            services
                .iter()
                .map(|name| format!("--{name}-database={}", chain.sqlite(name))),
        );
        chain.add_with(
            shard,
            &["backup"],
            &Vec::from_iter(flags.iter().map(String::as_str)),
        )
    };
    add(chain, "stale", &crate::fixture::SERVICES)?;
    chain.wait_until_ready().await?;
    let save = format!("backup {}", chain.path(""));
    let incomplete = chain.catena(&save).await?;
    assert!(!incomplete.stdout.contains("verified"), "{incomplete:?}");
    let error = incomplete.err()?;
    assert!(
        error.contains("databases of catena-order/shard2:"),
        "{error}"
    );

    // Neither service has all files.
    add(chain, "second", &[])?;
    let saved = poll("a complete backup", async || {
        chain.catena(&save).await.ok()?.ok().ok()
    })
    .await?;
    assert!(
        saved.contains("  orders-shard2.db") && saved.contains("  orders.db"),
        "{saved}"
    );
    Ok(())
}

async fn failing_steps_stop_neither_retention_nor_copies(chain: &Chain) -> Result<()> {
    let [first, second] = machines(
        chain,
        ["127.0.0.1", "127.0.0.2"],
        "--backup-interval=1s --backup-keep=1",
    );

    // A link cannot replace a folder, and a folder cannot be deleted like a file.
    let obstacle = "catena-20200101T000000Z.tar.gz";
    for name in ["latest.tar.gz", obstacle] {
        fs::create_dir_all(format!("{}/backups/{name}", second.dir))?;
    }

    let _running = [first.start()?, second.start()?];
    let newest = async || {
        second
            .backups()
            .pop()
            .filter(|path| !path.ends_with(obstacle))
    };

    let copied = poll("a backup is copied", newest).await?;
    let is_replaced = async || {
        let backups = second.backups();
        (!backups.contains(&copied) && backups.last() > Some(&copied)).then_some(())
    };
    poll("a later copy replaces it", is_replaced).await?;

    let problems = "etcdctl get --prefix /observe/v1/default/backups/problems/";
    second.wait_for(problems, "cannot delete").await.map(drop)
}

/// Y11
async fn bucket_gets_plain_text_only_on_request(chain: &Chain) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!(
        "s3://key:secret@backups/shop?endpoint=http://{}",
        listener.local_addr()?
    );
    tokio::spawn(cluster::Bucket::new(0, chain.path("bucket-fails").into()).serve(listener));
    let list = format!("backup ls --bucket {url}");

    let flags = format!("--backup-interval=1s --backup-bucket={url}");
    let [machine] = machines(chain, ["127.0.0.1"], &flags);
    let running = machine.start()?;
    machine.wait_for_two_backups(&running).await?;
    let names_the_setting = async || {
        let status = machine.catena("status").await.ok()?;
        let is_named = status.stdout.contains("--backup-encrypt-to");
        (is_named && status.code != 0).then_some(())
    };
    poll("`status` fails, and names the setting", names_the_setting).await?;
    let listed = machine.catena(&list).await?.ok()?;
    assert!(!listed.contains(".tar.gz"), "{listed}");
    drop(running);

    let _running = machine.with("--backup-encrypt-to=none").start()?;
    let listed = machine.wait_for(&list, ".tar.gz").await?;
    assert!(!listed.contains(".age"), "{listed}");
    let problems =
        "etcdctl get --prefix /observe/v1/default/backups/problems/ --count-only -w fields";
    machine.wait_for(problems, "\"Count\" : 0").await.map(drop)
}

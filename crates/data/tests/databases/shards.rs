//! Shards, and moves of buckets.

use std::cell::Cell;

use anyhow::Result;
use catena_data::{Bucket, ColumnType, ShardedTable, Shards, Tables, values};
use framework::{case, wait_until};
use futures_util::future::try_join_all;

use crate::{
    Backend, Case, TIMEOUT,
    backend::{KINDS, check_refused, integers, retry},
};

pub(crate) const CASES: &[Case] = &[
    case!(moves_under_concurrent_writes_lose_and_duplicate_nothing),
    case!(the_barrier_holds_after_a_move),
    case!(an_interrupted_move_is_finished),
    case!(shards_in_the_wrong_order_or_missing_are_refused),
    case!(a_bucket_moves_to_another_kind_of_database),
];

const TABLES: Tables = Tables::new(
    "test",
    &["CREATE TABLE notes (id {id}, bucket BIGINT NOT NULL, i BIGINT, r DOUBLE PRECISION, t {text}, b {bytes})"],
)
.sharded(&[ShardedTable {
    name: "notes",
    columns: &[
        ("i", ColumnType::Integer),
        ("r", ColumnType::Real),
        ("t", ColumnType::Text),
        ("b", ColumnType::Bytes),
    ],
}]);

async fn open(urls: &[String]) -> Result<Shards, catena_data::OpenError> {
    Shards::connect(&Vec::from_iter(urls.iter().map(String::as_str)), &TABLES).await
}

/// Stores a row. After a timeout, the first attempt may have been committed.
async fn write(shards: &Shards, bucket: Bucket) -> Result<i64> {
    let id = retry(async || shards.next_id(bucket).await).await?;
    retry(async || {
        let mut tx = shards.begin(bucket).await?;
        let insert = "INSERT INTO notes (id, bucket) VALUES (?, ?)";
        tx.insert_new(insert, values![id, bucket.number()]).await?;
        tx.commit().await
    })
    .await?;
    Ok(id)
}

async fn move_to(shards: &Shards, bucket: Bucket, target: usize) -> Result<()> {
    retry(async || shards.move_buckets(&[bucket], target).await).await
}

async fn ids_in(shards: &Shards, index: usize) -> Result<Vec<i64>> {
    integers(
        &shards.databases()[index].patient(),
        "SELECT id FROM notes ORDER BY id",
    )
    .await
}

async fn moves_under_concurrent_writes_lose_and_duplicate_nothing(backend: &Backend) -> Result<()> {
    let urls = [backend.url().await?, backend.url().await?];
    let processes = [open(&urls).await?, open(&urls).await?];
    let (moving, staying) = (Bucket::of_user("alice"), Bucket::of_user("bob"));
    let (writes, is_done) = (Cell::new(0), Cell::new(false));
    let writer = async |(process, bucket): (usize, Bucket)| -> Result<Vec<i64>> {
        let mut ids = Vec::new();
        while !is_done.get() {
            ids.push(write(&processes[process], bucket).await?);
            writes.set(writes.get() + usize::from(bucket == moving));
            // SQLite's lock is not fair between processes.
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        Ok(ids)
    };

    let mover = async {
        for target in [1, 0, 1, 1] {
            let enough = writes.get() + 10;
            wait_until("further writes", TIMEOUT, async || {
                (writes.get() > enough).then_some(())
            })
            .await?;
            move_to(&processes[0], moving, target).await?;
        }
        is_done.set(true);
        Ok(())
    };

    let writers = [(0, moving), (1, moving), (1, moving), (1, staying)].map(writer);
    let (written, ()) = tokio::try_join!(try_join_all(writers), mover)?;
    let mut moved = written[..3].concat();
    moved.sort_unstable();
    assert_eq!(ids_in(&processes[0], 1).await?, moved);
    assert_eq!(ids_in(&processes[0], 0).await?, written[3]);
    Ok(())
}

/// A missing table makes a move fail before its second commit, and then before its third.
async fn an_interrupted_move_is_finished(backend: &Backend) -> Result<()> {
    let urls = [backend.url().await?, backend.url().await?];
    let (shards, bucket) = (open(&urls).await?, Bucket::of_user("alice"));
    let id = write(&shards, bucket).await?;
    let [source, target] = [0, 1].map(|index| shards.databases()[index].patient());
    let (hide, restore) = (
        "ALTER TABLE notes RENAME TO hidden",
        "ALTER TABLE hidden RENAME TO notes",
    );
    target.execute(hide, values![]).await?;
    assert!(move_to(&shards, bucket, 1).await.is_err());
    target.execute(restore, values![]).await?;
    let read = async || {
        shards
            .query(bucket, "SELECT id FROM notes", values![])
            .await
    };
    assert_eq!(retry(read).await?.len(), 1);

    // A row of another table refers to the source's row, so it cannot be deleted.
    let create = "CREATE TABLE pins (note BIGINT, FOREIGN KEY (note) REFERENCES notes (id))";
    source.execute(create, values![]).await?;
    source
        .execute("INSERT INTO pins VALUES (?)", values![id])
        .await?;
    let restarted = open(&urls).await?;
    assert!(
        retry(async || restarted.finish_moves().await)
            .await
            .is_err()
    );
    let later = write(&shards, bucket).await?;
    source.execute("DELETE FROM pins", values![]).await?;

    let restarted = open(&urls).await?;
    retry(async || restarted.finish_moves().await).await?;
    assert_eq!(ids_in(&shards, 0).await?, [0; 0]);
    assert_eq!(ids_in(&shards, 1).await?, [id, later]);
    assert_eq!(retry(async || shards.buckets().await).await?[1], [bucket]);
    Ok(())
}

async fn shards_in_the_wrong_order_or_missing_are_refused(backend: &Backend) -> Result<()> {
    let urls = [
        backend.url().await?,
        backend.url().await?,
        backend.url().await?,
    ];
    move_to(&open(&urls[..2]).await?, Bucket::of_user("alice"), 1).await?;

    for (order, expected) in [
        (&[1, 0][..], "in the original order"),
        (&[0, 0], "list each shard once"),
        (&[0], "list all shards"),
        (&[0, 2], "replace none by an empty database"),
    ] {
        let urls = Vec::from_iter(order.iter().map(|index| urls[*index].clone()));
        check_refused(open(&urls).await, expected)?;
    }
    open(&urls[..2]).await?;
    Ok(())
}

async fn a_bucket_moves_to_another_kind_of_database(backend: &Backend) -> Result<()> {
    let own = KINDS
        .iter()
        .take_while(|(_, kind)| *kind != backend.kind)
        .count();
    let urls = [
        backend.url().await?,
        backend.url_of(KINDS[(own + 1) % KINDS.len()].1).await?,
    ];
    let (shards, outdated) = (open(&urls).await?, open(&urls).await?);
    let bucket = Bucket::of_user("alice");
    let empty = write(&shards, bucket).await?;
    let mut tx = retry(async || shards.begin(bucket).await).await?;
    let rows =
        (0..600).map(|id| values![id, bucket.number(), i64::MAX, 0.1, "订单🦀 ", vec![0, 255]]);
    tx.insert_rows("notes (id, bucket, i, r, t, b)", rows.collect())
        .await?;
    tx.commit().await?;
    move_to(&shards, bucket, 1).await?;

    let all = "SELECT i, r, t, b, id FROM notes ORDER BY id";
    let rows = retry(async || outdated.query(bucket, all, values![]).await).await?;
    assert_eq!((rows.len(), rows[600].integer(4)?), (601, empty));
    for row in &rows[..600] {
        let read = (row.integer(0)?, row.real(1)?, row.text(2)?, row.bytes(3)?);
        assert_eq!(read, (i64::MAX, 0.1, "订单🦀 ".to_owned(), vec![0, 255]));
    }
    for column in 0..4 {
        assert!(rows[600].is_null(column)?);
    }
    assert_eq!(ids_in(&shards, 0).await?, [0; 0]);
    Ok(())
}

async fn the_barrier_holds_after_a_move(backend: &Backend) -> Result<()> {
    let shards = open(&[backend.url().await?, backend.url().await?]).await?;
    let bucket = Bucket::of_user("alice");
    let first_time = async |name: &str| {
        let attempt = async || {
            let mut tx = shards.begin(bucket).await?;
            let is_new = shards.first_time(&mut tx, name).await?;
            tx.commit().await.map(|()| is_new)
        };
        retry(attempt).await
    };
    assert!(first_time("before").await?);

    move_to(&shards, bucket, 1).await?;
    assert!(!first_time("before").await?);
    assert!(first_time("after").await?);
    Ok(())
}

//! Values, transactions and their errors.

use anyhow::{Context, Result};
use catena_data::{DB_BUSY, DB_NOT_WRITABLE, Message, Tables, outbox, values};
use framework::{case, programs::DatabaseKind};
use futures_util::FutureExt;

use crate::{
    Backend, Case,
    backend::{ITEMS, connect, integers, retry},
};

pub(crate) const CASES: &[Case] = &[
    case!(values_of_each_type_and_null_are_read_back),
    case!(keys_are_compared_byte_by_byte),
    case!(dropped_and_cancelled_transactions_are_rolled_back),
    case!(nothing_runs_after_a_failed_statement),
    case!(any_number_of_rows_is_inserted),
    case!(a_database_that_takes_no_writes_is_reported),
    case!(a_lock_conflict_can_be_repeated),
    case!(the_defaults_of_a_server_have_no_effect),
];

const INSERT: &str = "INSERT INTO items VALUES (?, 0)";
const IDS: &str = "SELECT id FROM items ORDER BY id";

async fn values_of_each_type_and_null_are_read_back(backend: &Backend) -> Result<()> {
    const CREATE: &str =
        "CREATE TABLE t (id {serial}, i BIGINT, r DOUBLE PRECISION, k {key}, t {text}, b {bytes})";

    let database = backend.open(&Tables::new("test", &[CREATE])).await?;
    let key = "订单 é 🦀 ' \\ ?";
    let (text, bytes) = (
        key.repeat(5000),
        (0..=255).cycle().take(70_000).collect::<Vec<u8>>(),
    );

    let insert = "INSERT INTO t (i, r, k, t, b) VALUES (?, ?, ?, ?, ?)";
    for row in [
        values![i64::MIN, 0.1, key, &text, bytes.clone()],
        values![
            None::<i64>,
            None::<f64>,
            None::<&str>,
            None::<&str>,
            None::<&[u8]>
        ],
        values![true, -1e300, "", "", Vec::new()],
    ] {
        assert_eq!(database.execute(insert, row).await?, 1);
    }

    let rows = database
        .query("SELECT i, r, k, t, b FROM t ORDER BY id", values![])
        .await?;

    let read = |row: &catena_data::Row| -> Result<_> {
        Ok((
            row.integer(0)?,
            row.real(1)?,
            row.text(2)?,
            row.text(3)?,
            row.bytes(4)?,
        ))
    };

    assert!(read(&rows[0])? == (i64::MIN, 0.1, key.to_owned(), text, bytes));
    assert_eq!(
        read(&rows[2])?,
        (1, -1e300, String::new(), String::new(), Vec::new())
    );

    for column in 0..5 {
        assert!(rows[1].is_null(column)? && !rows[2].is_null(column)?);
    }

    let sum = "SELECT CAST(SUM(i) AS {integer}) FROM t";
    assert_eq!(integers(&database, sum).await?, [i64::MIN + 1]);

    let unchanged = database
        .execute("UPDATE t SET i = 1 WHERE i = ?", values![1])
        .await?;
    assert_eq!(unchanged, 1, "matched rows count");
    Ok(())
}

async fn keys_are_compared_byte_by_byte(backend: &Backend) -> Result<()> {
    let tables = Tables::new("test", &["CREATE TABLE t (k {key} NOT NULL PRIMARY KEY)"]);
    let database = backend.open(&tables).await?;
    let longest = "é".repeat(256);
    let keys = ["A", "B", "a", "a ", "e", "é", &longest, "🦀", "🦞"];

    let insert = "INSERT INTO t VALUES (?)";
    for is_new in [true, false] {
        for key in keys {
            assert_eq!(
                database.insert_new(insert, values![key]).await?,
                is_new,
                "{key:?}"
            );
        }
    }

    let rows = database
        .query("SELECT k FROM t ORDER BY k", values![])
        .await?;
    let sorted: Result<Vec<_>, _> = rows.iter().map(|row| row.text(0)).collect();
    assert_eq!(sorted?, keys);

    let found = database
        .query("SELECT k FROM t WHERE k = ?", values!["a"])
        .await?;
    assert_eq!(found.len(), 1);
    Ok(())
}

async fn dropped_and_cancelled_transactions_are_rolled_back(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    // More rounds than the pool has connections. Each needs the lock of the previous one.
    for round in 0..24 {
        let mut tx = database.begin().await?;
        tx.execute(INSERT, values![1]).await?;
        tx.publish(Message::new("t", "k", "lost"))?;
        if round % 2 == 0 {
            drop(tx.execute(INSERT, values![2]).now_or_never());
        }
        drop(tx);
        drop(database.begin().now_or_never());
    }

    database.execute(INSERT, values![3]).await?;
    assert_eq!(integers(&database, IDS).await?, [3]);
    assert_eq!(outbox::backlog(&database).await?.messages, 0);
    Ok(())
}

async fn nothing_runs_after_a_failed_statement(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let mut tx = database.begin().await?;
    tx.execute(INSERT, values![1]).await?;
    assert!(tx.execute(INSERT, values![1]).await.is_err());
    assert!(tx.execute(INSERT, values![2]).await.is_err());
    assert!(tx.commit().await.is_err());
    database.execute(INSERT, values![1]).await?;
    assert_eq!(integers(&database, IDS).await?, [1]);
    Ok(())
}

async fn any_number_of_rows_is_inserted(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let (mut tx, mut next) = (database.begin().await?, 0_i64);
    for count in [0, 1, 8, 9, 63, 64, 65, 1000] {
        let rows = (next..next + count).map(|id| values![id, -id]);
        tx.insert_rows("items (id, amount)", rows.collect()).await?;
        next += count;
    }
    tx.commit().await?;
    let stored = "SELECT id FROM items WHERE amount = -id ORDER BY id";
    assert_eq!(integers(&database, stored).await?, Vec::from_iter(0..next));
    Ok(())
}

/// SQLite is full, and then read-only. Servers are read-only for this case's sessions, and a table
/// of MySQL and MariaDB is full.
async fn a_database_that_takes_no_writes_is_reported(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    let database = connect(&url, &ITEMS).await?;
    let causes: &[&str] = match backend.kind {
        None => &["PRAGMA max_page_count = 1", "PRAGMA query_only = ON"],
        Some(DatabaseKind::Postgres) => &["SET TRANSACTION READ ONLY"],
        Some(_) => &[
            "CREATE TEMPORARY TABLE items (id BIGINT, amount CHAR(255)) ENGINE = MEMORY MAX_ROWS = 1",
        ],
    };

    for cause in causes {
        let mut tx = database.begin().await?;
        tx.execute(cause, values![]).await?;
        let rows = (0..10_000).map(|id| values![id, 0]).collect();
        let refused = tx.insert_rows("items (id, amount)", rows).await.err();
        let refused = refused.context(*cause)?;
        assert!(refused.is(&DB_NOT_WRITABLE), "{cause}: {refused:?}");
    }

    database.execute(INSERT, values![-1]).await?;
    assert_eq!(integers(&database, IDS).await?, [-1]);
    Ok(())
}

/// On servers, the loser of a deadlock finds the winner's row. SQLite has no deadlocks, but another
/// process can keep its lock too long.
async fn a_lock_conflict_can_be_repeated(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    let (database, other) = (connect(&url, &ITEMS).await?, connect(&url, &ITEMS).await?);
    let conflict = async || {
        database.execute("DELETE FROM items", values![]).await?;
        let mut first = database.begin().await?;
        first.insert_new(INSERT, values![1]).await?;
        let mut second = other.begin().await?;
        second.insert_new(INSERT, values![2]).await?;
        let cross = async |mut tx: catena_data::Transaction, id: i64| {
            tx.insert_new(INSERT, values![id]).await?;
            tx.commit().await
        };
        let (first, second) = tokio::join!(cross(first, 2), cross(second, 1));
        first.and(second)
    };

    // On a busy machine, the time limit can come first.
    while !conflict().await.is_err_and(|error| error.is(&DB_BUSY)) {}
    assert_eq!(
        retry(async || other.execute(INSERT, values![3]).await).await?,
        1
    );
    Ok(())
}

async fn the_defaults_of_a_server_have_no_effect(backend: &Backend) -> Result<()> {
    let tables = Tables::new("test", &["CREATE TABLE t (id {id}, k {key})"]);
    let url = backend.url().await?;
    let (database, other) = (connect(&url, &tables).await?, connect(&url, &tables).await?);
    let (insert, count) = ("INSERT INTO t VALUES (?, ?)", "SELECT COUNT(*) FROM t");
    database.begin().await?.commit().await?;
    database.execute(insert, values![1, ""]).await?;
    assert_eq!(integers(&other, count).await?, [1], "it is committed");

    let Some(kind) = backend.kind else {
        return Ok(());
    };

    let mut tx = database.begin().await?;
    tx.query(count, values![]).await?;
    other.execute(insert, values![2, ""]).await?;
    assert_eq!(tx.query(count, values![]).await?[0].integer(0)?, 2);

    if kind == DatabaseKind::Postgres {
        let syncs = tx.query("SHOW synchronous_commit", values![]).await?;
        assert_eq!(syncs[0].text(0)?, "on");
    } else {
        let is_cut = tx.execute(insert, values![3, "k".repeat(513)]).await;
        assert!(is_cut.is_err());
    }
    Ok(())
}

//! [`CopyCheck`]: tells a copy of a database on a server from the original at another address.
//!
//! Both have the same token. Another address is often legitimate: a pooler, a promoted replica or a new
//! host name. So each claim names the instance's address. A new instance that finds a claim with another
//! address puts a question, a random number, into the store. Instances that serve write all questions into
//! their database. If the answer does not arrive in the new instance's database, that database is a copy.
//!
//! ```text
//! /databases/v1/default/user/7f3a/694d7a11@5c01e2b7    a claim, with the hash of its address
//! /databases/v1/default/user/7f3a/?80421               a question
//! ```

use std::time::Duration;

use catena_client::{pb::PutRequest, request};
use catena_middleware::error::Result;
use tokio::time::{Instant, sleep};

use super::{
    DatabaseKeys,
    claim::{CLAIM_TTL, Finding},
    keys::{Entry, Snapshot},
    record::boot_id,
};
use crate::{Access, Database, murmur2, values};

/// How often an instance that serves looks for questions.
const ANSWER_INTERVAL: Duration = Duration::from_secs(1);

/// After this time without an answer, a database counts as a copy, until the answer arrives.
const ANSWER_TIME: Duration = Duration::from_secs(5);

const CREATE: &str = "CREATE TABLE IF NOT EXISTS catena_answers (question BIGINT PRIMARY KEY)";

pub(super) struct CopyCheck {
    database: Database,
    /// What this instance appends to the key of its claim.
    pub(super) suffix: String,
    question: Option<Question>,
}

struct Question {
    number: i64,
    asked: Instant,
    /// The revision of the remembered key at that time. An instance writes that key when it starts or stops.
    revision: i64,
    /// Whether an instance at another address has run since then. Its claim may also be left from a crash.
    was_heard: bool,
}

impl CopyCheck {
    /// `None` unless the database is on a server.
    pub(super) fn new(database: &Database) -> Option<Self> {
        if database.store().is_some() || database.has_single_writer() {
            return None;
        }
        let mut address = database.name().to_owned();
        let is_local = |host: &&str| address.contains(*host);
        if [":localhost:", ":127.", "::1"].iter().any(is_local) {
            address += &boot_id();
        }
        Some(Self {
            database: database.clone(),
            suffix: format!("@{:x}", murmur2(address.as_bytes())),
            question: None,
        })
    }

    /// A claim with another address. Those of earlier releases have none.
    pub(super) fn claim_elsewhere<'a>(&self, snapshot: &'a Snapshot) -> Option<&'a Entry> {
        let mut claims = snapshot.claims.iter();
        claims.find(|it| it.name().contains('@') && !it.key.ends_with(&self.suffix))
    }

    /// Asks, or looks for the answer. `was_renewed` tells whether the claim with another address is alive.
    pub(super) async fn step(
        &mut self,
        keys: &DatabaseKeys,
        (identity, snapshot): (&str, &Snapshot),
        was_renewed: bool,
    ) -> catena_client::Result<Finding> {
        let is_alone = self.claim_elsewhere(snapshot).is_none();
        if is_alone && self.question.is_none() {
            return Ok(Finding::Clear);
        }

        let revision = snapshot.remembered.as_ref().map_or(0, |it| it.mod_revision);
        let question = self.question.get_or_insert_with(|| Question {
            number: rand::random_range(0..i64::MAX),
            asked: Instant::now(),
            revision,
            was_heard: false,
        });
        question.was_heard |= was_renewed || question.revision != revision;

        if (is_alone && !question.was_heard) || is_answered(&self.database, question.number).await {
            self.question = None;
            return Ok(Finding::Clear);
        }

        let key = keys.question_key(identity, question.number);
        if snapshot.claims.iter().all(|it| it.key != key) {
            let grant = request::grant(CLAIM_TTL.as_secs().cast_signed());
            let lease = keys.kv.lease_grant(grant).await?.id;
            let put = request::put(key, "");
            keys.kv.put(PutRequest { lease, ..put }).await?;
        }

        let is_copy = question.was_heard && question.asked.elapsed() > ANSWER_TIME;
        Ok(match is_copy {
            true => Finding::Conflict,
            false => Finding::Unknown,
        })
    }

    /// Answers questions while the instance serves. Never returns.
    pub(super) async fn keep_answering(&self, keys: &DatabaseKeys) {
        let mut has_answers = false;
        loop {
            sleep(ANSWER_INTERVAL).await;
            let has_questions = self.answer(keys).await;
            if has_answers && !has_questions {
                let delete = "DELETE FROM catena_answers";
                let _deleted_next_time = self.database.execute(delete, values![]).await;
            }
            has_answers = has_questions;
        }
    }

    /// Returns whether there are questions.
    pub(super) async fn answer(&self, keys: &DatabaseKeys) -> bool {
        let claims = keys.read().await.map(|it| it.claims).unwrap_or_default();
        let number = |claim: &Entry| claim.name().strip_prefix('?')?.parse().ok();
        let questions: Vec<i64> = claims.iter().filter_map(number).collect();
        if !questions.is_empty()
            && let Err(error) = write_answers(&self.database, &questions).await
        {
            tracing::warn!(%error, "cannot write to the table catena_answers");
        }
        !questions.is_empty()
    }
}

async fn write_answers(database: &Database, questions: &[i64]) -> Result<()> {
    let insert = "INSERT INTO catena_answers (question) VALUES (?)";
    let insert = database.dialect().unless_present(insert);
    let mut session = database.acquire(Access::Write).await?;
    session.execute(CREATE, values![]).await?;
    for question in questions {
        session.execute(&insert, values![*question]).await?;
    }
    Ok(())
}

async fn is_answered(database: &Database, question: i64) -> bool {
    let select = "SELECT question FROM catena_answers WHERE question = ?";
    let rows = async {
        let mut session = database.acquire(Access::Read).await?;
        session.query(select, values![question]).await
    };
    let rows = rows.await;
    if rows.is_err() {
        // Each query of a missing table would cost a connection.
        let _fails_on_a_replica = write_answers(database, &[]).await;
    }
    rows.is_ok_and(|rows| !rows.is_empty())
}

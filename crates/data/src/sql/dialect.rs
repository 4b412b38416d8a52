//! [`Dialect`]: translates a portable statement for one kind of database.

use std::{fmt::Write, time::Duration};

use super::Value;
use crate::pools::{IDLE_LIMIT, LOCK_LIMIT, STATEMENT_LIMIT};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Sqlite,
    MySql,
    Postgres,
}

/// Each placeholder, and its SQL in the order of [`Dialect`].
///
/// - MySQL's collations ignore letter case or trailing spaces, so keys are binary there.
/// - Without `AUTOINCREMENT`, SQLite would use the ids of deleted rows again.
/// - A transaction of SQLite has the only write lock, so it needs no locks on rows.
#[rustfmt::skip]
const PLACEHOLDERS: [(&str, [&str; 3]); 8] = [
    ("{key}", ["TEXT", "VARBINARY(512)", "TEXT COLLATE \"C\""]),
    ("{text}", ["TEXT", "LONGTEXT CHARACTER SET utf8mb4", "TEXT"]),
    ("{bytes}", ["BLOB", "LONGBLOB", "BYTEA"]),
    ("{serial}", ["INTEGER PRIMARY KEY AUTOINCREMENT", "BIGINT AUTO_INCREMENT PRIMARY KEY", "BIGSERIAL PRIMARY KEY"]),
    ("{id}", ["INTEGER PRIMARY KEY", "BIGINT PRIMARY KEY", "BIGINT PRIMARY KEY"]),
    ("{integer}", ["INTEGER", "SIGNED", "BIGINT"]),
    ("{for update}", ["", "FOR UPDATE", "FOR UPDATE"]),
    ("{for share}", ["", "LOCK IN SHARE MODE", "FOR SHARE"]),
];

impl Dialect {
    /// Replaces the placeholders, and numbers the parameters for PostgreSQL. Quoted text and
    /// comments stay as they are.
    pub(crate) fn translate(self, mut sql: &str) -> String {
        if self != Self::Postgres && !sql.contains('{') {
            return sql.to_owned();
        }

        let mut translated = String::with_capacity(sql.len() + 32);
        let mut parameters = 0;
        while let Some(start) = sql.find(['?', '{', '\'', '"', '`', '-', '/']) {
            let (before, rest) = sql.split_at(start);
            translated.push_str(before);
            let mut placeholders = PLACEHOLDERS.iter();
            if self == Self::Postgres && rest.starts_with('?') {
                parameters += 1;
                let _infallible = write!(translated, "${parameters}");
                sql = &rest[1..];
            } else if let Some((name, own)) = placeholders.find(|(name, _)| rest.starts_with(name))
            {
                translated.push_str(own[self as usize]);
                sql = &rest[name.len()..];
            } else {
                let (kept, after) = rest.split_at(verbatim_length(rest));
                translated.push_str(kept);
                sql = after;
            }
        }
        translated + sql
    }

    /// Makes an `INSERT INTO …` do nothing if a row has the same primary or unique key.
    pub(crate) fn unless_present(self, insert: &str) -> String {
        match (self, insert.trim_start().split_once(char::is_whitespace)) {
            (Self::MySql, Some((verb, rest))) => format!("{verb} IGNORE {rest}"),
            _ => format!("{insert} ON CONFLICT DO NOTHING"),
        }
    }

    /// The query for the time in milliseconds since 1970. SQLite has the clock of this machine.
    pub(crate) fn now(self) -> Option<&'static str> {
        match self {
            Self::Sqlite => None,
            Self::MySql => Some("SELECT CAST(UNIX_TIMESTAMP(NOW(3)) * 1000 AS SIGNED)"),
            Self::Postgres => {
                Some("SELECT CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)")
            }
        }
    }
}

/// The statement that limits the time of later statements. MariaDB executes only the first comment,
/// and MySQL only the second. MySQL limits only queries, and waits for locks on rows and tables.
pub(crate) fn mysql_time_limit(limit: Duration) -> String {
    let ms = limit.as_millis().max(1);
    let (exact, seconds) = (ms as f64 / 1000.0, ms.div_ceil(1000));
    let locks = match limit <= STATEMENT_LIMIT {
        true => seconds.min(LOCK_LIMIT.as_secs().into()),
        false => seconds,
    };
    // MySQL has no limit for idle transactions, only one for idle connections.
    let idle = limit.max(IDLE_LIMIT).as_secs();
    format!(
        "SET /*M! max_statement_time = {exact:.3}, */ /*!80000 max_execution_time = {ms}, */ \
         innodb_lock_wait_timeout = {locks}, lock_wait_timeout = {locks}, wait_timeout = {idle}"
    )
}

/// Replaces each parameter that has bytes by hexadecimal text, which MySQL decodes.
/// ShardingSphere-Proxy reads all parameters as UTF-8, and would change other bytes silently.
pub(crate) fn bytes_as_hex(mut sql: &str, values: &mut [Value]) -> String {
    let (mut changed, mut values) = (String::new(), values.iter_mut());
    while let Some(start) = sql.find(['?', '\'', '"', '`', '-', '/']) {
        let (before, rest) = sql.split_at(start);
        let (mut token, after) = rest.split_at(verbatim_length(rest));
        if token == "?"
            && let Some(value) = values.next()
            && let Value::Bytes(Some(bytes)) = value
        {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            let hex = digits.filter_map(|digit| char::from_digit(digit.into(), 16));
            (token, *value) = ("UNHEX(?)", hex.collect::<String>().into());
        }
        changed.extend([before, token]);
        sql = after;
    }
    changed + sql
}

/// The length of the quoted text or the comment at the start of `sql`; otherwise 1.
fn verbatim_length(sql: &str) -> usize {
    let pairs = [
        ("'", "'"),
        ("\"", "\""),
        ("`", "`"),
        ("--", "\n"),
        ("/*", "*/"),
    ];
    let Some((open, close)) = pairs.iter().find(|(open, _)| sql.starts_with(open)) else {
        return 1;
    };
    let end = sql[open.len()..].find(close);
    end.map_or(sql.len(), |end| open.len() + end + close.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_and_parameters_are_translated() {
        let sql = "SELECT a - ? FROM t WHERE b = ? {for update}";
        let translated = [Dialect::Sqlite, Dialect::MySql, Dialect::Postgres];
        assert_eq!(
            translated.map(|dialect| dialect.translate(sql)),
            [
                "SELECT a - ? FROM t WHERE b = ? ",
                "SELECT a - ? FROM t WHERE b = ? FOR UPDATE",
                "SELECT a - $1 FROM t WHERE b = $2 FOR UPDATE",
            ]
        );
    }

    #[test]
    fn quoted_text_and_comments_are_kept() {
        for kept in [
            "'it''s {key}?' ",
            "\"é?\" ",
            "-- it's ?\n",
            "/* ? */",
            "{other} ",
        ] {
            let translated = Dialect::Postgres.translate(&format!("{kept}?"));
            assert_eq!(translated, format!("{kept}$1"));
        }
        assert_eq!(Dialect::Postgres.translate("? 'open ?"), "$1 'open ?");
    }
}

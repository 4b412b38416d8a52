//! The spans of statements.

use catena_middleware::error::Result;
use catena_telemetry::trace::{Attribute, Kind, Operation};

use super::Dialect;
use crate::Database;

/// The span and the figures of a running statement.
#[doc(hidden)]
#[derive(Debug)]
pub struct StatementTrace<'a>(Option<Operation<'a>>);

impl Database {
    /// Begins the span of a statement, for callers that run it on a connection of their own.
    #[doc(hidden)]
    pub fn trace(&self, sql: &str) -> StatementTrace<'_> {
        let operation = Operation::start(Kind::Database, self.name(), "");
        if let Some(span) = operation.as_ref().and_then(Operation::span) {
            let text = without_literals(sql);
            let system = match self.dialect() {
                _ if self.store().is_some() => "etcd",
                Dialect::Sqlite => "sqlite",
                Dialect::MySql => "mysql",
                Dialect::Postgres => "postgresql",
            };
            span.set_name(&summary(&text));
            span.set("db.system.name", system.into());
            span.set("db.query.text", Attribute::Text(&text));
        }
        StatementTrace(operation)
    }
}

impl StatementTrace<'_> {
    /// Ends the span.
    pub fn finish<T>(self, result: &Result<T>) {
        let failure = result.as_ref().err().filter(|error| error.code() >= 500);
        if let Some(operation) = self.0 {
            let cause = failure.and_then(|error| error.causes());
            operation.finish_with(failure.map(|error| error.reason()), cause.as_deref());
        }
    }
}

/// Replaces numbers and quoted texts by `?`. The databases disagree about backslashes, `$` and
/// comments, so nothing after one of these is kept.
fn without_literals(sql: &str) -> String {
    let (mut text, mut rest) = (String::new(), sql.trim());
    let is_word = |it: char| it.is_alphanumeric() || it == '_';
    while let Some(first) = rest.chars().next() {
        let after = &rest[first.len_utf8()..];
        let word_bytes = |text: &str| text.find(|it| !is_word(it)).unwrap_or(text.len());
        let is_comment = first == '#' || rest.starts_with("--") || rest.starts_with("/*");
        let is_parameter = after.starts_with(|it: char| it.is_ascii_digit());
        let (kept, bytes) = match first {
            _ if is_comment || (first == '$' && !is_parameter) => return text + "…",
            '\'' | '"' => match after.split_once(first) {
                Some((quoted, _)) if !quoted.contains('\\') => ("?", quoted.len() + 2),
                Some(_) | None => return text + "…",
            },
            '0'..='9' => ("?", word_bytes(rest)),
            _ if is_word(first) => (&rest[..word_bytes(rest)], word_bytes(rest)),
            _ if first.is_whitespace() => (" ", rest.len() - rest.trim_start().len()),
            _ => (&rest[..first.len_utf8()], first.len_utf8()),
        };

        text.push_str(kept);
        rest = &rest[bytes..];
    }
    text
}

/// The operation and the first table, such as `SELECT orders`.
fn summary(sql: &str) -> String {
    let mut words = sql
        .split([' ', '(', ')', ',', ';'])
        .filter(|it| !it.is_empty());
    let operation = words.clone().next().unwrap_or_default().to_uppercase();
    let is_before_table = |word: &str| {
        ["FROM", "INTO", "UPDATE"]
            .iter()
            .any(|it| word.eq_ignore_ascii_case(it))
    };
    match words.find(|word| is_before_table(word)).and(words.next()) {
        Some(table) => format!("{operation} {table}"),
        None => operation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_removed_in_all_dialects() {
        #[rustfmt::skip]
        let cases = [
            ("select a1\n  FROM t WHERE b = 'it''s' AND c > 4.5e3", "select a1 FROM t WHERE b = ?? AND c > ?.?", "SELECT t"),
            ("INSERT INTO 表(a) VALUES (\"x\", 0xff, x'00')", "INSERT INTO 表(a) VALUES (?, ?, x?)", "INSERT 表"),
            (r"UPDATE t SET a = 'a\'secret' WHERE b = 1", "UPDATE t SET a = …", "UPDATE t"),
            ("DELETE FROM t WHERE a = $1 OR b = $x$secret$x$", "DELETE FROM t WHERE a = $? OR b = …", "DELETE t"),
            ("SELECT 1 -- it's\n, 'secret'", "SELECT ? …", "SELECT"),
            ("", "", ""),
        ];
        for (sql, text, name) in cases {
            assert_eq!(without_literals(sql), text);
            assert_eq!(summary(text), name);
        }
    }
}

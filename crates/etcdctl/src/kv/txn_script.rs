//! The lines that `etcdctl txn` reads: conditions such as `mod("k") > "0"`, and requests such as
//! `put k "a value"`.

use std::{ffi::OsString, os::unix::ffi::OsStringExt};

use catena_client::{
    pb::{
        Compare, RequestOp,
        compare::{CompareResult, CompareTarget, TargetUnion},
    },
    request::Operation as _,
};
use clap::{FromArgMatches, Subcommand};

use super::{DelCommand, GetCommand, PutCommand};
use crate::{
    command_line,
    failure::Failure,
    go_text::{parse_int, quote, split_arguments, unquote},
};

/// The requests that a transaction can contain.
#[derive(Clone, Debug, Subcommand)]
enum Operation {
    Get(GetCommand),
    Put(PutCommand),
    Del(DelCommand),
}

/// Parses a request. It has the arguments of the command of the same name.
pub(super) async fn parse_operation(line: &[u8]) -> Result<RequestOp, Failure> {
    let text = String::from_utf8_lossy(line);
    let arguments = split_arguments(line).map_err(|_| Failure::input("invalid syntax"))?;
    if arguments.len() < 2 {
        return Err(Failure::input(format!(
            "invalid txn compare request: {text}"
        )));
    }

    let command = Operation::augment_subcommands(clap::Command::new("txn").no_binary_name(true));
    let arguments = arguments.into_iter().map(OsString::from_vec);
    let operation = command_line::with_go_syntax(command)
        .try_get_matches_from(arguments)
        .and_then(|matches| Operation::from_arg_matches(&matches))
        .map_err(|_| Failure::input(format!("invalid txn request: {text}")))?;
    Ok(match operation {
        Operation::Get(get) => get.request()?.op(),
        Operation::Put(put) => put.request()?.op(),
        Operation::Del(del) => del.request().await?.op(),
    })
}

/// Parses a condition: `target("key") operator "value"`.
pub(super) fn parse_compare(line: &[u8]) -> Result<Compare, Failure> {
    let text = String::from_utf8_lossy(line);
    let malformed = |reason: &str| Failure::input(format!("malformed comparison: {text}{reason}"));
    let bracket = line.iter().position(|byte| *byte == b'(');
    let (target, rest) = line.split_at(bracket.ok_or_else(|| malformed(""))?);
    let target = String::from_utf8_lossy(target);
    let (mut key, mut operator, mut value) = Default::default();
    if scan(&rest[1..], &mut key, &mut operator, &mut value).is_none() {
        let (key, value) = (quote(&key), quote(&value));
        return Err(malformed(&format!(
            "; got {target}({key}) {operator} {value}"
        )));
    }

    let result = match operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        _ => return Err(malformed(&format!(" (unknown operator {operator})"))),
    };

    let number = |base| {
        let number = parse_int(&String::from_utf8_lossy(&value), base);
        number.map_err(|_| Failure::input(format!("invalid txn compare request: {text}")))
    };
    let (target, operand) = match &*target {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(number(10)?),
        ),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        _ => return Err(malformed(&format!(" (unknown target {target})"))),
    };

    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(operand),
        range_end: bytes::Bytes::new(),
    })
}

/// Reads the part after the bracket. What is read before an error is kept for the message.
fn scan(text: &[u8], key: &mut Vec<u8>, operator: &mut String, value: &mut Vec<u8>) -> Option<()> {
    let rest;
    (*key, rest) = unquote(text.trim_ascii_start())?;
    let rest = rest.strip_prefix(b") ")?.trim_ascii_start();
    let end = rest.iter().position(u8::is_ascii_whitespace);
    let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
    *operator = String::from_utf8_lossy(word).into_owned();
    *value = unquote(rest.trim_ascii_start())?.0;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error<T: std::fmt::Debug>(result: Result<T, Failure>) -> String {
        format!("{:?}", result.unwrap_err())
    }

    #[test]
    fn conditions_are_parsed() {
        let compare = parse_compare(br#"mod("a b") > "7""#).unwrap();
        assert_eq!(compare.key, "a b");
        assert_eq!(compare.result, CompareResult::Greater as i32);
        assert_eq!(compare.target_union, Some(TargetUnion::ModRevision(7)));
        let compare = parse_compare(br#"lease("k") = "1f""#).unwrap();
        assert_eq!(compare.target_union, Some(TargetUnion::Lease(0x1f)));
        let compare = parse_compare(br#"val("k") != "\xff" ignored"#).unwrap();
        let value = bytes::Bytes::from_static(b"\xff");
        assert_eq!(compare.target_union, Some(TargetUnion::Value(value)));
    }

    #[test]
    fn invalid_conditions_are_refused() {
        for (line, reason) in [
            ("foo", "malformed comparison: foo\""),
            (r#"foo("k") = "1""#, "(unknown target foo)"),
            (r#"ver("k") ~ "1""#, "(unknown operator ~)"),
            (r#"ver("k") = "x""#, "invalid txn compare request"),
            (r#"val("k")="1""#, "; got val("),
            ("val(k) = 1", "; got val("),
        ] {
            let message = error(parse_compare(line.as_bytes()));
            assert!(message.contains(reason), "{line}: {message}");
        }
    }

    #[tokio::test]
    async fn requests_have_the_arguments_of_their_commands() {
        let put = parse_operation(br#"put "a b" v --prev-kv"#).await.unwrap();
        let expected = catena_client::pb::PutRequest {
            prev_kv: true,
            ..catena_client::request::put("a b", "v")
        };
        assert_eq!(put, expected.op());

        for (line, reason) in [
            ("put", "invalid txn compare request: put"),
            ("foo k", "invalid txn request: foo k"),
            ("put k --foo", "invalid txn request"),
            ("get a --prefix --from-key", "choose one"),
            (r#"put "\q" v"#, "invalid syntax"),
        ] {
            let message = error(parse_operation(line.as_bytes()).await);
            assert!(message.contains(reason), "{line}: {message}");
        }
    }
}

//! The keys and values that the console does not write.
//!
//! Catena's own keys hold accounts, rules, addresses and the log of changes, and only their owners
//! check the values. The store's permissions are no protection: the console must write some of these
//! keys for its other changes, and has all rights in the process of a member.

use catena_key_roots::Root;
use catena_middleware::Result;
use catena_util::secrets::document::has_signing_keys;

use crate::{
    errors::{failure, invalid},
    language::t,
    secrets::is_secret_key,
};

/// Kubernetes keeps its roles here.
const KUBERNETES: &str = "/registry/";

/// The log of changes has room for the whole key.
const KEY_CHARS_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 256 << 10;

/// Returns a key as text, if it may be written. The answer does not depend on the store.
pub(crate) fn check_key(key: &[u8]) -> Result<&str> {
    let is_plain = |key: &&str| {
        (1..=KEY_CHARS_MAX).contains(&key.chars().count()) && catena_text::printable(key) == *key
    };
    let Some(key) = str::from_utf8(key).ok().filter(is_plain) else {
        return Err(invalid(t(
            "the console changes only keys of 1 to 256 printable characters; use `catena etcdctl`",
            "控制台只能修改由 1 到 256 个可打印字符组成的键；请使用 `catena etcdctl`",
        )));
    };

    let refusal = if Root::of(key.as_bytes()).is_some() || key.starts_with(KUBERNETES) {
        t(
            "this key belongs to Catena or to a service registry: change it on the page of its document or service, or with `catena ctl`",
            "此键属于 Catena 或服务注册中心：请在对应文档或服务的页面修改，或使用 `catena ctl`",
        )
    } else if is_secret_key(key.as_bytes()) {
        t(
            "this key has the name of a secret: change it with `catena etcdctl`",
            "此键的名称表明它是机密：请用 `catena etcdctl` 修改",
        )
    } else {
        return Ok(key);
    };
    Err(failure(403, refusal))
}

/// Whether a browser returns a text unchanged: it has one kind of line ends, and no other control characters than tabs.
pub(crate) fn survives_text_area(text: &str) -> bool {
    let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut characters = text.split(line_end).flat_map(str::chars);
    characters.all(|c| c == '\t' || !c.is_control())
}

/// Returns a value as text, if a text area keeps all of its bytes.
pub(crate) fn check_value(value: &[u8]) -> Result<&str> {
    let is_plain = |text: &&str| text.len() <= VALUE_BYTES_MAX && survives_text_area(text);
    match str::from_utf8(value).ok().filter(is_plain) {
        Some(text) if has_signing_keys(text) => Err(failure(
            403,
            t(
                "this value can have signing keys: change it with `catena etcdctl`",
                "此值可能含有签名密钥：请用 `catena etcdctl` 修改",
            ),
        )),
        Some(text) => Ok(text),
        None => Err(invalid(t(
            "the console edits only text of up to 256 KiB with one kind of line end; use `catena etcdctl`",
            "控制台只能编辑不超过 256 KiB 且换行符一致的文本；请使用 `catena etcdctl`",
        ))),
    }
}

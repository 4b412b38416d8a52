//! Permissions of a role: the keys that they cover, and how they are printed.

use bytes::Bytes;
use catena_api::etcd::{
    authpb::{Permission, permission::Type},
    etcdserverpb::AuthRoleGetResponse,
};
use catena_client::request::prefix_end;
use prost::Message;

use crate::{
    failure::Failure,
    output::{Json, Object, Response, Text, Unsupported},
};

/// The end of a range without a limit.
const NO_LIMIT: &[u8] = b"\0";

/// The first key and the range end that the arguments of a command describe.
pub(super) fn key_range(
    keys: &[String],
    prefix: bool,
    from_key: bool,
) -> Result<(Bytes, Bytes), Failure> {
    if prefix && from_key {
        return Err(Failure::arguments(
            "--from-key and --prefix flags are mutually exclusive",
        ));
    }

    let bytes = |text: &String| Bytes::copy_from_slice(text.as_bytes());
    let unlimited = Bytes::from_static(NO_LIMIT);
    match (keys, prefix || from_key) {
        ([], _) => Err(Failure::arguments("key is missing")),
        ([key, ..], true) if key.is_empty() => Ok((unlimited.clone(), unlimited)),
        ([key, ..], false) if key.is_empty() => Ok((unlimited, Bytes::new())),
        ([key], false) => Ok((bytes(key), Bytes::new())),
        ([key], true) if prefix => Ok((bytes(key), prefix_end(key.as_bytes()))),
        ([key], true) => Ok((bytes(key), unlimited)),
        ([key, end, ..], false) => Ok((bytes(key), bytes(end))),
        (_, true) => {
            let flag = if prefix { "--prefix" } else { "--from-key" };
            Err(Failure::arguments(format!(
                "unexpected endkey argument with {flag} flag"
            )))
        }
    }
}

/// The line that confirms the revocation of a permission.
pub(super) fn revoked_line(role: &str, key: &[u8], range_end: &[u8]) -> String {
    // An argument cannot contain a zero byte, so this is the empty argument; see `key_range`.
    let key = if key == b"\0" { &[] } else { key };
    let (key, end) = (
        String::from_utf8_lossy(key),
        String::from_utf8_lossy(range_end),
    );
    match range_end {
        b"" => format!("Permission of key {key} is revoked from role {role}"),
        NO_LIMIT => {
            format!("Permission of range [{key}, <open ended> is revoked from role {role}")
        }
        _ => format!("Permission of range [{key}, {end}) is revoked from role {role}"),
    }
}

/// The response to `role get`.
pub(super) struct RoleDetails {
    /// The name of the role.
    pub(super) role: String,
    /// Its permissions.
    pub(super) response: AuthRoleGetResponse,
}

impl RoleDetails {
    fn lines(&self, text: &mut Text, title: &str, kind: Type) {
        text.line(title);
        if self.role == "root" && self.response.perm.is_empty() {
            return text.line("\t[, <open ended>");
        }
        let covers =
            |permission: &&Permission| [kind, Type::Readwrite].contains(&permission.perm_type());
        for permission in self.response.perm.iter().filter(covers) {
            text.line(permission_line(permission));
        }
    }
}

fn permission_line(permission: &Permission) -> Vec<u8> {
    let (key, end) = (&permission.key[..], &permission.range_end[..]);
    let range = match end {
        b"" => return [&b"\t"[..], key].concat(),
        NO_LIMIT => [&b"\t["[..], key, b", <open ended>"].concat(),
        end => [&b"\t["[..], key, b", ", end, b")"].concat(),
    };
    match !key.is_empty() && prefix_end(key) == end {
        true => [&range[..], b" (prefix ", key, b")"].concat(),
        false => range,
    }
}

impl Response for RoleDetails {
    fn simple(&self, text: &mut Text) {
        text.line(format!("Role {}", self.role));
        self.lines(text, "KV Read:", Type::Read);
        self.lines(text, "KV Write:", Type::Write);
    }

    fn json(&self, _hex: bool) -> String {
        let permissions = self.response.perm.iter().map(|permission| {
            Object::default()
                .optional("permType", permission.perm_type)
                .optional("key", &permission.key)
                .optional("range_end", &permission.range_end)
        });
        Object::default()
            .optional("header", self.response.header)
            .optional("perm", permissions.collect::<Vec<_>>())
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.response.header);
        for permission in &self.response.perm {
            // Two spaces, as in etcdctl.
            let kind = permission.perm_type().as_str_name();
            text.line(format!("\"PermType\" :  {kind}"));
            text.quoted("Key", &permission.key);
            text.quoted("RangeEnd", &permission.range_end);
        }
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.response.encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revoked_empty_key_is_printed_as_given() {
        let (key, end) = key_range(&[String::new()], false, true).unwrap();
        let expected = "Permission of range [, <open ended> is revoked from role r";
        assert_eq!(revoked_line("r", &key, &end), expected);
    }
}

//! Hides the secrets in spans and log lines, and keeps all other text.

use std::{borrow::Cow, collections::HashMap};

use super::forms;
pub use super::forms::names_secret;

/// The text in place of a secret.
pub const HIDDEN: &str = "(hidden)";

/// The attributes that can have a command of Redis.
const STATEMENTS: [&str; 4] = ["db.statement", "db.query.text", "redis.args", "redis.query"];

/// The most keys that are remembered.
const KNOWN_MAX: usize = 1000;

/// Remembers which keys name a secret, because most spans of a request share their keys.
#[derive(Default)]
pub struct Secrets(HashMap<String, bool>);

impl Secrets {
    /// The value of an attribute without its secrets. It is borrowed if it has none.
    pub fn hide<'a>(&mut self, key: &str, value: &'a str) -> Cow<'a, str> {
        let is_secret = self.0.get(key).copied().unwrap_or_else(|| {
            let is_secret = names_secret(key);
            if self.0.len() < KNOWN_MAX {
                self.0.insert(key.to_owned(), is_secret);
            }
            is_secret
        });
        match is_secret && !forms::is_count(key, value) {
            true => HIDDEN.to_owned().into(),
            false => replace(value, STATEMENTS.contains(&key)),
        }
    }
}

/// A text, such as a name or an error message, without the known forms of secrets.
pub fn without_secrets(text: &str) -> Cow<'_, str> {
    replace(text, false)
}

fn replace(text: &str, is_statement: bool) -> Cow<'_, str> {
    let (mut result, mut copied) = (String::new(), 0);
    while let Some(secret) = forms::next(text, copied, is_statement) {
        result.extend([&text[copied..secret.start], HIDDEN]);
        copied = secret.end;
    }
    match copied {
        0 => text.into(),
        _ => (result + &text[copied..]).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `«` and `»` enclose what must be hidden.
    #[test]
    fn known_forms_are_hidden_and_other_text_stays() {
        #[rustfmt::skip]
        let cases = [
            ("url.full", "https://shop.test/users?email=ann@mail.test"),
            ("url.full", "https://cdn.test:8443/logo@2x.png"),
            ("url.full", "https://«ann:p@ss»@a/b@c?page=2&access_token=«x»&sig=«y»#top"),
            ("url.query", "key=«x»&sort=token&next=%2Fa%3Ftoken%3D«x»"),
            ("note", "Get \"postgres://«u:p/w»@h/db\": no /a?b=1, ann@b.c, é"),
            ("note", "dial «root:pw»@tcp(db:3306)/shop"),
            ("note", "Server=db;User Id=sa;Password=«x y»;Timeout=3"),
            ("note", r#"{"user":"ann","password":"«a \"b»","max_tokens":100,"pwd":«1234»}"#),
            ("note", r#"body "{\"apiKey\": \"«x»\"}""#),
            ("note", "Authorization: «Digest a=b, c=d»\nAccept: */*"),
            ("note", "Cookie: «a=b; c=d»"),
            ("note", "Bearer «hush»"),
            ("note", "sent Basic «YW5uOnB3» and Bearer «a1b2c3d4»"),
            ("note", "missing Bearer token in Basic authentication; invalid token: expired"),
            ("note", "auth failed for ann; the password is too short; token-ttl=5 cache key=a"),
            ("note", "«eyJhbGciOiJIUzI1NiJ9.e30.c2ln» «AKIAIOSFODNN7EXAMPLE» «$2b$10$abc/def»"),
            ("note", "key «-----BEGIN PRIVATE KEY-----\nabc\n-----END PRIVATE KEY-----»."),
            ("note", "AUTH «ann pw»"),
            ("process.command_line", "java -Ddb.password=«x» -jar token-service.jar --api-key «y» --no-password -v"),
            ("process.command_args", r#"["run","--secret-access-key","«x»","--token-file","/a"]"#),
            ("db.statement", "hello 3 auth «default plum42»\nGET auth\nauth «plum42»"),
            ("db.statement", "CONFIG SET requirepass «x»"),
            ("db.statement", "ACL SETUSER ann «on >x»"),
            ("db.query.text", "SELECT auth FROM tokens WHERE password = ? OR token=$1 OR pwd = '«it''s»'"),
            ("db.query.text", "CREATE USER a IDENTIFIED BY '«x»'; ALTER ROLE b PASSWORD '«y»'"),
            ("http.request.header.Cookie", "«a=b»"),
            ("url.full", "https://a/?user[password]=«x»&u%5Bpwd%5D=«y»&code=12&code=«4f0AeanS0b1234567890abc»&a=1"),
            ("url.full", "https://a/b;jsessionid=«x» https://hooks.slack.com/«services/T/B/x» api.telegram.org/«bot1:x»/send"),
            ("http.headers", "Cookie=[«a=1; SESSION=x»]\nAuthorization=[«Token x»]\nAccept=[*/*]"),
            ("note", r#"{"password":[«"a]","b"»],"c":1} <a><password>«x y»</password></a> usage: <token> <file>"#),
            ("note", "jdbc:oracle:thin:«scott/x»@db:1521 AccountName=a;AccountKey=«x==»;B=1 curl -s -u «a:x» b"),
            ("db.query.text", "CREATE USER a IDENTIFIED WITH mysql_native_password BY '«x»'"),
            ("note", "Bearer token missing. Unexpected token: '<' at line 3"),
            ("llm.token_count.prompt", "5"),
            ("gen_ai.usage.input_tokens", "120"),
            ("token.type", "refresh"),
        ];

        for (key, marked) in cases {
            let parts = marked.split(['«', '»']).enumerate();
            let expected: String = parts.map(|(at, it)| [it, HIDDEN][at % 2]).collect();
            let mut secrets = Secrets::default();
            assert_eq!(secrets.hide(key, &marked.replace(['«', '»'], "")), expected);
            assert_eq!(secrets.hide(key, &expected), expected);
        }
    }
}

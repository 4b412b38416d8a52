//! `catena ctl auth`: accounts, keys and tokens for authentication.

use std::{
    io::{self, BufRead, IsTerminal, Read, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catena_app::{
    AuthSource,
    auth::{self, Account, Accounts, AuthSettings, ProgramTokens},
    module::{CONFIG_KEY_VARIABLE, parse, table},
};
use catena_client::Kv;
use catena_config::Format;
use catena_member_cli::server::shell_quoted;
use catena_telemetry::log::timestamp;
use catena_terminal::HiddenInput;
use tokio::time::timeout;

use super::{
    audit,
    private_file::create_private_file,
    secrets::{end_sessions, replace_secrets},
};

/// The variable for `--auth`. `CATENA_AUTH` would also apply to services that start in the same shell.
pub const AUTH_VARIABLE: &str = "CATENA_CTL_AUTH";

/// The longest password.
const PASSWORD_BYTES_MAX: usize = 1024;

/// The longest name that `POST /auth/login` accepts.
const NAME_CHARS_MAX: usize = 128;

/// The longest token.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// How long `token` waits for the store to list the token.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

/// Subcommands of `catena ctl auth`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Create a settings file with a new key; only the owner can read the file
    ///
    /// With `--auth FILE`, services use these settings and require a token.
    Init {
        /// The file to create, such as auth.yaml; it must not exist yet
        file: PathBuf,
        /// Name of the issuer in tokens, usually the URL of the gateway
        #[arg(long, value_name = "NAME", default_value = "catena")]
        issuer: String,
    },
    /// Create or replace an account, with the password on standard input; a change revokes its tokens
    Put {
        /// Name to log in with
        name: String,
        /// A scope of the account, such as `admin`; can be repeated, or be a list with commas
        #[arg(long = "scope", value_name = "SCOPE")]
        scopes: Vec<String>,
        /// Change only the scopes of an existing account; standard input is not read
        #[arg(long, conflicts_with = "reuse_name")]
        keep_password: bool,
        /// Accept the name of a deleted account, and so take over its orders and other data
        #[arg(long)]
        reuse_name: bool,
    },
    /// List the accounts and their scopes
    Ls,
    /// Delete an account, and revoke its tokens
    Rm {
        /// Name of the account
        name: String,
    },
    /// Print a token for a program that does not log in, such as Prometheus
    Token {
        /// Name of the program, which becomes the subject of the token
        subject: String,
        /// A scope of the token, such as `metrics`; can be repeated, or be a list with commas
        #[arg(long = "scope", value_name = "SCOPE")]
        scopes: Vec<String>,
        /// How long the token is valid
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = catena_text::duration)]
        ttl: Duration,
        /// Accept the name of a deleted account, and so take over its orders and other data
        #[arg(long)]
        reuse_name: bool,
        #[command(flatten)]
        source: Source,
    },
    /// List the valid tokens that `token` has printed
    Tokens {
        /// List only the tokens of this subject
        #[arg(long, value_name = "NAME")]
        subject: Option<String>,
    },
    /// Print the settings without their private keys, for services that only verify tokens
    ///
    /// Save the output as a file for `--auth FILE`, or publish it for `--auth store`.
    Public {
        /// Print this URL instead of the keys, so that services fetch new keys automatically; a
        /// gateway publishes its keys at /.well-known/jwks.json
        #[arg(long, value_name = "URL")]
        jwks_url: Option<String>,
        #[command(flatten)]
        source: Source,
    },
    /// Revoke the token on standard input, and all tokens of the same login
    Revoke {
        /// Revoke all tokens issued to this program or account so far; standard input is not read
        #[arg(long, value_name = "NAME")]
        subject: Vec<String>,
    },
    /// Replace the random secrets that Catena's processes share through the store
    ///
    /// One of them fetches backups. A process that reaches the store refuses the old values within seconds.
    ReplaceSecrets {
        /// Also end all sessions, so that every account must log in again
        #[arg(long)]
        sessions: bool,
    },
}

// Where the settings are. A doc comment would replace the help text of the subcommands.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Source {
    /// The settings with the key: a file, or `store` for the configuration documents of the
    /// application named `auth`
    #[arg(long, value_name = "FILE", env = AUTH_VARIABLE, default_value = "store")]
    auth: String,
    /// File with the keys that decrypt sealed values in documents
    #[arg(long, value_name = "FILE", env = "CATENA_CONFIG_KEYS")]
    config_keys: Option<String>,
}

impl Source {
    /// Reads the settings, and prints their warnings.
    async fn read(&self, kv: Arc<dyn Kv>, namespace: &str) -> Result<AuthSettings> {
        let keys = parse::keyring(
            self.config_keys.as_deref(),
            std::env::var(CONFIG_KEY_VARIABLE).ok().as_deref(),
        )
        .map_err(anyhow::Error::msg)?;
        let source = AuthSource::parse(&self.auth).context("--auth must not be empty")?;
        let settings = source.read(kv, namespace, keys).await;
        let settings = settings.context("cannot read the settings for authentication")?;
        for (key, message) in settings.warnings() {
            crate::print_to_stderr(format_args!("warning: auth.{key}: {message}"));
        }
        Ok(settings)
    }
}

impl Command {
    /// Whether the command needs the store. `token` and `public` do not if the settings are in a file.
    pub(crate) fn needs_store(&self) -> bool {
        match self {
            Self::Init { .. } => false,
            Self::Put { .. }
            | Self::Ls
            | Self::Rm { .. }
            | Self::Tokens { .. }
            | Self::Revoke { .. }
            | Self::ReplaceSecrets { .. } => true,
            Self::Token { source, .. } | Self::Public { source, .. } => {
                AuthSource::parse(&source.auth) == Some(AuthSource::Store)
            }
        }
    }
}

/// Creates a settings file.
pub(crate) fn init(file: &Path, issuer: &str) -> Result<()> {
    ensure!(!issuer.is_empty(), "--issuer must not be empty");
    ensure!(
        Format::of_file(&file.to_string_lossy()) == Some(Format::Yaml),
        "the settings are written in YAML, so the name of the file must end in .yaml or .yml"
    );
    let text = AuthSettings::template(issuer).map_err(anyhow::Error::msg)?;
    create_private_file(file, &text)?;
    crate::print(&format!(
        "{}: created settings with a new key\n\nNext:\n  catena ctl auth put NAME --scope admin    (reads the password from standard input)\n  \
         catena run gateway --auth {}",
        file.display(),
        shell_quoted(file)
    ));
    Ok(())
}

/// Runs a subcommand.
pub(crate) async fn run(kv: Arc<dyn Kv>, namespace: &str, command: Command) -> Result<()> {
    let accounts = Accounts::new(kv.clone(), namespace);
    let tokens = ProgramTokens::new(kv.clone(), namespace);
    match command {
        Command::Init { .. } => {}
        Command::Put {
            name,
            scopes,
            keep_password,
            reuse_name,
        } => {
            ensure!(!name.trim().is_empty(), "the name must not be empty");
            ensure!(
                name.chars().count() <= NAME_CHARS_MAX,
                "the name is longer than {NAME_CHARS_MAX} characters, so it could not log in"
            );
            if !reuse_name
                && !keep_password
                && accounts.is_deleted(&name).await.map_err(with_causes)?
            {
                return Err(deleted_name(&name));
            }
            let scopes = split_scopes(&scopes);
            let account = Account { name, scopes };
            let has_changed = if keep_password {
                accounts.set_scopes(&account).await
            } else {
                let password = read_secret("password", PASSWORD_BYTES_MAX)?;
                accounts.put_if_changed(&account, password).await
            };
            let outcome = if has_changed.map_err(with_causes)? {
                "saved"
            } else {
                "unchanged"
            };
            crate::print(&format!("{}: {outcome}", account.name));
        }
        Command::Ls => {
            let mut rows = vec![["NAME", "SCOPES"].map(str::to_owned)];
            let accounts = accounts.list().await.map_err(with_causes)?;
            rows.extend(
                accounts
                    .into_iter()
                    .map(|account| [account.name, account.scopes.join(" ")]),
            );
            crate::print(table(&rows).trim_end());
        }
        Command::Rm { name } => match accounts.delete(&name).await.map_err(with_causes)? {
            true => crate::print(&format!("{name}: deleted")),
            false => bail!(
                "there is no account {name:?}; `catena ctl auth ls` lists all accounts, and \
                 `catena ctl auth revoke --subject` ends the tokens of any name"
            ),
        },
        Command::Token {
            subject,
            scopes,
            ttl,
            reuse_name,
            source,
        } => {
            ensure!(ttl.as_secs() > 0, "--ttl must be at least 1s");
            let settings = source.read(kv.clone(), namespace).await?;
            let scopes = split_scopes(&scopes);
            let is_deleted = timeout(LISTING_TIMEOUT / 2, accounts.is_deleted(&subject));
            let signed = tokens.sign(&settings, &subject, &scopes, ttl);
            let (is_deleted, signed) =
                tokio::join!(is_deleted, timeout(LISTING_TIMEOUT / 2, signed));
            if !reuse_name && matches!(is_deleted, Ok(Ok(true))) {
                return Err(deleted_name(&subject));
            }

            let token = match signed {
                Ok(Ok(token)) => token,
                // Tokens are also signed before the store runs.
                _ => settings.sign(&subject, &scopes, ttl).map_err(with_causes)?,
            };
            if add_to_list(&tokens, &token, &subject, &scopes).await {
                audit::report_done(&*kv, "ctl-auth-token", &subject, &scopes.join(" ")).await;
            }
            crate::print(&token);
        }
        Command::Tokens { subject } => print_tokens(&tokens, subject.as_deref()).await?,
        Command::Public { jwks_url, source } => {
            let settings = source.read(kv, namespace).await?;
            let file = settings.public_file(jwks_url.as_deref());
            crate::print(&file.map_err(with_causes)?);
        }
        Command::ReplaceSecrets { sessions } => {
            replace_secrets(&*kv, namespace).await?;
            if sessions {
                end_sessions(&*kv, namespace).await?;
            }
            audit::report_done(&*kv, "ctl-auth-replace-secrets", namespace, "").await;
        }
        Command::Revoke { subject } if !subject.is_empty() => {
            for name in &subject {
                refuse_user_id(&accounts, &tokens, name).await?;
            }
            revoke_subjects(&tokens, &subject).await?;
            for name in &subject {
                audit::report_done(&*kv, "ctl-auth-revoke", name, "").await;
            }
        }
        Command::Revoke { .. } => {
            let token = read_secret("token", TOKEN_BYTES_MAX)?;
            let revoked = auth::revoke(&*kv, namespace, &token).await;
            revoked.map_err(with_causes)?;
            let subject = ProgramTokens::subject_of(&token).unwrap_or_default();
            audit::report_done(&*kv, "ctl-auth-revoke", &subject, "one token").await;
            crate::print("the token is revoked");
        }
    }
    Ok(())
}

fn deleted_name(name: &str) -> anyhow::Error {
    anyhow!(
        "{name:?} is the name of a deleted account, and services may still keep its orders and other \
         data: choose another name, or add --reuse-name to take that data over"
    )
}

/// Returns whether the token is listed. A failure is only a warning, because tokens are also signed before the store runs.
async fn add_to_list(
    tokens: &ProgramTokens,
    token: &str,
    subject: &str,
    scopes: &[String],
) -> bool {
    let cause = match timeout(LISTING_TIMEOUT, tokens.add(token, subject, scopes)).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => with_causes(error).to_string(),
        Err(_elapsed) => "the store does not answer".to_owned(),
    };
    crate::print_to_stderr(format_args!(
        "warning: `catena ctl auth tokens` may not list this token ({cause}); it is valid, and can be revoked"
    ));
    false
}

async fn print_tokens(tokens: &ProgramTokens, subject: Option<&str>) -> Result<()> {
    let mut rows = vec![["SUBJECT", "SCOPES", "ISSUED", "EXPIRES", "ID"].map(str::to_owned)];
    for token in tokens.list(subject).await.map_err(with_causes)? {
        let times = [token.issued_ms / 1000, token.expires.unsigned_abs()];
        let [issued, expires] =
            times.map(|secs| timestamp(Duration::from_secs(secs)).replace(".000000", ""));
        rows.push([
            token.subject,
            token.scopes.join(" "),
            issued,
            expires,
            token.id,
        ]);
    }
    crate::print(table(&rows).trim_end());
    Ok(())
}

/// Logs show `ISSUER|SUBJECT`. Revoking that text would succeed, and end no token.
async fn refuse_user_id(accounts: &Accounts, tokens: &ProgramTokens, name: &str) -> Result<()> {
    let Some((_issuer, subject)) = name.split_once('|') else {
        return Ok(());
    };
    let all_accounts = accounts.list().await.map_err(with_causes)?;
    let listed = tokens.list(Some(name)).await.map_err(with_causes)?;
    ensure!(
        all_accounts.iter().any(|account| account.name == name) || !listed.is_empty(),
        "no account or program is named {name:?}; if Catena has issued the tokens, leave out the \
         issuer: --subject {}; tokens of other issuers can only be revoked one by one",
        shell_quoted(subject)
    );
    Ok(())
}

async fn revoke_subjects(tokens: &ProgramTokens, subjects: &[String]) -> Result<()> {
    ensure!(
        !subjects.iter().any(String::is_empty),
        "--subject must not be empty"
    );
    for subject in subjects {
        let listed = match tokens.revoke_subject(subject).await.map_err(with_causes)? {
            0 => "none was listed, so check the spelling".to_owned(),
            count => format!("{count} listed"),
        };
        crate::print(&format!(
            "{subject}: all tokens and sessions are revoked ({listed}), except those of other issuers"
        ));
    }
    Ok(())
}

/// The scopes in the values of `--scope`, which commas or spaces separate.
fn split_scopes(values: &[String]) -> Vec<String> {
    let lists = values.iter().flat_map(|value| catena_text::list(value));
    let scopes = lists.flat_map(str::split_whitespace);
    scopes.map(str::to_owned).collect()
}

/// Reads a password or a token from standard input, without the line end. Error messages call it
/// `name`.
pub(crate) fn read_secret(name: &str, bytes_max: usize) -> Result<String> {
    let stdin = io::stdin();
    let is_terminal = stdin.is_terminal();
    let mut input = stdin.lock().take(input_bytes_max(bytes_max) as u64 + 1);
    let mut bytes = Vec::new();
    let read = match is_terminal {
        true => read_hidden_line(name, &mut input, &mut bytes),
        false => input.read_to_end(&mut bytes),
    };
    read.with_context(|| format!("cannot read the {name} from standard input"))?;
    parse_secret(name, &bytes, bytes_max)
}

/// Asks for a line. The terminal does not show what is typed.
fn read_hidden_line(
    name: &str,
    input: &mut impl BufRead,
    bytes: &mut Vec<u8>,
) -> io::Result<usize> {
    let _reader_gone = write!(io::stderr(), "{name}: ");
    let Some(hidden) = HiddenInput::start() else {
        return input.read_until(b'\n', bytes);
    };
    let read = hidden.read_line(input, bytes);
    crate::print_to_stderr("");
    read
}

/// The size of the longest secret in UTF-16, with a byte-order mark and a line end.
fn input_bytes_max(bytes_max: usize) -> usize {
    2 * (bytes_max + 3)
}

fn parse_secret(name: &str, bytes: &[u8], bytes_max: usize) -> Result<String> {
    let too_long = || format!("the {name} is longer than {bytes_max} bytes");
    // The input may end within a character, which would be reported as invalid text.
    ensure!(bytes.len() <= input_bytes_max(bytes_max), too_long());
    let text = catena_text::secret(bytes);
    let text = text.with_context(|| format!("the {name} is not valid text"))?;
    ensure!(!text.is_empty(), "the {name} must not be empty");
    ensure!(text.len() <= bytes_max, too_long());
    Ok(text)
}

/// Converts an error of a service. The message also names the causes, which services only log.
fn with_causes(error: catena_app::Error) -> anyhow::Error {
    match error.causes() {
        Some(causes) => anyhow::Error::msg(format!("{}: {causes}", error.message())),
        None => anyhow::Error::msg(error.message().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_secrets_are_reported_with_their_cause() {
        let parse = |text: &str| parse_secret("password", text.as_bytes(), 4);
        assert_eq!(parse("abcd\r\n").unwrap(), "abcd");
        for (text, expected) in [
            ("\n", "the password must not be empty"),
            ("abcde", "the password is longer than 4 bytes"),
            ("äöüäöüäöü", "the password is longer than 4 bytes"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), expected);
        }
    }
}

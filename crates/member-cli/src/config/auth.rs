//! The flags of authentication.

use catena_server::AuthConfig;

use super::{notice::Notice, values::FlagValues};

/// Converts the flags, and reads the keys that they name. The error is a message for the user.
pub(super) fn settings(
    values: &FlagValues,
    notices: &mut Vec<Notice>,
) -> Result<AuthConfig, String> {
    let config = AuthConfig::default()
        .with_certificate_users(values.bool("client-cert-auth"))
        .with_token_ttl_secs(values.uint("auth-token-ttl"))
        .with_tokens(values.text("auth-token"))
        .map_err(|error| format!("invalid --auth-token: {error}"))?;
    // etcd starts with the default cost too.
    let with_cost = config.clone().with_bcrypt_cost(values.uint("bcrypt-cost"));
    Ok(with_cost.unwrap_or_else(|_| {
        notices.push(Notice::NoEffect {
            flag: "bcrypt-cost".to_owned(),
            why: "the cost must be between 4 and 31; the default of 10 is used",
        });
        config
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse;

    fn read(flags: &str) -> Result<(AuthConfig, Vec<Notice>), String> {
        let arguments: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
        let mut notices = Vec::new();
        let config = settings(
            &parse::command_line(&arguments).unwrap().values,
            &mut notices,
        )?;
        Ok((config, notices))
    }

    #[test]
    fn flags_are_applied() {
        let expected = AuthConfig::default().with_token_ttl_secs(7).with_tokens("");
        let expected = expected.unwrap().with_bcrypt_cost(12).unwrap();
        let read = read("--auth-token= --auth-token-ttl=7 --bcrypt-cost=12");
        assert_eq!(read, Ok((expected, Vec::new())));
    }

    #[test]
    fn invalid_cost_gives_a_warning_and_the_default() {
        for cost in [3, 32] {
            let (config, notices) = read(&format!("--bcrypt-cost={cost}")).unwrap();
            assert_eq!((config, notices.len()), (AuthConfig::default(), 1));
        }
    }

    #[test]
    fn invalid_token_settings_name_the_cause() {
        for (value, cause) in [
            ("paseto", "unknown token type \"paseto\""),
            ("simple,ttl=1m", "only the type jwt has options"),
            ("jwt", "sign-method is missing"),
            ("jwt,sign-method=RS256,key=a", "unknown option \"key\""),
            ("jwt,ttl=1m,ttl=2m", "ttl is given twice"),
            (
                "jwt,sign-method=RS256,ttl=soon",
                "ttl=soon is not a duration",
            ),
            (
                "jwt,sign-method=RS256,pub-key=/missing.pem",
                "cannot read /missing.pem",
            ),
        ] {
            let error = read(&format!("--auth-token={value}")).unwrap_err();
            assert!(
                error.starts_with("invalid --auth-token: ") && error.contains(cause),
                "{error}"
            );
        }
    }
}

//! Hides the secrets in the values of settings. A value can be invalid, because errors show it.

/// Endpoints without their users and passwords.
pub fn without_users(endpoints: &str) -> String {
    // A user without a scheme after a comma is probably the rest of a password with a comma.
    let mut others = catena_text::list(endpoints).skip(1);
    if others.any(|url| url.contains('@') && !url.contains("://")) {
        return catena_text::without_user(endpoints);
    }
    let endpoints = catena_text::list(endpoints).map(catena_text::without_user);
    endpoints.collect::<Vec<_>>().join(",")
}

/// Replaces the password in `scheme://user:password@host/database?password=…` with stars.
pub fn without_password(url: &str) -> String {
    let shown = without_login_password(url).unwrap_or_else(|| url.to_owned());
    let Some((address, parameters)) = shown.split_once('?') else {
        return shown;
    };
    let parameters = parameters
        .split('&')
        .map(|pair| match pair.split_once('=') {
            Some((name, _)) if super::mentions_secret(name) => {
                format!("{name}=***")
            }
            _ => pair.to_owned(),
        });
    format!("{address}?{}", parameters.collect::<Vec<_>>().join("&"))
}

/// Like [`without_password`], for URLs that are separated by commas. A password can contain a comma
/// by mistake, so a new URL begins only at a scheme.
pub fn without_passwords(urls: &str) -> String {
    let mut list: Vec<String> = Vec::new();
    for part in urls.split(',') {
        match list.last_mut() {
            Some(last) if !part.contains("://") => *last = format!("{last},{part}"),
            Some(_) | None => list.push(part.to_owned()),
        }
    }
    list.iter()
        .map(|url| without_password(url))
        .collect::<Vec<_>>()
        .join(",")
}

/// Replaces a secret with stars, if it is set.
pub fn hidden(secret: &str) -> String {
    if secret.is_empty() { "" } else { "***" }.to_owned()
}

/// Replaces the password before the host, if there is one.
fn without_login_password(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let before_parameters = rest.split('?').next()?;
    // A password must not contain `/` or `?`, but errors show invalid URLs too. Text after the
    // first colon that is not a port is then the beginning of a password.
    let has_password = || {
        let authority = before_parameters.split('/').next()?;
        let (_, port) = authority.split_once(':')?;
        let is_port = port.bytes().all(|byte| byte.is_ascii_digit());
        (!is_port).then(|| rest.rfind('@'))?
    };
    // An `@` in the parameters ends a password too, unless it is in the value of one.
    let is_in_value = |at: &usize| {
        let parameter = rest[..*at].rsplit(['?', '&']).next().unwrap_or_default();
        *at > before_parameters.len() && parameter.contains('=')
    };
    let mut signs = rest.rmatch_indices('@').map(|(at, _)| at);
    let at = signs.find(|at| !is_in_value(at)).or_else(has_password)?;
    let (user, _password) = rest[..at].split_once(':')?;
    Some(format!("{scheme}://{user}:***{}", &rest[at..]))
}

/// Keeps only the scheme and the host of a URL. Webhooks have their tokens in the path or the query.
pub fn without_path(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let port = authority.rfind(':').filter(|_| !authority.ends_with(']'));
    let host = &authority[..port.unwrap_or(authority.len())];
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    let is_web = matches!(scheme, "http" | "https");
    match is_web && !rest.contains('@') && authority.chars().all(is_plain) {
        true => format!("{scheme}://{host}/***"),
        false => hidden(url),
    }
}

/// Like [`without_path`], for URLs that are separated by commas.
pub fn without_paths(urls: &str) -> String {
    Vec::from_iter(catena_text::list(urls).map(without_path)).join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn secret_parameters_of_a_url_are_hidden() {
        let shown = super::without_password("x://h/d?sslPassword=S3&token=S3&sslmode=require");
        assert_eq!(shown, "x://h/d?sslPassword=***&token=***&sslmode=require");
    }

    #[test]
    fn password_with_a_question_mark_is_hidden() {
        for password in ["12?S3", "?S3", "S3@a?S3", "S3?a=S3"] {
            let shown = super::without_password(&format!("x://u:{password}@h/d"));
            assert_eq!(shown, "x://u:***@h/d");
        }
        let without_one = "x://h:5432/d?user=a@b";
        assert_eq!(super::without_password(without_one), without_one);
    }

    #[test]
    fn webhooks_show_only_their_host() {
        let urls = "https://a/S3,http://b?S3,http://u:S3/@c,S3,http://d:80/S3,http://[::1]";
        let shown = "https://a/***,http://b/***,***,***,http://d/***,http://[::1]/***";
        assert_eq!(super::without_paths(urls), shown);
    }
}

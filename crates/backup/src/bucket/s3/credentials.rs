//! [`Credentials`]: the keys in the URL, or those that Amazon's own tools would find.

use std::{collections::HashMap, env, path::PathBuf, time::Duration};

use bytes::Bytes;
use catena_middleware::web_client::{WebClient, WebOptions};
use catena_tls::Trust;
use http::{Request, Response};
use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, IMDSv2CredentialProvider, StaticCredentialProvider,
};
use reqsign_core::{
    Context, Env, Error, FileRead, HttpSend, OsEnv, ProvideCredential, Result, Sleep,
};
use tokio::time::{sleep, timeout};

use super::crypto::Ring;
use crate::bucket::Address;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const NOT_FOUND: &str = "the bucket needs KEY:SECRET@ in its URL, AWS_ACCESS_KEY_ID and \
    AWS_SECRET_ACCESS_KEY, a profile in ~/.aws/credentials, or a role; for the role of this machine, \
    add instance-role=true";

#[derive(Debug)]
pub(super) struct Credentials {
    in_url: Option<StaticCredentialProvider>,
    uses_instance_role: bool,
}

impl Credentials {
    pub(super) fn new(address: &Address) -> Self {
        let keys = address.credentials.as_ref();
        Self {
            in_url: keys.map(|(key, secret)| StaticCredentialProvider::new(key, secret)),
            uses_instance_role: address.uses_instance_role,
        }
    }

    /// The roles are asked one by one. The library's own order hides their errors, and goes on with
    /// another identity.
    async fn find(&self, context: &Context) -> Result<Option<Credential>> {
        let mut found = None;
        if variable("AWS_ACCESS_KEY_ID").is_none() {
            found = AssumeRoleWithWebIdentityCredentialProvider::new()
                .provide_credential(context)
                .await?;
        }

        if found.is_none() {
            let keys = DefaultCredentialProvider::builder()
                .no_web_identity()
                .no_ecs()
                .no_imds();
            found = keys.build().provide_credential(context).await?;
        }
        if found.is_none()
            && let Some(profile) = variable("AWS_PROFILE")
        {
            let problem =
                format!("AWS_PROFILE is {profile}, but ~/.aws has no keys for that profile");
            return Err(Error::config_invalid(problem));
        }

        if found.is_none() {
            found = ECSCredentialProvider::new()
                .provide_credential(context)
                .await?;
        }
        if found.is_none() && self.uses_instance_role {
            found = IMDSv2CredentialProvider::new()
                .provide_credential(context)
                .await?;
        }
        Ok(found)
    }
}

impl ProvideCredential for Credentials {
    type Credential = Credential;

    async fn provide_credential(&self, context: &Context) -> Result<Option<Credential>> {
        if let Some(keys) = &self.in_url {
            return keys.provide_credential(context).await;
        }
        let found = Box::pin(self.find(context)).await?;
        found
            .ok_or_else(|| Error::config_invalid(NOT_FOUND))
            .map(Some)
    }
}

/// A variable of the environment. Charts set empty ones, and secrets often end with a line break.
pub(super) fn variable(name: &str) -> Option<String> {
    let value = catena_text::trim(&env::var(name).ok()?).to_owned();
    (!value.is_empty()).then_some(value)
}

/// Lets reqsign use the files, the variables and the network of this machine.
pub(super) fn context(trust: Option<Trust>, region: Option<String>) -> Context {
    let machine = Machine { trust, region };
    Context::new()
        .with_env(machine.clone())
        .with_crypto(Ring)
        .with_file_read(machine.clone())
        .with_sleep(machine.clone())
        .with_http_send(machine)
}

#[derive(Clone, Debug)]
struct Machine {
    trust: Option<Trust>,
    /// Replaces `AWS_REGION`.
    region: Option<String>,
}

impl Env for Machine {
    fn var(&self, name: &str) -> Option<String> {
        match name {
            "AWS_REGION" => self.region.clone(),
            _ => variable(name),
        }
    }

    fn vars(&self) -> HashMap<String, String> {
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let names = names.chain(["AWS_REGION".to_owned()]);
        names
            .filter_map(|name| Some((name.clone(), self.var(&name)?)))
            .collect()
    }

    fn home_dir(&self) -> Option<PathBuf> {
        OsEnv.home_dir()
    }
}

impl FileRead for Machine {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        let text = catena_text::read_file(std::path::Path::new(path));
        let text = text
            .map_err(|error| Error::unexpected(format!("cannot read {path}")).with_source(error))?;
        Ok(text.into_bytes())
    }
}

impl Sleep for Machine {
    async fn sleep(&self, duration: Duration) -> Result<()> {
        sleep(duration).await;
        Ok(())
    }
}

impl HttpSend for Machine {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        // For the role of a profile, the library always calls Amazon.
        let host = request.uri().host().unwrap_or_default();
        if host.starts_with("sts.")
            && variable("AWS_ENDPOINT_URL_STS").is_some_and(|url| !url.contains(host))
        {
            return Err(Error::config_invalid(
                "the role of a profile cannot use AWS_ENDPOINT_URL_STS",
            ));
        }

        let options = WebOptions {
            trust: self.trust.clone(),
            ..WebOptions::default()
        };
        let client =
            WebClient::external_with_options(request.uri(), options).map_err(Error::unexpected)?;

        match timeout(CALL_TIMEOUT, client.send(request)).await {
            Ok(response) => response.map_err(Error::unexpected),
            Err(_elapsed) => Err(Error::unexpected("no answer")),
        }
    }
}

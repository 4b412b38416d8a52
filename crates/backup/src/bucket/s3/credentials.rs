//! [`Credentials`]: the keys in the URL, or those that Amazon's own tools would find.

use std::time::Duration;

use bytes::Bytes;
use catena_middleware::web_client::{WebClient, WebOptions};
use catena_tls::Trust;
use http::{Request, Response};
use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, IMDSv2CredentialProvider, StaticCredentialProvider,
};
use reqsign_core::{Context, Error, FileRead, HttpSend, OsEnv, ProvideCredential, Result, Sleep};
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

    async fn find(&self, context: &Context) -> Result<Option<Credential>> {
        let mut sources = DefaultCredentialProvider::builder();
        if !self.uses_instance_role {
            sources = sources.no_imds();
        }
        let mut found = sources.build().provide_credential(context).await?;

        // The default sources hide the errors of roles, so these are asked again.
        if found.is_none() {
            found = AssumeRoleWithWebIdentityCredentialProvider::new()
                .provide_credential(context)
                .await?;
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

/// Lets reqsign use the files, the variables and the network of this machine.
pub(super) fn context(trust: Option<Trust>) -> Context {
    let machine = Machine { trust };
    Context::new()
        .with_env(OsEnv)
        .with_crypto(Ring)
        .with_file_read(machine.clone())
        .with_sleep(machine.clone())
        .with_http_send(machine)
}

#[derive(Clone, Debug)]
struct Machine {
    trust: Option<Trust>,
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

//! [`Recorder`]: writes the records of one call.

use catena_api::errors;
use catena_audit::{Outcome, Record, now};
use catena_store::Identity;
use tonic::{Code, Status};

use super::Audit;
use crate::{
    auth::{Caller, Credentials},
    server::Server,
};

/// Adds the time and the caller to records, and appends them to the log.
pub(super) struct Recorder<'a> {
    pub(super) server: &'a Server,
    pub(super) audit: &'a Audit,
    pub(super) caller: &'a Caller,
    /// The identity with which the call was permitted. The call itself can end its token.
    pub(super) identity: Option<Identity>,
}

impl<'a> Recorder<'a> {
    /// `None` if the audit log is off.
    pub(super) fn new(server: &'a Server, caller: &'a Caller) -> Option<Self> {
        Some(Self {
            audit: server.audit.as_ref()?,
            identity: None,
            server,
            caller,
        })
    }

    pub(super) fn is_internal(&self) -> bool {
        let credentials = &self.caller.credentials;
        matches!(credentials, Credentials::Verified(Identity::Member))
    }

    pub(super) fn append(&self, record: Record<'_>) {
        let identified = self
            .identity
            .is_none()
            .then(|| self.server.identify(self.caller));
        let identified = identified.and_then(Result::ok);
        let identity = self.identity.as_ref().or(identified.as_ref());

        let client = self.caller.info.as_deref();
        // A certificate is verified also while authentication is disabled.
        let certificate = client.and_then(|client| client.certificate.as_deref());
        let (user, credentials) = match (identity, certificate) {
            (Some(Identity::Session(login) | Identity::Signed(login)), _) => {
                (&*login.user, "token")
            }
            (_, Some(name)) => (name, "certificate"),
            _ if self.is_internal() => ("", "internal"),
            _ => ("", "none"),
        };

        let mut record = record;
        record.time = now().into();
        record.member = self.server.config.name.as_str().into();
        record.user = user.into();
        record.credentials = credentials.into();
        record.address = client.map_or("", |client| &client.address).into();
        if let Some(actor) = &self.caller.actor {
            record.account = actor.account().into();
            record.account_address = actor.address.to_string().into();
        }
        self.audit.log.append(&record);
    }
}

/// The error of a call that was dropped before it had a result.
pub(super) fn abandoned() -> Status {
    Status::cancelled("the request was cancelled before its result was known")
}

/// A record without an action, with the result of a call.
pub(super) fn with_result(error: Option<&Status>) -> Record<'_> {
    Record {
        result: error.map_or(Outcome::Ok, outcome),
        error: error.map_or("", Status::message).into(),
        ..Record::default()
    }
}

pub(super) fn outcome(status: &Status) -> Outcome {
    let error = catena_client::Error::from(status.clone());
    // etcd gives these refusals other codes.
    let refusals = [
        errors::USER_EMPTY,
        errors::AUTH_FAILED,
        errors::AUTH_OLD_REVISION,
        errors::NO_PASSWORD_USER,
    ];
    match status.code() {
        Code::PermissionDenied | Code::Unauthenticated => Outcome::Refused,
        _ if refusals.into_iter().any(|refusal| error.is(refusal)) => Outcome::Refused,
        _ if error.is_unknown_outcome() => Outcome::Unknown,
        _ => Outcome::Failed,
    }
}

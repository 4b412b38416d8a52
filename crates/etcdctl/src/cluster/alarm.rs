//! `etcdctl alarm`.

use catena_api::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use catena_client::{
    Remote, Result, Retry,
    pb::{AlarmMember, AlarmRequest, AlarmResponse, AlarmType, alarm_request::AlarmAction},
};
use clap::Subcommand;
use prost::Message;

use crate::{
    failure::Failure,
    globals::GlobalFlags,
    output::{Json, Object, Response, Text, Unsupported},
};

/// Arguments of `alarm`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AlarmCommand {
    /// List the alarms of all members
    List {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Disarm all alarms
    Disarm {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
}

impl AlarmCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let (name, arguments) = match self {
            Self::List { arguments } => ("list", arguments),
            Self::Disarm { arguments } => ("disarm", arguments),
        };
        if !arguments.is_empty() {
            return Err(Failure::arguments(format!(
                "alarm {name} command accepts no arguments"
            )));
        }

        let session = globals.connect().await?;
        let response = match self {
            Self::List { .. } => session.request(alarms).await?,
            Self::Disarm { .. } => session.request(disarm).await?,
        };
        session.printer.print(&response)
    }
}

/// The alarms of all members.
pub(super) async fn alarms(store: &Remote) -> Result<AlarmResponse> {
    send(store, AlarmAction::Get, AlarmMember::default()).await
}

/// Disarms each alarm, and returns those that were disarmed.
async fn disarm(store: &Remote) -> Result<AlarmResponse> {
    let mut disarmed = AlarmResponse::default();
    for alarm in alarms(store).await?.alarms {
        let response = send(store, AlarmAction::Deactivate, alarm).await?;
        disarmed.alarms.extend(response.alarms);
    }
    Ok(disarmed)
}

async fn send(store: &Remote, action: AlarmAction, alarm: AlarmMember) -> Result<AlarmResponse> {
    let request = AlarmRequest {
        action: action.into(),
        member_id: alarm.member_id,
        alarm: alarm.alarm,
    };
    store
        .call(Retry::Always, request, |channel, request| async move {
            MaintenanceClient::new(channel).alarm(request).await
        })
        .await
}

/// The name of an alarm in etcd's API.
pub(super) fn alarm_name(alarm: &AlarmMember) -> &'static str {
    AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |alarm| alarm.as_str_name())
}

impl Response for AlarmResponse {
    fn simple(&self, text: &mut Text) {
        for alarm in &self.alarms {
            let mut fields = Vec::new();
            if alarm.member_id != 0 {
                fields.push(format!("memberID:{}", alarm.member_id));
            }
            if alarm.alarm != 0 {
                fields.push(format!("alarm:{}", alarm_name(alarm)));
            }
            text.line(fields.join(" "));
        }
    }

    fn json(&self, _hex: bool) -> String {
        let alarms = self.alarms.iter().map(|alarm| {
            Object::default()
                .optional("memberID", alarm.member_id)
                .optional("alarm", alarm.alarm)
        });
        Object::default()
            .optional("header", self.header)
            .optional("alarms", alarms.collect::<Vec<_>>())
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        for alarm in &self.alarms {
            text.id("MemberID", alarm.member_id);
            text.field("AlarmType", alarm_name(alarm));
            text.line("");
        }
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}

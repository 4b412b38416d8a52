//! Overrides of instances, as `catena ctl svc override` sets them.

use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_config::SHARED;
use catena_middleware::{Error, Result};
use catena_registry::{
    Endpoint, Instance, Override, Status, Ulid, WEIGHT_MAX,
    discover::OtherKey,
    layout::{StoredOverride, override_key},
};
use maud::{Html, html};

use super::{Plan, changed};
use crate::{
    console::Console,
    errors::{invalid, not_found, unavailable},
    language::t,
    pages::services::state,
    params::Params,
    sources::{document::Current, routes::GATEWAY, splits::Split, values::Values},
    timeouts::part,
    user::User,
    view::notice,
};

pub(super) async fn plan<'a>(
    console: &'a Console,
    user: &User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let id = params.text("id");
    let instances = console
        .store
        .instances(&params.text("service"), user)
        .await?;
    let instance = instances.iter().find(|instance| instance.id == id);
    let instance = instance.ok_or_else(|| not_found(&id))?;
    let object = format!("{}/{id}", instance.service);

    let values = console.store.values(user)?;
    let key = key_in_effect(console, values, instance).await?;
    let stored = values.get(key.clone()).await?;
    let revision = stored.as_ref().map_or(0, |kv| kv.mod_revision);
    let before = stored.and_then(|kv| serde_json::from_slice(&kv.value).ok());
    let before: StoredOverride = before.filter(|_| action != "reset").unwrap_or_default();
    let change = next_override(before.fields, instance, action, params)?;
    let after = StoredOverride {
        fields: change,
        expires: false,
        ..before
    };

    if action == "reset" && revision == 0 {
        return Err(invalid(t(
            "the instance has no override",
            "该实例没有覆盖设置",
        )));
    }

    let value = serde_json::to_string(&after).map_err(Error::internal)?;
    let result = change
        .weight
        .filter(|_| action == "weight")
        .map(|it| it.to_string())
        .unwrap_or_default();

    // `Registry::set_override` has no condition.
    let txn = TxnRequest {
        compare: vec![request::modified_at(key.clone(), revision)],
        success: vec![match after == StoredOverride::default() {
            true => request::delete(key).op(),
            false => request::put(key, value).op(),
        }],
        failure: Vec::new(),
    };

    let other_keys = console.store.other_keys(instance).await?;
    let others = instances
        .iter()
        .filter(|it| it.id != id && it.is_callable());
    let mut plan = Plan {
        object,
        preview: html! {
            (preview(instance, change, action, others.count()))
            (unreached_callers(&other_keys, change))
        },
        state: format!("{revision} {}", instance.epoch),
        run: Box::pin(async move {
            let response = console.app.kv().txn(txn).await.map_err(unavailable)?;
            response
                .succeeded
                .then(|| result.into())
                .ok_or_else(changed)
        }),
    };
    if change.stops_calls() {
        // Documents that cannot be read must not keep an operator from draining.
        match part(revives_share_of_zero(values, instance)).await {
            Ok(false) => {}
            Ok(true) => plan.warn(t(
                "Afterwards, no instance with a share above 0 takes calls, so the instances with 0 % get them.",
                "此后比例大于 0 的实例均不可调用，因此调用会发往比例为 0 的实例。",
            )),
            Err(_) => plan.warn(t(
                "The splits cannot be read, so it is unknown which version gets the calls.",
                "无法读取分流规则，因此无法确定调用会发往哪个版本。",
            )),
        }
    }
    Ok(plan)
}

/// Whether a split would send its calls to a version without a share, once an instance takes none.
async fn revives_share_of_zero(values: Values<'_>, leaving: &Instance) -> Result<bool> {
    let service = leaving.service.as_str();
    let documents = Current::read_all(values, &[SHARED, GATEWAY]).await?;
    let splits = Split::all(&documents, service);
    let mut instances = values.instances_in(service, &splits).await?;
    if let Some(own) = instances.get_mut(service) {
        *own = own
            .iter()
            .filter(|it| it.id != leaving.id)
            .cloned()
            .collect();
    }

    Ok(splits.iter().any(|split| {
        let mut entries = split
            .entries
            .iter()
            .filter(|entry| split.callable(entry, &instances) > 0)
            .peekable();
        entries.peek().is_some() && entries.all(|entry| entry.weight == Some(0))
    }))
}

/// The key of an instance's override. The command can also have named the instance by its address.
async fn key_in_effect(
    console: &Console,
    values: Values<'_>,
    instance: &Instance,
) -> Result<String> {
    let namespace = console.store.registry_namespace()?;
    let key = |name: &str| override_key(&namespace, &instance.service, name);

    let revision = async |name: &str| -> Result<Option<i64>> {
        let stored = values.get(key(name)).await?;
        Ok(stored.map(|stored| stored.mod_revision))
    };

    if instance.epoch == Ulid::NIL
        && let Some(address) = instance.endpoints.first().map(Endpoint::address)
        && revision(&address).await? > revision(&instance.id).await?
    {
        return Ok(key(&address));
    }
    Ok(key(&instance.id))
}

fn next_override(
    mut change: Override,
    instance: &Instance,
    action: &str,
    params: &Params,
) -> Result<Override> {
    match action {
        "drain" => change.status = Some(Status::Draining),
        // The status that the instance reports applies again.
        "enable" => {
            (change.status, change.enabled) = (
                None,
                change
                    .enabled
                    .map(|_| true)
                    .or((!instance.enabled).then_some(true)),
            )
        }
        "weight" => change.weight = Some(params.number("weight")?),
        _ => change = Override::default(),
    }

    match change.weight.is_some_and(|weight| weight > WEIGHT_MAX) {
        true => Err(invalid(t(
            "a weight is from 0 to 10,000",
            "权重范围是 0 到 10000",
        ))),
        false => Ok(change),
    }
}

/// Names the keys whose readers will not see the override.
fn unreached_callers(other_keys: &[OtherKey], change: Override) -> Html {
    html! {
        @for other in other_keys {
            @if change.stops_calls() {
                @if !other.is_written_by_catena {
                    (notice(&format!("{} {}", t(
                        "The program writes its own key. Clients that read it still call this \
                         instance:",
                        "该程序自己写入注册键，直接读取此键的客户端仍会调用该实例：",
                    ), other.key)))
                }
            } @else if change.weight.is_some() && !other.carries_weight {
                (notice(&format!("{} {}", t(
                    "Clients that read this key do not see the weight:",
                    "直接读取此键的客户端看不到该权重：",
                ), other.key)))
            }
        }
    }
}

fn preview(instance: &Instance, change: Override, action: &str, others: usize) -> Html {
    let mut after = instance.clone();
    change.apply(&mut after);
    html! {
        dl.facts {
            dt { (t("Now", "当前")) }
            dd { (state(instance)) " " (t("weight", "权重")) " " (instance.weight) }
            dt { (t("Afterwards", "变更后")) }
            dd {
                @match action {
                    "reset" => (t("the status and weight that the instance reports", "实例自己上报的状态和权重")),
                    "enable" => (t("enabled, with the status that the instance reports", "启用，状态以实例上报为准")),
                    _ => { (state(&after)) " " (t("weight", "权重")) " " (after.weight) }
                }
            }
            dt { (t("Other instances that take calls", "其他可调用的实例")) }
            dd { (others) }
        }
        @if others == 0 && (action == "drain" || after.weight == 0) {
            (notice(t("No other instance of this service takes calls.", "该服务没有其他可调用的实例。")))
        }
    }
}

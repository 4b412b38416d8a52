//! Changes the share of a canary: one entry of a split. The other entries divide the rest.

use catena_config::SHARED;
use catena_middleware::Result;
use catena_registry::ServiceName;
use maud::html;
use serde_json::{Value, json};

use super::{
    Plan, changed,
    document::{check_editable, publication},
    route::holder,
    source_text::{append, set},
};
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    pages::documents::name_of,
    params::Params,
    sources::{
        document::Current,
        routes::Entry,
        splits::{Instances, Split, upstreams_pointer},
    },
    timeouts::part,
    user::User,
    view::{percent, table},
};

/// The sum of the weights while they are computed, so a share has two decimals.
const WHOLE: u64 = 10_000;

pub(super) async fn plan<'a>(
    console: &'a Console,
    user: &'a User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let service = params.text("service");
    ServiceName::lenient(&service).map_err(invalid)?;

    let share = match action {
        "take-back" => 0,
        _ => parse_share(&params.text("percent"))?,
    };

    let document = [document(console, user, &service, params).await?];
    let [current] = &document;
    let (mut split, index) = find_entry(&document, &service, params)?;
    let instances = console
        .store
        .values(user)?
        .instances_in(&service, std::slice::from_ref(&split))
        .await?;
    let mut weights = weights(&mut split, index, &instances)?;
    divide(&mut weights, index, share);

    let text = rewrite(&split, &weights)?;
    let ratio = percent(share as f64 / WHOLE as f64);
    let comment = format!("{}: {ratio}", split.entries[index].title());
    let mut plan = publication(console, user, current, text, comment).await?;
    plan.state += &format!(" {weights:?}");

    let total = weights.iter().sum::<u64>() as f64;
    let rows = html! {
        @for (entry, weight) in split.entries.iter().zip(&weights) {
            tr {
                td { (split.title(entry)) }
                td.number { (split.callable(entry, &instances)) }
                td.number { (percent(*weight as f64 / total)) }
            }
        }
    };

    let titles = [
        t("Instances", "实例"),
        t("#Take calls", "#可调用"),
        t("#New share", "#新比例"),
    ];
    plan.preview = html! { (table(&titles, &rows)) (plan.preview) };

    let mut entries = split.entries.iter().zip(&weights);
    if !entries.any(|(entry, weight)| *weight > 0 && split.callable(entry, &instances) > 0) {
        plan.warn(t(
            "No instance with a share above 0 takes calls, so the instances with 0 % get them.",
            "比例大于 0 的实例均不可调用，因此调用会发往比例为 0 的实例。",
        ));
    }
    Ok(plan)
}

fn parse_share(text: &str) -> Result<u64> {
    let share = catena_text::percentage(text).ok();
    let share = share.filter(|it| *it == 0.0 || (0.01..=100.0).contains(it));
    let text = t(
        "a share is 0, or from 0.01 to 100 %",
        "比例应为 0，或 0.01 到 100 %",
    );
    Ok((share.ok_or_else(|| invalid(text))? * 100.0).round() as u64)
}

/// The document that the page has shown; without one, the document with the split for all callers.
async fn document(
    console: &Console,
    user: &User,
    service: &str,
    params: &Params,
) -> Result<Current> {
    if params.text("list").is_empty() {
        let fallback = format!("{}.yaml", service.replace('/', "-"));
        return holder(
            console,
            user,
            &[SHARED],
            &upstreams_pointer(service),
            &fallback,
        )
        .await;
    }
    let name = name_of(console, params).await?;
    let current = part(Current::read(console.store.values(user)?, &name)).await?;
    if params.number::<i64>("base")? != current.revision {
        return Err(changed());
    }
    check_editable(&current)?;
    Ok(current)
}

/// The split and the index of the entry. A version that the split for all callers lacks is added to it.
fn find_entry<'a>(
    document: &'a [Current; 1],
    service: &str,
    params: &Params,
) -> Result<(Split<'a>, usize)> {
    let (list, version) = (params.text("list"), params.text("version"));
    if !list.is_empty() {
        let index = params.number::<usize>("entry")?;
        let mut splits = Split::all(document, service).into_iter();
        let split = splits.find(|it| it.pointer == list && index < it.entries.len());
        return Ok((split.ok_or_else(changed)?, index));
    }
    if version.is_empty() {
        return Err(invalid(t("a canary needs a version", "灰度需要指定版本")));
    }

    let ([current], pointer) = (document, upstreams_pointer(service));
    let mut split = Split::of_upstreams(current, &current.tree(), pointer, service);
    if split.entries.is_empty() {
        split
            .entries
            .push(Entry::of(&json!({"weight": 100}), service));
    }

    let new = Entry::of(&json!({"version": version, "weight": 0}), service);
    let known = split
        .entries
        .iter()
        .position(|it| it.selector == new.selector);
    let index = known.unwrap_or(split.entries.len());
    split.entries.extend(known.is_none().then_some(new));
    Ok((split, index))
}

/// The weights by which the other entries divide the rest. If they all have 0, those with instances get
/// equal parts; if none has any, the entry for all other instances does, which may be new.
fn weights(split: &mut Split<'_>, index: usize, instances: &Instances) -> Result<Vec<u64>> {
    let text = t(
        "a weight is a placeholder: change its value in the documents",
        "有权重是占位符：请在文档中修改其值",
    );
    let mut written = split.weights().ok_or_else(|| invalid(text))?;
    written[index] = 0;

    let where_true = |is_chosen: &dyn Fn(&Entry) -> bool| {
        let entries = split.entries.iter().enumerate();
        Vec::from_iter(entries.map(|(at, it)| u64::from(at != index && is_chosen(it))))
    };

    let own = &split.entries[index];
    let choices = [
        written,
        where_true(&|it| split.callable(it, instances) > 0),
        where_true(&|it| !it.selects() || !own.selects()),
    ];
    if let Some(weights) = choices.into_iter().find(|it| it.iter().any(|it| *it > 0)) {
        return Ok(weights);
    }

    let rest = Entry::of(&Value::Null, &own.service);
    let mut weights = vec![0; split.entries.len()];
    weights.push(1);
    split.entries.push(rest);
    Ok(weights)
}

/// Gives a share of [`WHOLE`] to one weight, and scales the others, of which one must be above 0. The
/// results are percentages if they are whole.
fn divide(weights: &mut [u64], index: usize, share: u64) {
    let (mut rest, mut sum) = (WHOLE - share, weights.iter().sum::<u64>());
    for weight in weights.iter_mut().filter(|it| **it > 0) {
        let part = rest * *weight / sum;
        (rest, sum, *weight) = (rest - part, sum - *weight, part);
    }
    weights[index] = share;
    if weights.iter().all(|it| it.is_multiple_of(100)) {
        weights.iter_mut().for_each(|it| *it /= 100);
    }
}

/// The text of the document with the new weights and entries.
fn rewrite(split: &Split<'_>, weights: &[u64]) -> Result<String> {
    let (current, list) = (split.document, &split.pointer);
    let (mut text, format, tree) = (
        current.text().into_owned(),
        current.format(),
        current.tree(),
    );

    for (index, (entry, weight)) in split.entries.iter().zip(weights).enumerate() {
        let mut table = json!({"weight": weight});
        if split.route.is_some() {
            table["name"] = json!(entry.service);
        }
        if let Some(version) = &entry.selector.version {
            table["version"] = json!(version);
        }

        let pointer = format!("{list}/{index}");
        text = match tree.pointer(&pointer) {
            None => append(&text, format, list, table)?,
            Some(_) if entry.weight == Some(*weight) => continue,
            Some(Value::String(_)) => set(&text, format, &pointer, &table)?,
            Some(_) => set(&text, format, &(pointer + "/weight"), &json!(weight))?,
        };
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_entries_keep_their_proportions() {
        for (mut weights, share, expected) in [
            ([0, 8, 0], 2500, [25, 75, 0]),
            ([0, 60, 20], 0, [0, 75, 25]),
            ([0, 1, 2], 10_000, [100, 0, 0]),
            ([0, 1, 2], 0, [0, 3333, 6667]),
            ([0, 90, 0], 50, [50, 9950, 0]),
        ] {
            divide(&mut weights, 0, share);
            assert_eq!(weights, expected);
        }
    }
}

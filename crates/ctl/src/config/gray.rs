//! `catena ctl config gray`: gray releases, which give a document to some instances first.

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Context, Result, ensure};
use catena_app::module::table;
use catena_config::{ConfigCenter, ExpectedVersion, Format, GrayMatch, GrayRule};

use super::{
    document::{AuthorArg, DocumentArgs, FORMATS, ForceArg, read_document},
    verdict,
};

/// Subcommands of `catena ctl config gray`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Give a document to some instances; replaces the rule if it exists
    ///
    /// The rule matches the instances listed with --id. It also matches the instances that have
    /// every --label; with --percent, it matches only this share of them.
    Put {
        #[command(flatten)]
        name: DocumentArgs,
        /// Name of the rule
        rule: String,
        /// File with the document for these instances; - reads standard input
        file: PathBuf,
        #[command(flatten)]
        to: InstanceSelector,
        /// Priority of the rule; if several rules match an instance, the highest priority wins
        #[arg(
            long,
            value_name = "NUMBER",
            default_value_t = 0,
            allow_negative_numbers = true
        )]
        priority: i32,
        /// Format of the file [default: the format of the document]
        #[arg(long, value_name = "FORMAT", value_parser = FORMATS)]
        format: Option<String>,
        #[command(flatten)]
        force: ForceArg,
    },
    /// List the gray rules of a document
    Ls {
        #[command(flatten)]
        name: DocumentArgs,
    },
    /// Publish the document of a gray rule for all instances, and delete the rule
    Promote {
        #[command(flatten)]
        name: DocumentArgs,
        /// Name of the rule
        rule: String,
        #[command(flatten)]
        author: AuthorArg,
        #[command(flatten)]
        force: ForceArg,
    },
    /// Delete a gray rule; its instances get the published document again
    Abort {
        #[command(flatten)]
        name: DocumentArgs,
        /// Name of the rule
        rule: String,
    },
}

/// The instances that a rule matches.
#[derive(clap::Args, Clone, Debug)]
#[group(required = true, multiple = true)]
pub(crate) struct InstanceSelector {
    /// Percentage of the instances, from 0 to 100, in steps of 0.01
    #[arg(long, value_name = "PERCENT", value_parser = catena_text::percentage)]
    percent: Option<f64>,
    /// Label that an instance must have; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
    /// Ids of instances, separated by commas
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    id: Vec<String>,
}

fn label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

/// Runs a subcommand.
pub(super) async fn run(center: &ConfigCenter, namespace: &str, command: Command) -> Result<()> {
    match command {
        Command::Put {
            name,
            rule,
            file,
            to,
            priority,
            format,
            force,
        } => {
            let name = name.document(center, namespace).await?;
            let labels = BTreeMap::from_iter(to.label.iter().cloned());
            for (label, value) in &to.label {
                ensure!(
                    labels[label] == *value,
                    "--label {label} has two values, but an instance must match every label: set one rule for each value"
                );
            }

            let gray = GrayRule {
                priority,
                matches: GrayMatch {
                    labels,
                    percent: to.percent,
                    ids: to.id,
                },
                format: format.as_deref().and_then(Format::from_name),
                content: read_document(&file)?,
            };

            force
                .center(center)
                .set_gray_rule(&name, &rule, &gray)
                .await
                .map_err(|error| super::document::with_line(error, &name, &gray.clone().into()))?;

            let instances = describe_match(&gray.matches);
            crate::print(&format!("{name}: rule {rule} now applies to {instances}"));
            verdict::warn(center, &name, Some(&gray.into())).await;
        }
        Command::Ls { name } => list(
            &center
                .gray_rules(&name.document(center, namespace).await?)
                .await?,
        ),
        Command::Promote {
            name,
            rule,
            author,
            force,
        } => {
            let name = name.document(center, namespace).await?;
            let promoted = force
                .center(center)
                .promote(&name, &rule, &author.name(), ExpectedVersion::Any)
                .await;
            let meta = promoted.with_context(|| unchanged_rule(&rule))?;
            verdict::report(center, &name, &meta, None).await?;
        }
        Command::Abort { name, rule } => {
            let name = name.document(center, namespace).await?;
            let aborted = center.remove_gray_rule(&name, &rule).await;
            aborted.with_context(|| unchanged_rule(&rule))?;
            crate::print(&format!("{name}: deleted rule {rule}"));
        }
    }
    Ok(())
}

/// The message before the cause, if a rule could not be promoted or deleted.
fn unchanged_rule(rule: &str) -> String {
    format!("rule {rule} was not changed (`catena ctl config gray ls` lists the rules)")
}

fn list(rules: &BTreeMap<String, GrayRule>) {
    let mut rows = vec![["RULE", "PRIORITY", "BYTES", "FOR"].map(str::to_owned)];
    rows.extend(rules.iter().map(|(name, gray)| {
        [
            name.clone(),
            gray.priority.to_string(),
            gray.content.len().to_string(),
            describe_match(&gray.matches),
        ]
    }));
    crate::print(table(&rows).trim_end());
}

/// The instances that a rule matches, as text.
fn describe_match(matches: &GrayMatch) -> String {
    let mut conditions = Vec::new();
    if let Some(percent) = matches.percent {
        conditions.push(format!("{percent} % of the instances"));
    }

    for (label, value) in &matches.labels {
        conditions.push(format!("{label}={value}"));
    }

    let mut parts = Vec::new();
    if !conditions.is_empty() {
        parts.push(conditions.join(" with "));
    }
    if !matches.ids.is_empty() {
        parts.push(matches.ids.join(", "));
    }

    match parts.is_empty() {
        true => "no instances".to_owned(),
        false => parts.join(", and "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matched_instances_are_described() {
        let matches = |percent, labels: &[(&str, &str)], ids: &[&str]| GrayMatch {
            labels: labels
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            percent,
            ids: ids.iter().map(|id| (*id).to_owned()).collect(),
        };

        for (matches, text) in [
            (matches(Some(10.0), &[], &[]), "10 % of the instances"),
            (
                matches(None, &[("zone", "a")], &["u-1", "u-2"]),
                "zone=a, and u-1, u-2",
            ),
            (
                matches(Some(0.5), &[("zone", "a")], &[]),
                "0.5 % of the instances with zone=a",
            ),
            (matches(None, &[], &[]), "no instances"),
        ] {
            assert_eq!(describe_match(&matches), text);
        }
    }
}

//! Compares whole messages: Catena must send every field that Nacos sends, with the same value.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Ids, times and texts, which need only have the same type. docs/reference/nacos.md lists the differences.
const OWN_VALUES: &str = "id instanceId requestId connectionId message cacheMillis createIp srcIp extInfo \
    lastRefTime lastModified lastModifiedTime createdTime createTime modifyTime";

/// The order of lists does not count, and a null in Nacos stands for any value.
pub(crate) fn check(nacos: &Value, catena: &Value) -> Result<()> {
    compare(nacos, catena).with_context(|| format!(" Nacos: {nacos}\nCatena: {catena}"))
}

fn compare(nacos: &Value, catena: &Value) -> Result<()> {
    match (nacos, catena) {
        (Value::Null, _) => {}
        (Value::Object(fields), _) => {
            for (name, value) in fields {
                let own = catena
                    .get(name)
                    .with_context(|| format!("{name} is missing"))?;
                let is_error_code = name == "errorCode" && *value == 500;
                if is_error_code || OWN_VALUES.split(' ').any(|it| it == name) {
                    ensure!(
                        value.is_null()
                            || std::mem::discriminant(value) == std::mem::discriminant(own),
                        "{name}"
                    );
                } else if name == "metadata" {
                    ensure!(value == own, "{name}");
                } else {
                    compare(value, own).with_context(|| name.clone())?;
                }
            }
        }
        (Value::Array(items), Value::Array(own)) => {
            ensure!(items.len() == own.len(), "the lengths differ");
            for item in items {
                ensure!(
                    own.iter().any(|it| compare(item, it).is_ok()),
                    "{item} is missing"
                );
            }
        }
        // Derby pads `opType` with spaces.
        (Value::String(text), Value::String(own)) => {
            ensure!(text == own || text.trim_end_matches(' ') == own)
        }
        _ => ensure!(nacos == catena),
    }
    Ok(())
}

//! A set of documents, and the configuration that they merge to.
//!
//! Each document keeps its own tree, and all trees are merged again whenever one of them changes,
//! weakest layer first. So the order of changes has no influence on the result, and when a layer
//! removes a key, the value of the next weaker layer takes effect.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{DocumentId, Layer, ParsedDocument};
use crate::{Result, seal, tree};

/// Parsed documents, in the order in which they are merged.
#[derive(Clone, Default)]
pub(crate) struct DocumentSet(pub(crate) BTreeMap<DocumentId, ParsedDocument>);

impl DocumentSet {
    /// The merged tree.
    pub(crate) fn merged(&self) -> Value {
        let mut merged = Value::Object(Map::new());
        for parsed in self.0.values() {
            tree::merge(&mut merged, &parsed.unsealed);
        }
        merged
    }

    /// Deserializes the value at a path of the tree that was merged from these documents.
    pub(crate) fn read<T: DeserializeOwned>(&self, merged: &Value, path: &str) -> Result<T> {
        let layers = || self.0.values().map(|parsed| &*parsed.tree).collect();
        tree::get_merged(merged, path, &|map| tree::is_merged(map, merged, layers()))
    }

    /// Fails if the value at a path is in a document that cannot be read by path.
    pub(crate) fn check_path(&self, path: &str) -> Result<()> {
        if path.is_empty() {
            return Ok(());
        }
        let mut strongest_first = self.0.values().rev();
        let strongest = strongest_first.find(|parsed| parsed.has_path(path));
        match strongest.and_then(|parsed| parsed.non_map.as_ref()) {
            Some(content) => Err(content.error.clone()),
            None => Ok(()),
        }
    }

    /// The name of the strongest document that sets a path, or else the nearest path above it.
    pub(crate) fn origin(&self, path: &str) -> Option<Arc<str>> {
        let paths = [path].into_iter().chain(tree::ancestors(path));
        paths.filter(|path| !path.is_empty()).find_map(|path| {
            let mut strongest_first = self.0.iter().rev();
            let (id, _) = strongest_first.find(|(_, parsed)| parsed.has_path(path))?;
            Some(id.name.clone())
        })
    }

    /// The value of each document at a path, weakest layer first. Sealed values are masked.
    pub(crate) fn explain(&self, path: &str) -> Vec<LayerValue> {
        let values = self.0.values().filter_map(|parsed| {
            let value = tree::lookup(&parsed.tree, path)?;
            Some(LayerValue {
                layer: parsed.document.id.layer,
                document: parsed.document.id.name.to_string(),
                version: parsed.document.version,
                value: seal::mask(value),
            })
        });
        values.collect()
    }
}

/// The value of one document at a path. Placeholders are not resolved, and sealed values are
/// masked. `Debug` omits the value.
#[derive(Clone, PartialEq, serde::Serialize)]
pub struct LayerValue {
    /// The document's layer.
    pub layer: Layer,
    /// The file's path, `{application}/{document}` in the store, or the kind of source.
    pub document: String,
    /// The document's version; 0 if it is not from the store.
    pub version: u64,
    /// The value. Do not log it: it may be confidential.
    pub value: Value,
}

impl fmt::Debug for LayerValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LayerValue")
            .field("layer", &self.layer)
            .field("document", &self.document)
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::{documents::Document, seal::Unsealer};

    fn document(layer: Layer, name: &str, tree: &Value) -> ParsedDocument {
        let document = Arc::new(Document::from_tree(layer, name, tree));
        ParsedDocument::parse(document, &Unsealer::default()).unwrap()
    }

    fn documents(parsed: Vec<ParsedDocument>) -> DocumentSet {
        let by_id = parsed
            .into_iter()
            .map(|parsed| (parsed.document.id.clone(), parsed));
        DocumentSet(by_id.collect())
    }

    const LAYERS: [Layer; 9] = [
        Layer::Defaults,
        Layer::File(0),
        Layer::File(1),
        Layer::Shared,
        Layer::App,
        Layer::Profile,
        Layer::Gray,
        Layer::Environment,
        Layer::Flags,
    ];

    #[test]
    fn each_layer_overrides_weaker_ones() {
        for (n, stronger) in LAYERS.iter().enumerate() {
            for weaker in &LAYERS[..n] {
                // The stronger layer is inserted first, to show that the order of insertion has no
                // influence.
                let both = documents(vec![
                    document(*stronger, "a", &json!({"k": "strong", "s": 1})),
                    document(*weaker, "z", &json!({"k": "weak", "w": 1})),
                ]);
                assert_eq!(both.merged(), json!({"k": "strong", "s": 1, "w": 1}));
            }
        }
    }

    #[test]
    fn explain_lists_the_weakest_layer_first() {
        let all = documents(vec![
            document(Layer::Flags, "flags", &json!({"a": {"b": 3}})),
            document(Layer::Defaults, "defaults", &json!({"a": {"b": 1, "c": 1}})),
            document(Layer::App, "user/main", &json!({"a": {"b": 2}})),
        ]);

        let layers = all.explain("a.b");
        let values: Vec<_> = layers
            .iter()
            .map(|layers| (layers.layer, layers.value.clone()))
            .collect();
        assert_eq!(
            values,
            [
                (Layer::Defaults, json!(1)),
                (Layer::App, json!(2)),
                (Layer::Flags, json!(3))
            ]
        );
        assert!(!format!("{layers:?}").contains("value"));
    }

    #[test]
    fn maps_of_two_documents_do_not_become_one_item_of_a_list() {
        let weaker = json!({"auth": {"access": {"path": "/a", "public": true}, "keys": {"id": 1}}});
        let stronger = json!({"auth": {"access": {"path": "/admin"}}});
        let all = documents(vec![
            document(Layer::App, "auth/a", &weaker),
            document(Layer::App, "auth/b", &stronger),
        ]);
        let read = |path| all.read::<Vec<Value>>(&all.merged(), path);
        assert_eq!(read("auth.keys").unwrap(), [json!({"id": 1})]);
        let error = read("auth.access").unwrap_err().to_string();
        assert_eq!(
            error,
            "auth.access: expected a list, found maps in several documents"
        );
    }

    #[test]
    fn a_value_that_has_no_path_is_reported_to_its_reader() {
        let several = Document {
            format: crate::Format::Yaml,
            bytes: "port: 1\n---\nport: 2\n".into(),
            ..Document::from_tree(Layer::App, "shop/app.yaml", &json!({}))
        };

        let parse = |document| ParsedDocument::parse(Arc::new(document), &Unsealer::default());
        let weaker = document(Layer::Shared, "_shared/a", &json!({"port": 3, "host": "a"}));
        let mut all = documents(vec![weaker, parse(several.clone()).unwrap()]);
        assert_eq!(all.merged(), json!({"port": 3, "host": "a"}));

        let error = all.check_path("port").unwrap_err().to_string();
        assert!(
            error.starts_with("shop/app.yaml: several YAML documents"),
            "{error}"
        );

        for other in ["host", "absent", ""] {
            assert_eq!(all.check_path(other), Ok(()), "{other}");
        }

        let stronger = document(Layer::Flags, "flags", &json!({"port": 4}));
        all.0.insert(stronger.document.id.clone(), stronger);
        assert_eq!(all.check_path("port"), Ok(()));

        // A local file is for this program, so it must be readable.
        let id = crate::documents::DocumentId {
            layer: Layer::File(0),
            name: "app.yaml".into(),
        };
        assert!(parse(Document { id, ..several }).is_err());
    }

    /// A simple definition of merging to compare with: the value at a leaf is that of the strongest
    /// layer that sets it or a part of its path.
    fn leaf(layers: &[Value], path: &str) -> Option<Value> {
        let mut merged = None;
        for tree in layers {
            if let Some(value) = tree::lookup(tree, path) {
                match value {
                    Value::Object(_) if matches!(merged, Some(Value::Object(_))) => {}
                    Value::Object(_) => merged = Some(json!({})),
                    value => merged = Some(value.clone()),
                }
                continue;
            }

            // A value that is not a map hides everything below it.
            let mut parent = path;
            while let Some((above, _)) = parent.rsplit_once('.') {
                if tree::lookup(tree, above).is_some_and(|value| !value.is_object()) {
                    merged = None;
                }
                parent = above;
            }
        }
        merged
    }

    fn tree() -> impl Strategy<Value = Value> {
        let value = prop_oneof![
            (0..9_u8).prop_map(|n| json!(n)),
            prop::collection::vec(0..9_u8, 0..3).prop_map(|list| json!(list)),
        ];
        let nested = value.prop_recursive(3, 24, 4, |inner| {
            prop::collection::btree_map("[abc]", inner, 0..4).prop_map(|map| json!(map))
        });
        prop::collection::btree_map("[abc]", nested, 0..4).prop_map(|map| json!(map))
    }

    proptest! {
        #[test]
        fn the_merged_tree_does_not_depend_on_the_order_of_changes(
            trees in prop::collection::vec(tree(), LAYERS.len()),
            order in Just((0..LAYERS.len()).collect::<Vec<_>>()).prop_shuffle(),
            edits in prop::collection::vec((0..LAYERS.len(), tree()), 0..6),
        ) {
            let mut current = trees.clone();
            let mut all = DocumentSet::default();
            let put = |all: &mut DocumentSet, n: usize, tree: &Value| {
                let parsed = document(LAYERS[n], "d", tree);
                all.0.insert(parsed.document.id.clone(), parsed);
            };
            for n in order {
                put(&mut all, n, &trees[n]);
            }
            for (n, tree) in edits {
                put(&mut all, n, &tree);
                current[n] = tree;
            }
            let merged = all.merged();
            let mut expected = json!({});
            for tree in &current {
                tree::merge(&mut expected, tree);
            }
            prop_assert_eq!(&merged, &expected);
            for path in ["a", "b", "c", "a.a", "a.b", "b.c", "a.b.c", "c.c.c"] {
                let found = tree::lookup(&merged, path).cloned();
                let expected = leaf(&current, path);
                match (&found, &expected) {
                    (Some(Value::Object(_)), Some(Value::Object(_))) => {}
                    _ => prop_assert_eq!(found, expected, "{}", path),
                }
            }
        }
    }
}

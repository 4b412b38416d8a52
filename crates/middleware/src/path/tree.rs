//! [`PathTree`]: a map whose keys are path patterns.

use foldhash::HashMap;

use super::pattern::{PathPattern, Segment, decode_segment};

/// A map whose keys are path patterns. The time of a lookup does not depend on the number of patterns.
#[derive(Clone, Debug)]
pub struct PathTree<T> {
    root: Node<T>,
}

/// All patterns that begin with the same segments.
#[derive(Clone, Debug)]
struct Node<T> {
    literals: HashMap<String, Node<T>>,
    parameter: Option<Box<Node<T>>>,
    /// The value of the pattern that ends here.
    end: Option<T>,
    /// The value of the pattern that continues with `{*rest}`.
    rest: Option<T>,
}

impl<T> Default for Node<T> {
    fn default() -> Self {
        Self {
            literals: HashMap::default(),
            parameter: None,
            end: None,
            rest: None,
        }
    }
}

impl<T> Default for PathTree<T> {
    fn default() -> Self {
        Self {
            root: Node::default(),
        }
    }
}

impl<T: Default> PathTree<T> {
    /// Returns the value of a pattern. If there is none, inserts the default value. Patterns that differ
    /// only in the names of their parameters have the same value.
    pub fn entry(&mut self, pattern: &PathPattern) -> &mut T {
        let mut node = &mut self.root;
        for segment in pattern.segments() {
            node = match segment {
                Segment::Literal(text) => node.literals.entry(text.clone()).or_default(),
                Segment::Parameter(_) => node.parameter.get_or_insert_default(),
                Segment::Rest(_) => return node.rest.get_or_insert_default(),
            };
        }
        node.end.get_or_insert_default()
    }
}

impl<T> PathTree<T> {
    /// Calls `accept` with the values of the patterns that match a path, the most specific one first,
    /// until it returns a result.
    pub fn find<'a, R>(
        &'a self,
        path: &str,
        mut accept: impl FnMut(&'a T) -> Option<R>,
    ) -> Option<R> {
        let segments = path.strip_prefix('/')?;
        if !segments.contains('%') {
            return self.root.find(Some(segments), &mut accept);
        }
        let decoded = segments.split('/').map(decode_segment);
        let decoded: Vec<_> = decoded.collect::<Option<_>>()?;
        self.root.find(Some(&decoded.join("/")), &mut accept)
    }

    /// The values of the patterns that have a path in common with a pattern. The search ends after
    /// `nodes_max` nodes, and tries the widest patterns first.
    pub(super) fn intersecting(&self, pattern: &[Segment], mut nodes_max: usize) -> Vec<&T> {
        let mut found = Vec::new();
        self.root.intersecting(pattern, &mut nodes_max, &mut found);
        found
    }
}

impl<T> Node<T> {
    /// `segments` is the rest of the path; `None` after its last segment.
    fn find<'a, R>(
        &'a self,
        segments: Option<&str>,
        accept: &mut dyn FnMut(&'a T) -> Option<R>,
    ) -> Option<R> {
        let found = match segments {
            None => self.end.as_ref().and_then(&mut *accept),
            Some(segments) => {
                // Segments are short, so this is faster than `split_once`.
                let (first, others) = match segments.bytes().position(|byte| byte == b'/') {
                    Some(end) => (&segments[..end], Some(&segments[end + 1..])),
                    None => (segments, None),
                };
                let literal = self.literals.get(first);
                let parameter = self.parameter.as_deref().filter(|_| !first.is_empty());
                let mut nodes = literal.into_iter().chain(parameter);
                nodes.find_map(|node| node.find(others, accept))
            }
        };
        found.or_else(|| self.rest.as_ref().and_then(accept))
    }

    fn intersecting<'a>(
        &'a self,
        pattern: &[Segment],
        nodes_left: &mut usize,
        found: &mut Vec<&'a T>,
    ) {
        found.extend(&self.rest);
        let (literal, below) = match pattern {
            [] => return found.extend(&self.end),
            [Segment::Literal(text), below @ ..] => (Some(text), below),
            [Segment::Parameter(_), below @ ..] => (None, below),
            [Segment::Rest(_), ..] => {
                found.extend(&self.end);
                (None, pattern)
            }
        };

        let named = literal.and_then(|text| self.literals.get(text));
        let all = literal.is_none().then(|| self.literals.values());
        let children = self.parameter.as_deref().into_iter().chain(named);
        for child in children.chain(all.into_iter().flatten()) {
            let Some(left) = nodes_left.checked_sub(1) else {
                return;
            };
            *nodes_left = left;
            child.intersecting(below, nodes_left, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The patterns that match a path, in order.
    fn matching<'a>(patterns: &[&'a str], path: &str) -> Vec<&'a str> {
        let mut tree = PathTree::<&str>::default();
        for text in patterns {
            *tree.entry(&PathPattern::parse(text).unwrap()) = *text;
        }
        let mut found = Vec::new();
        let none: Option<()> = tree.find(path, |text| {
            found.push(*text);
            None
        });
        assert_eq!(none, None);
        found
    }

    #[test]
    fn the_most_specific_pattern_is_first() {
        let patterns = [
            "/{*rest}",
            "/items/{*rest}",
            "/items/{id}",
            "/items/new",
            "/{shop}/new",
            "/items/{id}/parts",
        ];

        for (path, expected) in [
            (
                "/items/new",
                &[
                    "/items/new",
                    "/items/{id}",
                    "/items/{*rest}",
                    "/{shop}/new",
                    "/{*rest}",
                ][..],
            ),
            ("/items/7", &["/items/{id}", "/items/{*rest}", "/{*rest}"]),
            ("/items/7/x", &["/items/{*rest}", "/{*rest}"]),
            ("/books/new", &["/{shop}/new", "/{*rest}"]),
            ("/", &["/{*rest}"]),
            ("*", &[]),
        ] {
            assert_eq!(matching(&patterns, path), expected, "{path}");
        }
    }

    #[test]
    fn rest_can_be_empty_and_a_parameter_cannot() {
        let patterns = ["/files/{*rest}", "/files/{name}"];
        for path in ["/files", "/files/"] {
            assert_eq!(matching(&patterns, path), ["/files/{*rest}"], "{path}");
        }
        assert_eq!(matching(&patterns, "/filesystem"), [""; 0]);
    }

    #[test]
    fn another_spelling_of_a_path_has_the_same_route() {
        let patterns = ["/admin/{*rest}", "/{*rest}", "/价格"];
        assert_eq!(matching(&patterns, "/%61dmin/x")[0], "/admin/{*rest}");
        assert_eq!(matching(&patterns, "/%E4%BB%B7%E6%A0%BC")[0], "/价格");
        // An encoded slash does not separate segments.
        assert_eq!(matching(&patterns, "/admin%2Fx")[0], "/{*rest}");
    }
}

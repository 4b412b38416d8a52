//! [`Methods`]: the setting `methods` of a rule.

use http::Method;

/// The words that stand for all methods.
const WILDCARDS: [&str; 3] = ["*", "ALL", "ANY"];

/// The methods of HTTP, of WebDAV and its extensions, of UPnP, and of caches. HTTP allows any word as
/// a method, so only a list can tell a method from a typo.
const KNOWN: &str = "GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE QUERY \
    ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT COPY LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR MKCOL \
    MKREDIRECTREF MKWORKSPACE MOVE ORDERPATCH PROPFIND PROPPATCH REBIND REPORT SEARCH UNBIND UNCHECKOUT \
    UNLINK UNLOCK UPDATE UPDATEREDIRECTREF VERSION-CONTROL \
    M-SEARCH NOTIFY SUBSCRIBE UNSUBSCRIBE BAN LIST PURGE SOURCE";

/// The methods that a rule is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Methods {
    list: Vec<Method>,
    is_wildcard: bool,
}

impl Methods {
    /// Parses names in any letter case. `*`, `ALL` and `ANY` stand for all methods. Returns `None` if a
    /// name has characters that HTTP does not allow.
    pub fn parse(names: &[String]) -> Option<Self> {
        let parse = |name: &String| name.trim().to_ascii_uppercase().parse().ok();
        let mut list: Vec<Method> = names.iter().map(parse).collect::<Option<_>>()?;
        let is_wildcard = list.iter().any(|name| WILDCARDS.contains(&name.as_str()));
        if is_wildcard {
            list.clear();
        }
        Some(Self { list, is_wildcard })
    }

    /// Whether one of the names stands for all methods.
    pub fn is_wildcard(&self) -> bool {
        self.is_wildcard
    }

    /// What to write instead, if one of the methods is unknown.
    pub fn warning(&self) -> Option<&'static str> {
        let is_known = |method: &Method| KNOWN.split(' ').any(|name| method == name);
        (!self.list.iter().all(is_known)).then_some(
            "a method is unknown: write HTTP methods such as GET, POST, PUT, PATCH and DELETE, or \"*\" for all",
        )
    }

    /// The methods. The list is empty for a wildcard.
    pub fn into_list(self) -> Vec<Method> {
        self.list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(names: &[&str]) -> Option<Methods> {
        Methods::parse(&names.iter().copied().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn wildcards_stand_for_all_methods() {
        for names in [&["*"][..], &["ALL"], &["any"], &["GET", " * "]] {
            let methods = parse(names).unwrap();
            assert!(methods.is_wildcard() && methods.warning().is_none());
            assert!(methods.into_list().is_empty(), "{names:?}");
        }
    }

    #[test]
    fn only_unknown_methods_have_a_warning() {
        for (name, has_warning) in [
            ("delete", false),
            ("PROPFIND", false),
            ("Purge", false),
            ("QUERY", false),
            ("DELTE", true),
            ("GET|POST", true),
        ] {
            let methods = parse(&["GET", name]).unwrap();
            assert_eq!(methods.warning().is_some(), has_warning, "{name}");
            assert_eq!(methods.into_list()[1], *name.to_ascii_uppercase());
        }
        assert_eq!(parse(&["GET,POST"]), None);
    }
}

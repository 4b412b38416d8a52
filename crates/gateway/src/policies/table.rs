//! [`PolicyTable`]: finds the policies of a request.

use catena_middleware::{
    Result,
    path::{PathRules, Spelling, host},
};
use http::Request;

use super::{PolicySettings, settings::PathPolicy};

/// One version of the policies. It yields their positions in [`paths`](Self::paths).
#[derive(Default)]
pub(crate) struct PolicyTable {
    paths: Vec<PathPolicy>,
    rules: PathRules<usize>,
}

impl PolicyTable {
    pub(crate) fn new(settings: &PolicySettings) -> Self {
        let mut rules = PathRules::default();
        for (index, path) in settings.paths.iter().enumerate() {
            rules.push(&path.pattern, &path.hosts, path.methods.clone(), index);
        }
        Self {
            paths: settings.paths.clone(),
            rules,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// The policy of one spelling of a request; several only if they differ in letter case alone.
    pub(super) fn of_spelling(
        &self,
        spelling: &Spelling<'_>,
        host: &str,
    ) -> impl Iterator<Item = usize> {
        let rank = |index: &usize| self.paths[*index].hosts.rank(host);
        self.rules.find_ranked(spelling, host, rank).copied()
    }

    /// The policy of a request, and those of the other ways in which a service may read it. Fails if there
    /// are too many such ways.
    pub(super) fn of_request<B>(
        &self,
        request: &Request<B>,
    ) -> Result<(Option<usize>, Vec<usize>)> {
        if self.is_empty() {
            return Ok((None, Vec::new()));
        }

        let host = host(request).unwrap_or_default();
        let own = self.of_spelling(&Spelling::of(request), &host).next();
        let mut further = Vec::new();
        for spelling in Spelling::others(request, self.rules.has_capitals())? {
            for index in self.of_spelling(&spelling, &host) {
                if own != Some(index) && !further.contains(&index) {
                    further.push(index);
                }
            }
        }
        Ok((own, further))
    }

    /// The settings of all policies that apply to a request.
    pub(crate) fn find<B>(&self, request: &Request<B>) -> Result<Vec<&PathPolicy>> {
        let (own, further) = self.of_request(request)?;
        Ok(own
            .into_iter()
            .chain(further)
            .map(|index| &self.paths[index])
            .collect())
    }
}

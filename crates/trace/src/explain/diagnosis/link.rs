//! A link between two members, and the members to blame for a set of broken links.

use std::collections::{BTreeMap, BTreeSet};

use crate::Name;

/// Two members, without a direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link<'h> {
    /// In the order of their names.
    pub(super) ends: [&'h Name; 2],
}

impl<'h> Link<'h> {
    pub(super) fn between(one: &'h Name, other: &'h Name) -> Link<'h> {
        Link { ends: [one.min(other), one.max(other)] }
    }
}

/// Returns a small set of members that touches every link, chosen greedily, with `suspect` winning
/// ties. An isolated link contributes both ends.
pub(super) fn vertex_cover<'h>(
    all: &BTreeSet<Link<'h>>,
    suspect: Option<&Name>,
) -> BTreeSet<&'h Name> {
    let mut uncovered = all.clone();
    let mut hubs = BTreeSet::new();
    while let Some(hub) = largest_hub(&uncovered, suspect) {
        uncovered.retain(|link| !link.ends.contains(&hub));
        hubs.insert(hub);
    }

    // No two of the remaining links share a member. An end with a broken link to a hub is on the
    // other side of the cut, so it is spared, unless that holds for both ends.
    let mut cover = hubs.clone();
    for link in uncovered {
        let [one, other] = link.ends;
        match (has_link_to_any(one, &hubs, all), has_link_to_any(other, &hubs, all)) {
            (true, false) => cover.extend([other]),
            (false, true) => cover.extend([one]),
            _ => cover.extend(link.ends),
        }
    }
    cover
}

/// Returns the member with the most links, if it has at least two.
fn largest_hub<'h>(links: &BTreeSet<Link<'h>>, suspect: Option<&Name>) -> Option<&'h Name> {
    let mut degrees: BTreeMap<&Name, usize> = BTreeMap::new();
    for node in links.iter().flat_map(|link| link.ends) {
        *degrees.entry(node).or_default() += 1;
    }

    let (node, degree) =
        degrees.into_iter().max_by_key(|(node, degree)| (*degree, Some(*node) == suspect))?;
    (degree >= 2).then_some(node)
}

fn has_link_to_any(node: &Name, others: &BTreeSet<&Name>, links: &BTreeSet<Link<'_>>) -> bool {
    others.iter().any(|other| links.contains(&Link::between(node, other)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_links_are_blamed_on_the_fewest_members() {
        for (broken, expected) in [
            ("a-b", "ab"),
            ("a-b a-c", "a"),
            ("a-c b-c", "c"),
            ("a-c a-d a-e b-c b-d b-e", "ab"),
            ("a-c a-d a-e b-c", "ab"),
        ] {
            let ends = broken.split([' ', '-']).map(Name::from).collect::<Vec<_>>();
            let links = ends.chunks(2).map(|pair| Link::between(&pair[0], &pair[1])).collect();

            let blamed: String =
                vertex_cover(&links, None).iter().map(ToString::to_string).collect();
            assert_eq!(blamed, expected, "{broken}");
        }
    }
}

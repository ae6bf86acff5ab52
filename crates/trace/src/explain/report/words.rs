//! Small pieces of wording that all reports share.

use std::collections::{BTreeMap, BTreeSet};

use crate::Name;
pub(crate) use crate::name::list;

/// Joins the distinct names, and counts the last of many: `a, b, c, d and 5 more`.
pub(super) fn short_list<T: std::fmt::Display + Ord>(names: impl Iterator<Item = T>) -> String {
    let names = BTreeSet::from_iter(names);
    let mut names = Vec::from_iter(names.iter().map(T::to_string));
    if names.len() > 5 {
        let more = names.split_off(4).len();
        names.push(format!("{more} more"));
    }
    list(&names)
}

/// Names one job or several: `job a`, or `jobs a and b`. Returns `None` if there is none.
pub(crate) fn named_jobs<'n>(jobs: impl Iterator<Item = &'n Name>) -> Option<String> {
    match &*Vec::from_iter(jobs) {
        [] => None,
        [job] => Some(format!("job {job}")),
        jobs => Some(format!("jobs {}", short_list(jobs.iter()))),
    }
}

/// Groups the items with equal keys, in the order of each group's first item.
pub(super) fn grouped<T, K: Ord>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<Vec<T>> {
    let mut groups = Vec::<Vec<T>>::new();
    let mut positions = BTreeMap::new();
    for item in items {
        let at = *positions.entry(key(&item)).or_insert(groups.len());
        match groups.get_mut(at) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

//! Detects site names that are probably misspellings of each other.

use std::collections::{BTreeMap, BTreeSet};

/// One warning for each set of names that differ only in case.
pub(crate) fn case_conflicts<'a>(sites: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut spellings: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for site in sites {
        spellings.entry(site.to_lowercase()).or_default().insert(site);
    }
    let describe = |names| {
        format!(
            "the sites {} differ only in case, but placement and failover treat them as independent; \
             if they are one site, give their nodes the same location.site",
            Vec::<&str>::from_iter(names).join(" and ")
        )
    };
    spellings.into_values().filter(|names| names.len() > 1).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_differ_in_case_conflict() {
        let warnings = case_conflicts(["west", "east", "West", "east", "", ""].into_iter());
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("the sites West and west differ only in case"), "{warnings:?}");
    }
}

//! Parses the arguments of `cargo xtask test`.

use anyhow::{Result, bail};

use super::areas::{AREAS, Area};
use super::sections::{BASIC, EXTENDED, Run, Section};

pub(super) const USAGE: &str = "usage: cargo xtask test [--all | --list | AREA... | SECTION...]";

/// What one run tests.
pub(super) struct Selection {
    pub(super) sections: Vec<&'static Section>,
    /// Narrows the sections that go by area. If it is empty, they run whole.
    pub(super) areas: Vec<&'static Area>,
}

impl Selection {
    pub(super) fn parse(arguments: &[&str]) -> Result<Self> {
        let names = Vec::from_iter(arguments.iter().copied().filter(|it| *it != "--all"));
        let all = || BASIC.iter().chain(EXTENDED);
        let sections = Vec::from_iter(all().map(|section| section.name));
        let areas = Vec::from_iter(AREAS.iter().map(|area| area.name));
        if let Some(unknown) = names.iter().find(|name| !sections.contains(name) && !areas.contains(name)) {
            let (areas, sections) = (areas.join(", "), sections.join(", "));
            bail!("unknown argument `{unknown}`\n{USAGE}\nareas: {areas}\nsections: {sections}");
        }
        let areas = Vec::from_iter(AREAS.iter().filter(|area| names.contains(&area.name)));
        let is_chosen = |section: &&Section| {
            names.contains(&section.name) || (!areas.is_empty() && matches!(section.run, Run::ByArea(_)))
        };
        let sections = match (arguments.is_empty(), names.is_empty()) {
            (true, _) => BASIC.iter().collect(),
            (false, true) => all().collect(),
            (false, false) => all().filter(is_chosen).collect(),
        };
        Ok(Self { sections, areas })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(arguments: &[&str]) -> Vec<&'static str> {
        Selection::parse(arguments).unwrap().sections.iter().map(|it| it.name).collect()
    }

    #[test]
    fn the_default_sections_need_no_tool_and_come_first_in_the_gate() {
        assert!(Selection::parse(&[]).unwrap().sections.iter().all(|section| section.tools.is_empty()));
        assert!(names(&["--all"]).starts_with(&names(&[])) && names(&["--all"]).contains(&"simulation"));
        assert_eq!(names(&["--all", "demo", "tidy"]), ["tidy", "demo"]);
        assert!(Selection::parse(&["--al"]).is_err());
    }

    #[test]
    fn an_area_selects_its_unit_and_black_box_tests() {
        assert_eq!(names(&["backup", "clippy"]), ["unit", "blackbox", "clippy"]);
        assert_eq!(Selection::parse(&["backup"]).unwrap().areas[0].name, "backup");
        assert!(AREAS.iter().all(|area| !names(&["--all"]).contains(&area.name)));
    }
}

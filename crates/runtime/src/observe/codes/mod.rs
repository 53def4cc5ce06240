//! The catalogue of error and warning codes.
//!
//! Codes are never reused or renumbered. `OL-1xxx`: startup and settings; `OL-2xxx`: requests; `OL-3xxx`:
//! work and workers; `OL-4xxx`: availability; `OL-5xxx`: peers; `OL-6xxx`: backup; `OL-7xxx`: recovery;
//! `OL-9xxx`: help topics; `OL-Sxxx`: storage.
//!
//! To add a code, write its title (object and condition), cause, effect and next step in its group's file.
//! `outlast explain` and `docs/reference/errors.md` are generated from these entries.

mod availability;
mod backup;
mod diagnosis;
mod faults;
mod hosting;
mod link;
mod offline;
mod peers;
mod recovery;
mod reference;
mod request;
mod start;
mod stateful;
mod storage;
mod topic;
mod upgrade;
mod work;

pub use availability::*;
pub use backup::*;
pub use diagnosis::*;
pub use faults::*;
pub use hosting::*;
pub use link::*;
pub use offline::*;
pub use peers::*;
pub use recovery::*;
pub use reference::reference_page;
pub use request::*;
pub use start::*;
pub use stateful::*;
pub use storage::*;
pub use topic::*;
pub use upgrade::*;
pub use work::*;

/// Path of the reference page, relative to the repository root.
pub const REFERENCE_PATH: &str = "docs/reference/errors.md";

/// Severity of a code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weight {
    /// A request was rejected, or the node failed to start or continue.
    Error,
    /// Needs an operator's attention, but the node keeps running.
    Warning,
    /// A help topic, never logged or returned.
    Topic,
}

/// One entry of the catalogue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Code {
    /// Stable identifier, such as `OL-1234`.
    pub id: &'static str,
    /// Symbolic name. `outlast explain` accepts it, so it must not change.
    pub name: &'static str,
    /// Whether this is an error, a warning or a help topic.
    pub weight: Weight,
    /// One line, no full stop.
    pub title: &'static str,
    /// The cause.
    pub happened: &'static str,
    /// The effect on work and data.
    pub means: &'static str,
    /// What to do next.
    pub next: &'static str,
}

impl Code {
    /// The page's text, as `outlast explain` prints it.
    pub fn explain(&self) -> String {
        format!(
            "{} {}\n\nWhat happened\n  {}\n\nWhat it means\n  {}\n\nWhat to do\n  {}\n",
            self.id, self.title, self.happened, self.means, self.next
        )
    }
}

impl std::fmt::Display for Code {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.id)
    }
}

/// All entries in order.
pub fn all() -> impl Iterator<Item = &'static Code> {
    [
        START_CODES,
        REQUEST_CODES,
        WORK_CODES,
        AVAILABILITY_CODES,
        PEER_CODES,
        BACKUP_CODES,
        LINK_CODES,
        RECOVERY_CODES,
        OFFLINE_CODES,
        DIAGNOSIS_CODES,
        HOSTING_CODES,
        UPGRADE_CODES,
        STATEFUL_CODES,
        FAULT_CODES,
        TOPIC_CODES,
        STORAGE_CODES,
    ]
    .into_iter()
    .flatten()
    .copied()
}

/// The entry of a code (`OL-2001`, `ol2001`, `2001`) or of a name (`AT-LEAST-ONCE`).
pub fn find(text: &str) -> Option<&'static Code> {
    let plain = |text: &str| -> String {
        text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_uppercase()).collect()
    };
    let wanted = plain(text);
    let bare = wanted.strip_prefix("OL").unwrap_or(&wanted);
    all().find(|code| plain(code.id)[2..] == *bare || plain(code.name) == wanted)
}

/// Declares the codes of one group and their list.
macro_rules! codes {
    ($list:ident $($weight:ident $name:ident $id:literal $title:literal {
        $happened:literal
        $means:literal
        $next:literal
    })*) => {
        use super::{Code, Weight};

        $(
            #[doc = concat!("`", $id, "`: ", $title, ".")]
            pub const $name: Code = Code {
                id: $id,
                name: stringify!($name),
                weight: Weight::$weight,
                title: $title,
                happened: $happened,
                means: $means,
                next: $next,
            };
        )*

        pub(super) const $list: &[&Code] = &[$(&$name),*];
    };
}
use codes;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_code_is_unique_well_formed_and_complete() {
        let mut ids = BTreeSet::new();
        let mut names = BTreeSet::new();
        for code in all() {
            let number = code.id.strip_prefix("OL-").expect("a code begins with OL-");
            assert!(number.len() == 4 && number[1..].chars().all(|c| c.is_ascii_digit()), "{}", code.id);
            assert!(ids.insert(code.id), "{} is used twice", code.id);
            assert!(names.insert(code.name), "{} is used twice", code.name);
            assert!(!code.title.ends_with('.'), "{}: a title has no full stop", code.id);
            for text in [code.happened, code.means, code.next] {
                assert!(text.ends_with('.'), "{}: {text}", code.id);
            }
        }
        let sorted: Vec<_> = all().map(|code| code.id).collect();
        assert!(sorted.is_sorted(), "{sorted:?}");
    }

    /// Every source file of the workspace.
    #[expect(clippy::disallowed_methods, reason = "a test reads the repository")]
    fn sources(folder: &std::path::Path, found: &mut Vec<(String, String)>) {
        for entry in std::fs::read_dir(folder).expect("list sources").flatten() {
            let path = entry.path();
            if path.is_dir() {
                sources(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).expect("read a source");
                found.push((path.display().to_string(), text));
            }
        }
    }

    #[test]
    fn every_code_named_in_the_sources_is_registered() {
        let mut files = Vec::new();
        sources(&std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), &mut files);
        for (file, text) in files {
            // Match only literals that are exactly a code, not prose or patterns.
            for literal in text.split('"').filter(|literal| literal.len() == 7 && literal.starts_with("OL-"))
            {
                let is_no_code = literal == "OL-0000";
                assert!(
                    is_no_code || all().any(|code| code.id == literal),
                    "{file}: {literal} is not registered"
                );
            }
        }
    }

    #[test]
    fn a_code_is_found_however_it_is_typed() {
        for text in ["OL-2001", "ol-2001", "OL2001", "2001", "hub_not_found", "HUB-NOT-FOUND"] {
            assert_eq!(find(text), Some(&HUB_NOT_FOUND), "{text}");
        }
        assert_eq!(find("AT-LEAST-ONCE"), Some(&AT_LEAST_ONCE));
        assert_eq!(find("S001").map(|code| code.id), Some("OL-S001"));
        assert_eq!(find(""), None);
        assert_eq!(find("OL-0000"), None);
    }
}

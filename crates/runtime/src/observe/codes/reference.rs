//! Generates the reference page of error codes.
//!
//! A test compares the page in the repository with this; `UPDATE_DOCS=1` lets the test rewrite it.

use super::{Weight, all};

const HEAD: &str = "# Errors, warnings and explanations

<!-- Generated from `crates/runtime/src/observe/codes/`; do not edit. `cargo xtask fix` regenerates it. -->

Every error and warning carries one of these codes: in the log (`code`), in HTTP responses (`code`), in gRPC status details and on the command line.
`outlast explain CODE` prints the same text. A code is never reused.
";

/// Renders the page as Markdown.
pub fn reference_page() -> String {
    let mut page = HEAD.to_owned();
    for code in all() {
        let weight = match code.weight {
            Weight::Error => "error",
            Weight::Warning => "warning",
            Weight::Topic => "explanation",
        };
        page.push_str(&format!(
            "\n## {}: {}\n\n*{weight}*\n\n**What happened.** {}\n\n**What it means.** {}\n\n**What to do.** {}\n",
            code.id, code.title, code.happened, code.means, code.next
        ));
    }
    page
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_errors_page_is_fresh() {
        crate::testing::docs::assert_fresh(super::super::REFERENCE_PATH, &super::reference_page());
    }
}

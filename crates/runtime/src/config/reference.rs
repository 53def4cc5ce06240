//! Generates the settings reference page from the settings table.
//!
//! A test compares the page in the repository with this; `UPDATE_DOCS=1` lets the test rewrite it.

use super::settings::{SETTINGS, Setting};

const HEAD: &str = "# Settings

<!-- Generated from `crates/runtime/src/config/settings.rs`; do not edit. `cargo xtask fix` regenerates it. -->

Configure a node with a TOML file (`outlast serve --config FILE`), environment variables or, for common settings, flags.
Flags override variables, which override the file. `outlast config show --origin` shows the source of each value.
An unknown setting or an invalid value prevents startup, with an error that gives the file, line and allowed range.
Sizes (`64MiB`) and [durations](values.md) (`500ms`, `1h30m`, `7d`) need a unit. In a variable, separate list items with commas.
";

/// Renders the page as Markdown.
pub fn reference_page() -> String {
    let mut page = HEAD.to_owned();
    let mut section = "";
    for setting in SETTINGS {
        let (found, _) = setting.key.split_once('.').unwrap_or((setting.key, ""));
        if found != section {
            section = found;
            page.push_str(&format!("\n## {section}\n"));
        }
        page.push_str(&entry(setting));
    }
    page
}

fn entry(setting: &Setting) -> String {
    let shown = |text: &str| if text.is_empty() { "none".to_owned() } else { format!("`{text}`") };
    let dev =
        setting.default_dev.map_or_else(String::new, |dev| format!(" ({} in `dev` and `demo`)", shown(dev)));
    format!(
        "\n### `{}`\n\n{}\n\nDefault {}{dev} · {} · `{}` · since {}\n",
        setting.key,
        setting.doc,
        shown(setting.default),
        setting.kind,
        setting.variable(),
        setting.since
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_settings_page_is_fresh() {
        crate::testing::docs::assert_fresh(super::super::REFERENCE_PATH, &super::reference_page());
    }
}

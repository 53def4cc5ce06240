//! Extracts the files and commands of a Markdown page.
//!
//! Each line of an `sh` block is a command, as is each line after a `$` prompt in a `console` block. Any other block
//! that starts with `# NAME`, or `// NAME` in JavaScript, is a file.

use std::collections::VecDeque;
use std::path::Path;

/// What a page asks its reader to save and run.
#[derive(Default)]
pub(super) struct Page {
    /// Name and contents.
    pub(super) files: Vec<(String, String)>,
    /// Section heading and command line, in page order.
    pub(super) commands: VecDeque<(String, String)>,
    /// The TOML blocks that name no file.
    pub(super) settings: String,
}

impl Page {
    /// Reads the page at `path`, relative to the repository root.
    pub(super) fn read(path: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
        let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path:?}: {error}"));
        let (mut page, mut heading) = (Self::default(), "");
        let mut parts = text.split("```");
        while let (Some(prose), Some(block)) = (parts.next(), parts.next()) {
            heading = prose
                .lines()
                .rev()
                .find_map(|line| line.strip_prefix("## ").or(line.strip_prefix("### ")))
                .unwrap_or(heading);
            let (language, code) = block.split_once('\n').expect("code follows the opening fence");
            if matches!(language, "sh" | "console") {
                let prompt = if language == "sh" { "" } else { "$ " };
                let typed = code.lines().filter_map(|line| line.strip_prefix(prompt));
                page.commands.extend(typed.map(|line| (heading.to_owned(), line.to_owned())));
            } else if let Some((name, contents)) = code
                .strip_prefix(if language == "js" { "// " } else { "# " })
                .and_then(|it| it.split_once('\n'))
            {
                page.files.push((name.to_owned(), contents.to_owned()));
            } else if language == "toml" {
                page.settings += code;
            }
        }
        page
    }
}

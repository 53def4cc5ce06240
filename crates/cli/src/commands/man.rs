//! `outlast man`: man pages, generated from the definitions that parse the command line.

use std::path::PathBuf;

use clap::Args;

use crate::args::help;
use crate::failed::{Exit, Failed};

/// Arguments of `outlast man`.
#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Directory to write the pages to; it is created if missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl Man {
    pub(crate) fn run(self) -> Result<Exit, Failed> {
        std::fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(help::command(), &self.directory))
            .map_err(|error| {
                Failed::local(format!("cannot write to {}: {error}", self.directory.display()))
            })?;
        Ok(Exit::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_commands_get_a_page_with_their_options() {
        let directory = std::env::temp_dir().join(format!("outlast-man-{}", std::process::id()));
        assert!(Man { directory: directory.clone() }.run().is_ok());
        let page = std::fs::read_to_string(directory.join("outlast-hub-create.1")).unwrap();
        assert!(page.contains(r"\-\-survive") && !page.contains('\u{1b}'), "{page}");
        std::fs::remove_dir_all(directory).unwrap();
    }
}

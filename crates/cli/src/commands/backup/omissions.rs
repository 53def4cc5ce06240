//! Prints what an operation does not bring back, each with its command.

use api::Omission;

use crate::args::Global;
use crate::failed::Failed;
use crate::output::{self, cell};

/// The title for what a cluster recovery has missed.
pub(crate) const MISSED: &str = "Known to the backup store, and not brought back by this recovery";

/// A section of a plan or receipt; empty without omissions.
pub(crate) fn text(title: &str, omissions: &[Omission]) -> String {
    let mut text = if omissions.is_empty() { String::new() } else { format!("\n{title}:\n") };
    for Omission { problem, remedy } in omissions {
        text += &format!("  - {}\n", cell::plain(problem));
        text.extend(remedy.iter().map(|it| format!("    {}\n", cell::plain(it))));
    }
    text
}

/// Prints the section after a table. The JSON formats have the same facts as fields.
pub(crate) fn print(title: &str, omissions: &[Omission], global: &Global) -> Result<(), Failed> {
    if global.is_table() {
        return output::print(&text(title, omissions));
    }
    if !omissions.is_empty() {
        global.hint(text(title, omissions).trim());
    }
    Ok(())
}

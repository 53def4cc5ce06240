//! Runs ruff on the Python files that `ruff.toml` does not exclude, and mypy on those of them that are not tests.

use anyhow::{Context, Result};

use super::tally::Tally;
use super::{peers, sdks};
use crate::process::program;
use crate::repository::{files, in_target, root};

pub(super) fn lint(tally: &mut Tally) -> Result<()> {
    let config = std::fs::read_to_string(root().join("ruff.toml")).context("read ruff.toml")?;
    let linted = select(files()?, &config)?;
    if linted.is_empty() {
        println!("ruff.toml excludes every Python file");
        return Ok(());
    }
    let tools = sdks::python_packages("linters", "crates/xtask/linters.txt")?;
    tally.check("ruff", program(&tools).args(&["-m", "ruff", "check"]).args(&linted).succeed());
    // One run per file: standalone scripts may share a module name.
    for path in linted.iter().filter(|path| !path.contains("/tests/")) {
        let python = if path.starts_with(peers::SCRIPTS) { peers::python()? } else { sdks::python()? };
        let mypy = program(&tools)
            .args(&["-m", "mypy", "--strict", "--follow-imports=silent", path, "--python-executable"])
            .args(&[python])
            .env("MYPY_CACHE_DIR", in_target("mypy")?);
        tally.check(&format!("mypy {path}"), mypy.succeed());
    }
    Ok(())
}

fn select(mut files: Vec<String>, config: &str) -> Result<Vec<String>> {
    let config: toml::Table = config.parse().context("parse ruff.toml")?;
    let excluded = config.get("extend-exclude").and_then(toml::Value::as_array).cloned().unwrap_or_default();
    files.retain(|path| path.ends_with(".py") && !excluded.contains(&path.as_str().into()));
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_beside_an_excluded_one_is_linted() {
        let files = ["a/old.py", "a/new.py", "a/new.rs"].map(String::from).to_vec();
        assert_eq!(select(files, "extend-exclude = ['a/old.py']").unwrap(), ["a/new.py"]);
    }
}

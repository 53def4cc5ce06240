//! Installs the published SDKs and the object store emulators of the black-box tests into the target directory.
//!
//! Versions are pinned beside the tests. An installation is repeated when its lock file changes.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::tools::Tool;
use crate::process::program;
use crate::repository::{in_target, root};

const SDK: &str = "crates/outlast/tests/sdk";
const STORES: &str = "crates/outlast/tests/stores";

/// Installs the JavaScript SDK. Returns the directory with its `node_modules`.
pub(super) fn javascript() -> Result<PathBuf> {
    node_packages("npm", SDK)
}

/// Installs moto and Azurite, apart from the SDKs so that their versions cannot conflict. Returns their directory.
pub(super) fn stores() -> Result<PathBuf> {
    python_packages("stores/venv", &format!("{STORES}/requirements.txt"))?;
    node_packages("stores/npm", STORES)?;
    in_target("stores")
}

/// Installs Playwright, axe and the JavaScript linters. Returns the directory with their `node_modules`.
pub(super) fn browser_tools() -> Result<PathBuf> {
    node_packages("browser", "crates/outlast/tests/browser")
}

/// Returns an interpreter that has the Python SDK.
pub(crate) fn python() -> Result<PathBuf> {
    python_packages("venv", &format!("{SDK}/requirements.txt"))
}

/// Installs `requirements` into a virtual environment in the target directory, and returns its interpreter.
pub(crate) fn python_packages(name: &str, requirements: &str) -> Result<PathBuf> {
    let (python, venv, wanted) = (Tool::Python.find()?, in_target(name)?, root().join(requirements));
    let _lock = lock(name)?;
    if !installed(&venv, &wanted) {
        println!("installing {requirements} in {}", venv.display());
        let pip = venv.join("bin/pip");
        if !pip.exists() {
            program(python).args(&["-m", "venv", "--clear"]).args(&[&venv]).output()?;
        }
        let install = ["install", "--quiet", "--disable-pip-version-check", "--requirement", requirements];
        program(pip)
            .args(&install)
            .env("PIP_CACHE_DIR", in_target("pip-cache")?)
            .succeed()
            .context("install packages from PyPI")?;
        remember(&venv, &wanted)?;
    }
    Ok(venv.join("bin/python"))
}

/// Installs the packages of `project` into a folder of the target directory, and returns that folder.
pub(super) fn node_packages(name: &str, project: &str) -> Result<PathBuf> {
    Tool::Node.find()?;
    let (npm, wanted) = (in_target(name)?, root().join(project).join("package-lock.json"));
    let _lock = lock(name)?;
    if installed(&npm, &wanted) {
        return Ok(npm);
    }
    println!("installing {project}/package.json in {}", npm.display());
    std::fs::create_dir_all(&npm).with_context(|| format!("create {}", npm.display()))?;
    for file in ["package.json", "package-lock.json"] {
        std::fs::copy(root().join(project).join(file), npm.join(file))
            .with_context(|| format!("copy {file}"))?;
    }
    // No package of ours needs an install script, and one that ran could do anything.
    program("npm")
        .args(&["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"])
        .env("npm_config_cache", in_target("npm-cache")?)
        .directory(&npm)
        .succeed()
        .context("install packages from npm")?;
    remember(&npm, &wanted)?;
    Ok(npm)
}

/// Waits until no other section installs into this folder of the target directory. The lock ends with the file.
pub(super) fn lock(name: &str) -> Result<File> {
    let locks = in_target("install-locks")?;
    std::fs::create_dir_all(&locks).with_context(|| format!("create {}", locks.display()))?;
    let file = File::create(locks.join(name.replace('/', "-"))).context("create an installation's lock")?;
    file.lock().context("lock an installation")?;
    Ok(file)
}

/// Whether the installation matches the lock file `wanted`.
fn installed(place: &Path, wanted: &Path) -> bool {
    let (have, want) = (std::fs::read(place.join(".installed")), std::fs::read(wanted));
    matches!((have, want), (Ok(have), Ok(want)) if have == want)
}

fn remember(place: &Path, wanted: &Path) -> Result<()> {
    std::fs::copy(wanted, place.join(".installed")).context("note what is installed").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_installation_is_made_again_when_its_list_changes() {
        let place = std::env::temp_dir().join(format!("xtask-sdks-{}", std::process::id()));
        std::fs::create_dir_all(&place).unwrap();
        let wanted = place.join("wanted");
        std::fs::write(&wanted, "a==1").unwrap();
        assert!(!installed(&place, &wanted));
        remember(&place, &wanted).unwrap();
        assert!(installed(&place, &wanted));
        std::fs::write(&wanted, "a==2").unwrap();
        assert!(!installed(&place, &wanted));
        std::fs::remove_dir_all(&place).unwrap();
    }
}

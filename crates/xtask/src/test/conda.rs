//! Installs programs from conda-forge.

use std::path::Path;

use anyhow::{Context, Result};

use crate::process::program;

/// Creates an environment at `prefix` with `package`, given as `name=version`. Separate several with spaces.
pub(super) fn install(package: &str, prefix: &Path) -> Result<()> {
    let client = ["micromamba", "mamba", "conda"]
        .into_iter()
        .find(|it| program(it).args(&["--version"]).output().is_ok())
        .with_context(|| format!("put micromamba, mamba or conda on the PATH to have {package} installed"))?;
    println!("installing {package} in {}", prefix.display());
    program(client)
        .args(&["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"])
        .args(&[prefix])
        .args(&Vec::from_iter(package.split(' ')))
        .env("CONDA_PKGS_DIRS", crate::repository::in_target("conda-cache")?)
        .output()
        .with_context(|| format!("install {package} from conda-forge"))
        .map(drop)
}

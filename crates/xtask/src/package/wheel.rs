//! Builds a Python wheel that installs the binary as a script. It has no Python code.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::notices::FILE as NOTICES;
use super::{SUMMARY, Staged, copy, write};
use crate::process::program;
use crate::test::python_packages;

pub(super) fn build(staged: &Staged, out: &Path) -> Result<PathBuf> {
    let Staged { prefix, scratch, version, glibc } = staged;
    let tag = format!("py3-none-manylinux_{}_{}", glibc.replace('.', "_"), std::env::consts::ARCH);
    let metadata = format!(
        "Metadata-Version: 2.4\nName: outlast\nVersion: {version}\nSummary: {SUMMARY}\n\
         License-Expression: Apache-2.0\nLicense-File: LICENSE\nLicense-File: {NOTICES}\n"
    );
    let tree = scratch.join("wheel");
    let info = tree.join(format!("outlast-{version}.dist-info"));
    write(&info.join("METADATA"), metadata, 0o644)?;
    let wheel = format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {tag}\n");
    write(&info.join("WHEEL"), wheel, 0o644)?;
    copy("LICENSE", &info.join("licenses/LICENSE"), 0o644)?;
    copy(prefix.join("share/doc/outlast").join(NOTICES), &info.join("licenses").join(NOTICES), 0o644)?;
    copy(prefix.join("bin/outlast"), &tree.join(format!("outlast-{version}.data/scripts/outlast")), 0o755)?;

    let python = python_packages("wheel", "crates/xtask/src/package/requirements.txt")?;
    program(python).args(&["-m", "wheel", "pack", "--dest-dir"]).args(&[out, &tree]).output()?;
    Ok(out.join(format!("outlast-{version}-{tag}.whl")))
}

//! Builds the Debian package with `dpkg-deb`. Its maintainer scripts are in `deploy/debian`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{SUMMARY, Staged, copy, ignore_umask, write};
use crate::process::program;

pub(super) fn build(staged: &Staged, out: &Path) -> Result<PathBuf> {
    let Staged { prefix, scratch, version, glibc } = staged;
    let architecture = program("dpkg").args(&["--print-architecture"]).output().context("install dpkg")?;
    let architecture = architecture.trim();
    let control = format!(
        "Package: outlast\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: Outlast maintainers\n\
         Section: database\nPriority: optional\nDepends: libc6 (>= {glibc}), libgcc-s1, passwd\n\
         Recommends: ca-certificates\nDescription: {SUMMARY}\n"
    );
    let tree = scratch.join("deb");
    write(&tree.join("DEBIAN/control"), control, 0o644)?;
    write(&tree.join("DEBIAN/conffiles"), "/etc/outlast/outlast.toml\n", 0o644)?;
    for script in ["postinst", "prerm", "postrm"] {
        copy(format!("deploy/debian/{script}.sh"), &tree.join("DEBIAN").join(script), 0o755)?;
    }
    copy("deploy/debian/outlast.toml", &tree.join("etc/outlast/outlast.toml"), 0o644)?;
    program("cp").args(&["-R"]).args(&[prefix, &tree.join("usr")]).succeed()?;
    ignore_umask(&tree)?;

    let file = out.join(format!("outlast_{version}_{architecture}.deb"));
    program("dpkg-deb")
        .args(&["--root-owner-group", "-Zgzip", "-z6", "--build"])
        .args(&[&tree, &file])
        .output()?;
    Ok(file)
}

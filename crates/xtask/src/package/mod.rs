//! `cargo xtask package`: builds a tarball, a Debian package and a Python wheel for this machine's platform.

mod deb;
pub(crate) mod install;
pub(crate) mod notices;
mod wheel;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::process::{cargo, program};
use crate::repository::{root, target};

const SUMMARY: &str = "Replicated server and command line for the Durable Task SDKs";
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/outlast"),
    ("zsh", "share/zsh/vendor-completions/_outlast"),
    ("fish", "share/fish/vendor_completions.d/outlast.fish"),
];

/// The files that all packages are made from.
struct Staged {
    /// Holds `bin`, `lib` and `share`, as under `/usr`.
    prefix: PathBuf,
    /// A directory for intermediate files.
    scratch: PathBuf,
    version: String,
    /// The oldest glibc that can load the binary.
    glibc: String,
}

/// Packages a release build, or the given binary.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let binary = match arguments {
        [] => {
            cargo(&["build", "--release", "--locked", "--package", "outlast"]).succeed()?;
            target().join("release/outlast")
        }
        [flag, path] if flag == "--binary" => {
            std::fs::canonicalize(path).with_context(|| format!("find {path}"))?
        }
        _ => bail!("usage: cargo xtask package [--binary PATH]"),
    };
    build(&binary).map(drop)
}

/// Returns the directory that holds the packages.
fn build(binary: &Path) -> Result<PathBuf> {
    let out = empty_directory(target().join("packages"))?;
    let staged = stage(binary)?;
    for make in [tarball, deb::build, wheel::build] {
        println!("{}", make(&staged, &out)?.display());
    }
    std::fs::remove_dir_all(&staged.scratch).context("remove the staged files")?;
    Ok(out)
}

fn stage(binary: &Path) -> Result<Staged> {
    let version = program(binary).args(&["--version"]).output()?;
    let version = version.split_whitespace().nth(1).context("read the version")?.to_owned();
    let needs =
        program("readelf").args(&["--version-info"]).args(&[binary]).output().context("install binutils")?;
    let glibc = newest_glibc(&needs).context("packaging needs a binary that is linked against glibc")?;
    let scratch = empty_directory(target().join("packaging"))?;
    let prefix = scratch.join(format!("outlast-{version}"));

    copy(binary, &prefix.join("bin/outlast"), 0o755)?;
    program("strip").args(&[prefix.join("bin/outlast")]).succeed()?;
    copy("LICENSE", &prefix.join("share/doc/outlast/copyright"), 0o644)?;
    write(&prefix.join("share/doc/outlast").join(notices::FILE), notices::text()?, 0o644)?;
    copy("deploy/systemd/outlast.service", &prefix.join("lib/systemd/system/outlast.service"), 0o644)?;
    for (shell, path) in COMPLETIONS {
        write(&prefix.join(path), program(binary).args(&["completions", shell]).output()?, 0o644)?;
    }
    let man = prefix.join("share/man/man1");
    program(binary).args(&["man"]).args(&[&man]).succeed()?;
    program("gzip").args(&["-9nr"]).args(&[&man]).succeed()?;
    ignore_umask(&prefix)?;
    Ok(Staged { prefix, scratch, version, glibc })
}

/// The highest glibc symbol version in the output of `readelf --version-info`.
fn newest_glibc(needs: &str) -> Option<String> {
    let parse = |word: &str| -> Option<(u32, u32)> {
        // Packed relocations have a marker instead of a number.
        let version = word.strip_prefix("GLIBC_")?.replace("ABI_DT_RELR", "2.36");
        let mut parts = version.split('.');
        Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
    };
    needs.split_whitespace().filter_map(parse).max().map(|(major, minor)| format!("{major}.{minor}"))
}

fn tarball(staged: &Staged, out: &Path) -> Result<PathBuf> {
    let name = format!("outlast-{}", staged.version);
    let file = out.join(format!("{name}-linux-{}.tar.gz", std::env::consts::ARCH));
    let tar = program("tar").args(&["--owner=0", "--group=0", "--sort=name", "-czf"]).args(&[&file]);
    tar.args(&[name]).directory(&staged.scratch).succeed()?;
    Ok(file)
}

fn ignore_umask(directory: &Path) -> Result<()> {
    program("chmod").args(&["-R", "u=rwX,go=rX"]).args(&[directory]).succeed()
}

fn empty_directory(path: PathBuf) -> Result<PathBuf> {
    if path.exists() {
        std::fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
    }
    std::fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
    Ok(path)
}

/// A relative `from` starts at the root of the repository.
fn copy(from: impl AsRef<Path>, to: &Path, mode: u32) -> Result<()> {
    let from = root().join(from);
    write(to, std::fs::read(&from).with_context(|| format!("read {}", from.display()))?, mode)
}

fn write(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
    path.parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| std::fs::write(path, content))
        .and_then(|()| std::fs::set_permissions(path, Permissions::from_mode(mode)))
        .with_context(|| format!("write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glibc_versions_compare_as_numbers() {
        let needs = "Name: GLIBC_2.9 Name: GLIBC_2.34 Name: GLIBC_2.2.5 Name: GCC_4.2.0";
        assert_eq!(newest_glibc(needs).unwrap(), "2.34");
        assert_eq!(newest_glibc("GLIBC_2.34 GLIBC_ABI_DT_RELR").unwrap(), "2.36");
        assert_eq!(newest_glibc("No version information found in this file."), None);
    }
}

//! `cargo xtask package`: builds a tarball, a Debian package and a Python wheel for this machine's platform.

mod deb;
pub(crate) mod install;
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
    /// The version of glibc on this machine, which the binary may need.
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
    let second_word =
        |text: String| text.split_whitespace().nth(1).map(String::from).context("read a version");
    let version = second_word(program(binary).args(&["--version"]).output()?)?;
    let glibc = program("getconf")
        .args(&["GNU_LIBC_VERSION"])
        .output()
        .context("packaging needs Linux with glibc")?;
    let scratch = empty_directory(target().join("packaging"))?;
    let prefix = scratch.join(format!("outlast-{version}"));

    copy(binary, &prefix.join("bin/outlast"), 0o755)?;
    program("strip").args(&[prefix.join("bin/outlast")]).succeed()?;
    copy("LICENSE", &prefix.join("share/doc/outlast/copyright"), 0o644)?;
    copy("deploy/systemd/outlast.service", &prefix.join("lib/systemd/system/outlast.service"), 0o644)?;
    for (shell, path) in COMPLETIONS {
        write(&prefix.join(path), program(binary).args(&["completions", shell]).output()?, 0o644)?;
    }
    let man = prefix.join("share/man/man1");
    program(binary).args(&["man"]).args(&[&man]).succeed()?;
    program("gzip").args(&["-9nr"]).args(&[&man]).succeed()?;
    ignore_umask(&prefix)?;
    Ok(Staged { prefix, scratch, version, glibc: second_word(glibc)? })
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

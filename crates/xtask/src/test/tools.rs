//! Finds the system programs that the full gate needs. Only `.ci/run` installs them.

use std::fmt;
use std::path::{Path, PathBuf};

use super::{dotnet, java, namespaces};
use crate::process::program;

/// A prerequisite of some tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tool {
    Python,
    Node,
    Java,
    Go,
    Dotnet,
    Chromium,
    Helm,
    Promtool,
    Namespaces,
    Faketime,
    Strace,
    Rustfmt,
    Clippy,
}

/// The error of a check that cannot run without a tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Missing(pub(super) Tool);

impl Tool {
    /// Returns the program or library, after checking that it works.
    pub(super) fn find(self) -> Result<PathBuf, Missing> {
        let found = match self {
            Self::Python => {
                runs("python3", &["-c", "import ensurepip, sys; sys.exit(sys.version_info < (3, 15))"])
            }
            Self::Node => node(),
            Self::Java => on_path("javac").filter(|it| java::is_recent(it)),
            Self::Dotnet => on_path("dotnet").filter(|it| dotnet::has_recent_sdk(it)),
            Self::Go => runs("go", &["version"]),
            Self::Chromium => runs(&configured("OUTLAST_CHROMIUM", "chromium"), &["--version"]),
            Self::Helm => runs(&configured("OUTLAST_HELM", "helm"), &["version"]),
            Self::Promtool => runs("promtool", &["--version"]),
            Self::Namespaces => {
                runs("unshare", &[namespaces::UNSHARE, &["sh", "-c", namespaces::PROBE]].concat())
            }
            Self::Faketime => on_path("faketime").and_then(|it| faketime_library(it.parent()?.parent()?)),
            Self::Strace => runs("strace", &["--version"]),
            Self::Rustfmt => runs("cargo", &["fmt", "--version"]),
            Self::Clippy => runs("cargo", &["clippy", "--version"]),
        };
        found.ok_or(Missing(self))
    }

    /// How to provide it.
    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Python => "install Python 3.15 or later with its venv module",
            Self::Node => "install Node.js 26 or later with npm",
            Self::Java => "install a JDK, version 25 or later",
            Self::Dotnet => "install the .NET 10 SDK with the ASP.NET Core runtime",
            Self::Go => "install Go 1.27 or later",
            Self::Chromium => "install chromium, or name its executable in OUTLAST_CHROMIUM",
            Self::Helm => "install helm, or name its executable in OUTLAST_HELM",
            Self::Promtool => "install promtool (Debian: prometheus)",
            Self::Namespaces => "use Linux with user namespaces, /dev/net/tun and ip (Debian: iproute2)",
            Self::Faketime => "install faketime",
            Self::Strace => "install strace",
            Self::Rustfmt => "run `rustup component add rustfmt`",
            Self::Clippy => "run `rustup component add clippy`",
        }
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "needs {:?}", self.0)
    }
}

impl std::error::Error for Missing {}

fn configured(variable: &str, default: &str) -> String {
    std::env::var(variable).unwrap_or_else(|_| default.to_owned())
}

/// A name with a slash is a path itself.
fn on_path(name: &str) -> Option<PathBuf> {
    if name.contains('/') {
        return std::path::absolute(name).ok();
    }
    std::env::split_paths(&std::env::var_os("PATH")?).map(|it| it.join(name)).find(|it| it.is_file())
}

fn runs(name: &str, arguments: &[&str]) -> Option<PathBuf> {
    on_path(name).filter(|it| program(it).args(arguments).output().is_ok())
}

/// Asks Node.js for its executable: a version manager's wrapper may not work in the environment of a test.
fn node() -> Option<PathBuf> {
    let ask = "parseInt(process.versions.node) >= 26 ? process.execPath : process.exit(1)";
    on_path("npm")?;
    program("node").args(&["--print", ask]).output().ok().map(|path| path.trim().into())
}

/// Finds `libfaketime` under an installation prefix.
///
/// The `faketime` program could name it, but fails if a killed process with its id has left a semaphore behind.
fn faketime_library(prefix: &Path) -> Option<PathBuf> {
    let multiarch = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
    let candidates =
        [&*multiarch, "lib64", "lib"].map(|it| prefix.join(it).join("faketime/libfaketime.so.1"));
    candidates.into_iter().find(|it| it.is_file())
}

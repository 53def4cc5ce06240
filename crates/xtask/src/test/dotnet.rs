//! Builds, format-checks and tests the C# solution: the published .NET SDK's tests, the sample and the storage provider.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::tally::{Reason, Tally};
use super::tools::Tool;
use super::{LIMIT, build, sdks};
use crate::process::{Program, program};
use crate::repository::in_target;

const SOLUTION: &str = "dotnet/Outlast.slnx";
const SDK_MAJOR_MIN: u32 = 10;
/// How NuGet reports a registry that it cannot reach.
const UNREACHABLE: &str = "NU1301: Unable to load the service index";

pub(super) fn has_recent_sdk(dotnet: &Path) -> bool {
    let sdks = program(dotnet).args(&["--list-sdks"]).output().unwrap_or_default();
    sdks.lines().filter_map(|line| line.split('.').next()?.parse::<u32>().ok()).any(|it| it >= SDK_MAJOR_MIN)
}

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    if !restore(dotnet("restore")?, std::env::var_os("RestoreSources").is_some())? {
        tally.excuse(
            "section dotnet",
            "no NuGet registry is reachable, and RestoreSources names no package folder",
        );
        return Ok(());
    }
    dotnet("build")?.args(&["--no-restore"]).succeed()?;
    // The build has run the analyzers.
    tally.check(
        "dotnet format",
        dotnet("format")?.args(&["whitespace", "--no-restore", "--verify-no-changes"]).succeed(),
    );
    // One project at a time, because each runs its own tests in parallel.
    let tests = dotnet("test")?
        .args(&["--no-build", "-maxCpuCount:1"])
        .env("OUTLAST_BINARY", build::binary("outlast")?)
        .env("OUTLAST_PYTHON", sdks::python()?)
        .env("OUTLAST_NODE", Tool::Node.find()?)
        .env("OUTLAST_NPM", sdks::javascript()?)
        .env("OUTLAST_STORES", sdks::stores()?);
    count(tally, tests)
}

/// Prepares a command that keeps its caches in the target directory and leaves no build server running.
fn dotnet(command: &str) -> Result<Program> {
    let (dotnet, home) = (Tool::Dotnet.find()?, in_target("dotnet-home")?);
    std::fs::create_dir_all(&home).with_context(|| format!("create {}", home.display()))?;
    Ok(program(dotnet)
        .args(&[command, SOLUTION])
        .env("NUGET_PACKAGES", home.join("packages"))
        .env("DOTNET_CLI_HOME", home)
        .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1")
        .env("DOTNET_CLI_UI_LANGUAGE", "en")
        .env("DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE", "true")
        .env("DOTNET_GENERATE_ASPNET_CERTIFICATE", "false")
        .env("DOTNET_NOLOGO", "1")
        // These processes are short-lived, and share two cores.
        .env("DOTNET_TieredPGO", "0")
        .env("DOTNET_ThreadPool_UnfairSemaphoreSpinLimit", "0")
        .env("MSBUILDDISABLENODEREUSE", "1")
        .env("UseSharedCompilation", "false"))
}

/// Returns `false` if the machine has no source of packages at all.
fn restore(command: Program, has_own_source: bool) -> Result<bool> {
    let mut is_offline = false;
    let status = command.lines(LIMIT, |line| {
        println!("{line}");
        is_offline |= line.contains(UNREACHABLE);
    })?;
    ensure!(status.success() || (is_offline && !has_own_source), "dotnet restore ended with {status}");
    Ok(status.success())
}

/// Counts `  Failed NAME [1 s]`, and each project's `Passed!  - Failed: 0, Passed: 3, …`.
fn count(tally: &mut Tally, tests: Program) -> Result<()> {
    let (mut passed, mut failed) = (0, Vec::new());
    let status = tests.lines(LIMIT, |line| {
        println!("{line}");
        if let Some((name, _)) = line.strip_prefix("  Failed ").and_then(|rest| rest.rsplit_once(" [")) {
            failed.push(name.to_owned());
            tally.reasons.push(Reason::default());
        } else if let Some((_, rest)) = line.split_once(", Passed:") {
            passed += rest.split(',').next().and_then(|it| it.trim().parse::<u64>().ok()).unwrap_or(0);
        }
        if let Some(reason) = tally.reasons.last_mut() {
            reason.push(line);
        }
    })?;
    let is_complete = !failed.is_empty() || (status.success() && passed > 0);
    tally.passed += passed;
    tally.failures.extend(failed);
    ensure!(is_complete, "dotnet test ended with {status} before its tests were counted");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prints(output: &str, exit_code: u8) -> Program {
        program("sh").args(&["-c", &format!("echo '{output}'; exit {exit_code}")])
    }

    #[test]
    fn a_failed_restore_is_excused_only_without_any_package_source() {
        assert!(restore(prints("", 0), false).unwrap());
        assert!(!restore(prints(UNREACHABLE, 1), false).unwrap());
        assert!(restore(prints(UNREACHABLE, 1), true).is_err());
        assert!(restore(prints("NU1101: Unable to find package", 1), false).is_err());
    }

    #[test]
    fn all_projects_are_counted_and_a_crash_or_an_empty_run_fails() {
        let good = "Passed!  - Failed:     0, Passed:    12, Skipped:     0";
        let bad =
            "  Failed A.B(c: [1]) [26 ms]\nwhy\nFailed!  - Failed:     1, Passed:     2, Skipped:     0";
        let mut tally = Tally::default();
        count(&mut tally, prints(&format!("{good}\n{bad}"), 1)).unwrap();
        assert_eq!(tally.reasons.remove(0).to_string(), "  Failed A.B(c: [1]) [26 ms]\nwhy\n");
        assert_eq!(tally, Tally { passed: 14, failures: vec!["A.B(c: [1])".into()], ..Tally::default() });
        assert!(count(&mut tally, prints(good, 1)).is_err());
        assert!(count(&mut tally, prints("", 0)).is_err());
    }
}

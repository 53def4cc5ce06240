//! Checks for unfinished code, sleeping tests and misused macros.
//!
//! Unlike Clippy, these rules also cover code that is not compiled on this platform, and tests in other languages.

use super::Repository;
use super::source::{Kind, find, line_of, test_items};

/// Banned code, and what to do instead.
const LEFT_BEHIND: &[(&str, &str)] = &[
    ("todo!(", "finish it"),
    ("unimplemented!(", "finish it"),
    ("dbg!(", "take it out"),
    ("#[ignore", "a test runs or is deleted"),
    ("#[path", "move the file to its module's directory"),
];
/// Banned in comments.
const REMINDERS: &[&str] = &["FIXME", "TODO", "XXX"];
/// Waiting for time to pass instead of for a state.
const SLEEPS: &[&str] = &["thread::sleep(", "time::sleep(", "time.sleep(", "asyncio.sleep(", "setTimeout("];
/// The polling loop of the black-box tests, which may sleep between attempts.
const POLLING: &str = "crates/outlast/tests/it/until.rs";

pub(super) fn check_left_behind(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.rust() {
        let mut report = |at, message: &str| found.push(format!("{path}:{}: {message}", line_of(text, at)));
        for (piece, instead) in LEFT_BEHIND {
            for at in find(text, piece, Kind::Code) {
                report(at, &format!("`{piece}`: {instead}"));
            }
        }
        for word in REMINDERS {
            for at in find(text, word, Kind::Comment) {
                report(at, &format!("{word}: do it, or open an issue"));
            }
        }
        for at in sleeps_in_tests(path, text) {
            report(at, "wait for a state with a deadline instead of sleeping");
        }
    }
    // In a sample, a delay stands for the user's work.
    let scripts = repository.ending(".py").chain(repository.ending(".mjs"));
    for (path, text) in scripts.filter(|(path, _)| !path.starts_with("samples/")) {
        for sleep in SLEEPS {
            found.extend(
                lines_with(text, sleep).map(|line| format!("{path}:{line}: `{sleep}`: wait for a state")),
            );
        }
    }
    found
}

/// `tokio::select!` polls in random order unless told otherwise, and one seed must give one run.
pub(super) fn check_select(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.rust() {
        for line in calls_without(text, "select! {", "biased;") {
            found.push(format!("{path}:{line}: start select! with `biased;`"));
        }
    }
    found
}

/// An operator looks a warning up by its code. The SDK's go to its user's log, and have none.
pub(super) fn check_codes(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.rust().filter(|(path, _)| !path.starts_with("crates/outlast-sdk")) {
        for call in ["tracing::warn!(", "tracing::error!("] {
            for line in calls_without(text, call, "code") {
                found.push(format!("{path}:{line}: make `code` the first field of a warning or error"));
            }
        }
    }
    found
}

/// Lines of the macro calls whose arguments do not start with `first`, comments aside.
fn calls_without(text: &str, call: &str, first: &str) -> Vec<usize> {
    let is_wrong = |at: usize| {
        let mut lines = text[at + call.len()..].lines().map(str::trim);
        !lines
            .find(|line| !line.is_empty() && !line.starts_with("//"))
            .is_some_and(|line| line.starts_with(first))
    };
    let wrong = text.match_indices(call).map(|(at, _)| at).filter(|at| is_wrong(*at));
    wrong.filter(|at| find(text, call, Kind::Code).contains(at)).map(|at| line_of(text, at)).collect()
}

fn sleeps_in_tests(path: &str, text: &str) -> Vec<usize> {
    let is_test_file = path.contains("/tests/") || path.ends_with("/tests.rs");
    if path == POLLING || !(is_test_file || text.contains("#[cfg(test)]")) {
        return Vec::new();
    }
    let sleeps = SLEEPS.iter().flat_map(|sleep| find(text, sleep, Kind::Code));
    sleeps.filter(|at| is_test_file || test_items(text).iter().any(|item| item.contains(at))).collect()
}

fn lines_with<'a>(text: &'a str, piece: &'a str) -> impl Iterator<Item = usize> + 'a {
    text.lines().enumerate().filter(move |(_, line)| line.contains(piece)).map(|(number, _)| number + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left(path: &str, text: &str) -> usize {
        check_left_behind(&Repository::of(&[(path, text)])).len()
    }

    #[test]
    fn unfinished_code_is_found_and_talk_about_it_is_not() {
        assert_eq!(left("a.rs", "fn a() { todo!() }"), 1);
        assert_eq!(left("a.rs", "#[ignore]\nfn a() { dbg!(1); }"), 2);
        assert_eq!(left("a.rs", "// TODO later"), 1);
        assert_eq!(left("a.rs", "#[path = \"b.rs\"]\nmod c;"), 1);
        assert_eq!(left("a.rs", "// no todo!() here\nlet a = \"dbg!(1) TODO\";"), 0);
    }

    #[test]
    fn a_sleep_is_found_in_tests_only() {
        assert_eq!(left("a.rs", "fn a() { thread::sleep(b) }"), 0);
        assert_eq!(left("a.rs", "#[cfg(test)]\nmod tests {\n fn a() { thread::sleep(b) }\n}"), 1);
        assert_eq!(left("a/tests/it/main.rs", "fn a() { tokio::time::sleep(b) }"), 1);
        assert_eq!(left("a/tests/sdk/a.py", "time.sleep(1)"), 1);
    }

    #[test]
    fn a_warning_without_a_code_is_found() {
        let found = |text: &str| check_codes(&Repository::of(&[("a.rs", text)])).len();
        assert_eq!(found("tracing::warn!(code = A.id, b); tracing::info!(b);"), 0);
        assert_eq!(found("tracing::warn!(%b); tracing::error!(b);"), 2);
    }

    #[test]
    fn an_unbiased_select_is_found() {
        let found = |text: &str| check_select(&Repository::of(&[("a.rs", text)])).len();
        assert_eq!(found("tokio::select! {\n    biased;\n    a = b => c,\n}"), 0);
        assert_eq!(found("tokio::select! {\n    a = b => c,\n}"), 1);
    }
}

//! Finds the terms that are valid CEL, but have the same result for every instance.

use std::sync::Arc;

use api::Status;
use cel::common::ast::{CallExpr, Expr, LiteralValue, operators};
use cel::{Context, IdedExpr};

use super::{ENVIRONMENT, cause, narrowing};

/// Refuses such a call. `is_own` tells the variables of the subject from those of a macro.
pub(super) fn refuse(call: &CallExpr, is_own: impl Fn(&str) -> bool) -> Result<(), String> {
    match (call.func_name.as_str(), call.args.as_slice()) {
        (operators::IN, [left, IdedExpr { expr: Expr::List(list), .. }]) => {
            list.elements.iter().try_for_each(|it| comparison(left, it, &is_own))
        }
        (
            operators::EQUALS
            | operators::NOT_EQUALS
            | operators::LESS
            | operators::LESS_EQUALS
            | operators::GREATER
            | operators::GREATER_EQUALS,
            [left, right],
        ) => comparison(left, right, &is_own).and_then(|()| comparison(right, left, &is_own)),
        ("duration", [text]) => constant(call, text, r#"write it like "90s", "10m" or "24h""#),
        ("timestamp", [text]) => constant(call, text, r#"write it like "2027-01-05T00:00:00Z""#),
        ("matches", [.., pattern]) => constant(call, pattern, "use `contains` for plain text"),
        _ => Ok(()),
    }
}

/// `==` between two types is false and no error, so `tags.eur != 500` would select everything.
fn comparison(variable: &IdedExpr, other: &IdedExpr, is_own: impl Fn(&str) -> bool) -> Result<(), String> {
    let name = narrowing::tag_key(variable).map(|_| "tag").or_else(|| narrowing::name(variable));
    let name = name.filter(|it| is_own(if *it == "tag" { "tags" } else { it }));
    let (Some(name), Expr::Literal(literal)) = (name, &other.expr) else { return Ok(()) };
    let text = if let LiteralValue::String(text) = literal { Some(text.inner()) } else { None };
    let statuses = Status::ALL.map(Status::as_str);
    Err(match (name, text) {
        ("tag", None) => {
            "a tag is text; put the value in double quotes, or use `int(tags.key)` or `has(tags.key)`"
                .to_owned()
        }
        ("id" | "name" | "version" | "status" | "key", None) => {
            format!("`{name}` is text; put the value in double quotes")
        }
        ("created" | "updated" | "completed" | "status_changed" | "now", _) => {
            format!(r#"`{name}` is a time; compare it with timestamp("2027-01-05T00:00:00Z") or with `now`"#)
        }
        ("status", Some(word)) if !statuses.contains(&word) => format!(
            "the status {word:?} is not one of {}; for stuck and held instances, use the status filter",
            statuses.join(", ")
        ),
        ("name", Some(word)) if is_own("state") && word.contains(|it: char| it.is_ascii_uppercase()) => {
            format!("entity names are in lower case; write {:?}", word.to_lowercase())
        }
        _ => return Ok(()),
    })
}

/// Tries the function with a literal `argument` in each position.
fn constant(call: &CallExpr, argument: &IdedExpr, advice: &str) -> Result<(), String> {
    if !matches!(argument.expr, Expr::Literal(_)) {
        return Ok(());
    }
    let trial = CallExpr {
        func_name: call.func_name.clone(),
        target: call.target.as_ref().map(|_| Box::new(argument.clone())),
        args: vec![argument.clone(); call.args.len()],
    };
    let outcome =
        Context::with_env(Arc::clone(&ENVIRONMENT)).resolve(&IdedExpr { id: 0, expr: Expr::Call(trial) });
    outcome.map(drop).map_err(|error| format!("{}; {advice}", cause(&error)))
}

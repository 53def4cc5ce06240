//! Moves the terms that an index can answer from an expression into a search.
//!
//! Only terms that are joined by `&&` at the top qualify. The expression is still evaluated whole.

use std::sync::Arc;

use api::Status;
use cel::common::ast::{CallExpr, Expr, LiteralValue, operators};
use cel::{Context, IdedExpr, Value};
use engine::partition::StatusName;
use engine::partition::search::Search;
use engine::time::Timestamp;

use super::{ENVIRONMENT, Expression, variables};

impl Expression {
    /// Narrows a search without losing an instance for which the expression is true.
    pub fn narrow(&self, search: &mut Search) {
        let mut terms = vec![&self.tree];
        while let Some(term) = terms.pop() {
            match &term.expr {
                Expr::Call(call) if call.func_name == operators::LOGICAL_AND => terms.extend(&call.args),
                Expr::Call(call) => {
                    narrow_by_text(call, search);
                    self.narrow_by_creation(call, search);
                }
                Expr::Select(select) if select.test && name(&select.operand) == Some("tags") => {
                    search.attributes.tags.push(select.field.clone());
                }
                _ => {}
            }
        }
    }

    fn narrow_by_creation(&self, call: &CallExpr, search: &mut Search) {
        let [left, bound] = call.args.as_slice() else { return };
        let Some(bound) = name(left).filter(|it| *it == "created").and_then(|_| self.constant_time(bound))
        else {
            return;
        };
        let period = &mut search.created;
        match call.func_name.as_str() {
            operators::GREATER | operators::GREATER_EQUALS => {
                period.from = Some(period.from.map_or(bound, |it| bound.max(it.into())).into());
            }
            operators::LESS => {
                period.before = Some(period.before.map_or(bound, |it| bound.min(it.into())).into())
            }
            _ => {}
        }
    }

    /// The value of a term that reads no instance.
    fn constant_time(&self, term: &IdedExpr) -> Option<Timestamp> {
        if term.references().variables().iter().any(|it| *it != variables::NOW) {
            return None;
        }
        let mut context = Context::with_env(Arc::clone(&ENVIRONMENT));
        context.add_variable_as_val(variables::NOW, variables::time(self.now)?);
        let Ok(Value::Timestamp(time)) = context.resolve(term) else { return None };
        (time.timestamp() >= 0)
            .then(|| Timestamp::new(time.timestamp(), time.timestamp_subsec_nanos().cast_signed()))
    }
}

fn narrow_by_text(call: &CallExpr, search: &mut Search) {
    let (function, attributes) = (call.func_name.as_str(), &mut search.attributes);
    match (function, call.target.as_deref().and_then(name), call.args.as_slice()) {
        ("startsWith", Some("id"), [prefix]) => {
            if let Some(prefix) = text(prefix).filter(|it| it.starts_with(&search.prefix)) {
                search.prefix = prefix.to_owned();
            }
        }
        (operators::IN, _, [key, tags]) if name(tags) == Some("tags") => {
            attributes.tags.extend(text(key).map(str::to_owned));
        }
        (operators::EQUALS, _, [left, right]) => {
            let tag = tag_key(left).zip(text(right)).or_else(|| tag_key(right).zip(text(left)));
            attributes.tags.extend(tag.map(|(key, value)| format!("{key}={value}")));
        }
        _ => {}
    }
    match compared_texts(call).filter(|_| function != operators::NOT_EQUALS) {
        Some(("name", names)) if names.len() == 1 && attributes.name.is_none() => {
            attributes.name = Some(names.concat());
        }
        Some(("id", ids)) if ids.len() == 1 && search.prefix.is_empty() => search.prefix = ids.concat(),
        Some(("status", words)) => {
            let is_wanted = |number: &i32| {
                StatusName::from_wire(*number)
                    .is_some_and(|it| words.contains(&Status::as_str(variables::status(it))))
            };
            for statuses in [&mut search.statuses, &mut search.stuck_statuses, &mut search.held_statuses] {
                statuses.retain(is_wanted);
            }
        }
        _ => {}
    }
}

/// The variable and the texts in `name == "a"`, `name != "a"` or `name in ["a", "b"]`.
fn compared_texts(call: &CallExpr) -> Option<(&str, Vec<&str>)> {
    let [left, right] = call.args.as_slice() else { return None };
    match (call.func_name.as_str(), &right.expr) {
        (operators::EQUALS | operators::NOT_EQUALS, _) => {
            let (name, text) = name(left).zip(text(right)).or_else(|| name(right).zip(text(left)))?;
            Some((name, vec![text]))
        }
        (operators::IN, Expr::List(list)) => name(left).zip(list.elements.iter().map(text).collect()),
        _ => None,
    }
}

pub(super) fn name(node: &IdedExpr) -> Option<&str> {
    if let Expr::Ident(name) = &node.expr { Some(name) } else { None }
}

fn text(node: &IdedExpr) -> Option<&str> {
    if let Expr::Literal(LiteralValue::String(text)) = &node.expr { Some(text.inner()) } else { None }
}

/// The key in `tags.key` or `tags["key"]`.
pub(super) fn tag_key(node: &IdedExpr) -> Option<&str> {
    match &node.expr {
        Expr::Select(select) if !select.test && name(&select.operand) == Some("tags") => Some(&select.field),
        Expr::Call(call)
            if call.func_name == operators::INDEX && name(call.args.first()?) == Some("tags") =>
        {
            text(call.args.last()?)
        }
        _ => None,
    }
}

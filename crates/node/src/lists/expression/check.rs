//! Refuses an expression that cannot match because of a misspelt name, or whose memory use has no bound.
//!
//! The interpreter limits iterations only. A value grows through `+` and through lists, so both are restricted.

use std::collections::BTreeSet;

use cel::IdedExpr;
use cel::common::ast::{CallExpr, ComprehensionExpr, EntryExpr, Expr, operators};

use super::{ENVIRONMENT, mistakes};

/// Each may double the size of a value.
const ADDITIONS_MAX: usize = 4;
/// The interpreter is recursive, and a chain of operators or fields needs no brackets.
const DEPTH_MAX: usize = 32;
const TYPES: [&str; 10] =
    ["bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint"];

/// The id of a node, and what is wrong with it.
type Fault = (u64, String);

struct Walk<'a> {
    known: &'static [&'static str],
    used: BTreeSet<&'static str>,
    /// The variables of the enclosing macros.
    bound: Vec<&'a str>,
    additions: usize,
}

/// Which of the `known` variables the expression reads.
pub(super) fn variables(
    tree: &IdedExpr,
    known: &'static [&'static str],
) -> Result<BTreeSet<&'static str>, Fault> {
    let mut walk = Walk { known, used: BTreeSet::new(), bound: Vec::new(), additions: 0 };
    walk.visit(tree, 0).map(|()| walk.used)
}

impl<'a> Walk<'a> {
    fn visit(&mut self, node: &'a IdedExpr, depth: usize) -> Result<(), Fault> {
        let fault = |why: &str| Err((node.id, why.to_owned()));
        if depth > DEPTH_MAX {
            return fault(&format!("it is nested more than {DEPTH_MAX} deep"));
        }
        match &node.expr {
            Expr::Literal(_) | Expr::Unspecified => Ok(()),
            Expr::Ident(name) => self.name(name).or_else(|why| fault(&why)),
            Expr::Select(select) => self.visit(&select.operand, depth + 1),
            Expr::Call(call) => {
                self.call(call).or_else(|why| fault(&why))?;
                let operands = call.target.as_deref().into_iter().chain(&call.args);
                operands.filter(|it| !is_kept_element(call, it)).try_for_each(|it| self.visit(it, depth + 1))
            }
            Expr::Comprehension(it) => self.comprehension(it, depth),
            Expr::List(list) if list.elements.iter().all(is_literal) => Ok(()),
            Expr::Map(map) if map.entries.iter().all(|it| has_literals(&it.expr)) => Ok(()),
            Expr::List(_) | Expr::Map(_) | Expr::Struct(_) => {
                fault("a list or a map can hold only literals; use `||`, `exists` or `filter` instead")
            }
        }
    }

    fn name(&mut self, name: &str) -> Result<(), String> {
        if self.bound.contains(&name) || TYPES.contains(&name) {
            return Ok(());
        }
        let Some(known) = self.known.iter().find(|it| **it == name) else {
            return Err(format!(
                "`{name}` is not one of {}; put text in double quotes",
                self.known.join(", ")
            ));
        };
        self.used.insert(known);
        Ok(())
    }

    fn call(&mut self, call: &CallExpr) -> Result<(), String> {
        let name = call.func_name.as_str();
        if name.starts_with(char::is_alphabetic) && ENVIRONMENT.function(name).is_none() {
            return Err(format!("there is no function `{name}`"));
        }
        self.additions += usize::from(name == operators::ADD && !is_accumulation(call));
        if self.additions > ADDITIONS_MAX {
            return Err(format!("`+` may be used {ADDITIONS_MAX} times"));
        }
        mistakes::refuse(call, |it| self.known.contains(&it) && !self.bound.contains(&it))
    }

    fn comprehension(&mut self, it: &'a ComprehensionExpr, depth: usize) -> Result<(), Fault> {
        self.visit(&it.iter_range, depth + 1)?;
        let outer = self.bound.len();
        self.bound.extend([&it.iter_var, &it.accu_var].map(String::as_str));
        for part in [&it.accu_init, &it.loop_cond, &it.loop_step, &it.result] {
            self.visit(part, depth + 1)?;
        }
        let copies_other = kept_names(&it.loop_step).any(|name| name != it.iter_var);
        self.bound.truncate(outer);
        if copies_other {
            Err((it.loop_step.id, "use `exists` or `filter` instead of `map`".to_owned()))
        } else {
            Ok(())
        }
    }
}

fn is_literal(node: &IdedExpr) -> bool {
    matches!(node.expr, Expr::Literal(_))
}

fn has_literals(entry: &EntryExpr) -> bool {
    matches!(entry, EntryExpr::MapEntry(it) if is_literal(&it.key) && is_literal(&it.value))
}

/// Whether a macro has generated this addition. Users cannot write its accumulator, whose name starts with `@`.
fn is_accumulation(call: &CallExpr) -> bool {
    call.func_name == operators::ADD
        && matches!(call.args.first().map(|it| &it.expr), Some(Expr::Ident(name)) if name.starts_with('@'))
}

/// The variable in `[x]`, which `filter` appends to its result.
fn kept_name(operand: &IdedExpr) -> Option<&str> {
    let Expr::List(list) = &operand.expr else { return None };
    let [IdedExpr { expr: Expr::Ident(name), .. }] = list.elements.as_slice() else { return None };
    Some(name)
}

fn is_kept_element(call: &CallExpr, operand: &IdedExpr) -> bool {
    is_accumulation(call) && kept_name(operand).is_some()
}

/// The variables that a macro's step appends, directly or under its condition.
fn kept_names(step: &IdedExpr) -> impl Iterator<Item = &str> {
    fn call(node: &IdedExpr) -> Option<&CallExpr> {
        if let Expr::Call(call) = &node.expr { Some(call) } else { None }
    }
    let branches = call(step).into_iter().flat_map(|it| &it.args).filter_map(call);
    let additions = call(step).into_iter().chain(branches).filter(|it| is_accumulation(it));
    additions.flat_map(|it| &it.args).filter_map(kept_name)
}

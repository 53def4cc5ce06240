//! Conditions in the Common Expression Language (CEL) over an instance or an entity.
//!
//! The contacted node evaluates them, not the partitions, so that a slow expression cannot delay a write.

mod check;
mod mistakes;
mod narrowing;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cel::common::value::Val;
use cel::{Context, Deadline, Env, ExecutionError, IdedExpr, ParseErrors, RuntimeOptions, Value};
use engine::partition::search::Values;
use engine::time::Timestamp;

pub use self::variables::{Subject, status};

const SOURCE_BYTES_MAX: usize = 2_048;
/// The parser recurses for each link of a chain such as `a.b.c`, whatever its limit, and an overflow ends the process.
/// Only the pages that it touches take memory.
const PARSER_STACK_BYTES: usize = SOURCE_BYTES_MAX * (64 << 10);
const NESTING_MAX: u16 = 16;
/// List elements that the macros of one evaluation may visit.
const ITERATIONS_MAX: u64 = 100_000;
/// Ends an evaluation whose iterations are slow, because each compares large values.
const EVALUATION_TIME_MAX: Duration = Duration::from_secs(2);
/// Characters of an evaluation error, which may quote a whole payload.
const ERROR_LETTERS_MAX: usize = 200;

static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut environment = Env::stdlib();
    environment.set_options(RuntimeOptions::default().with_max_iterations(ITERATIONS_MAX));
    Arc::new(environment)
});

/// A valid expression.
pub struct Expression {
    source: String,
    tree: IdedExpr,
    variables: BTreeSet<&'static str>,
    now: Timestamp,
}

/// Cursors hash this text.
impl fmt::Debug for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt(f)
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Expression {}

impl Expression {
    /// Parses and checks an expression over `S`. The error names the position, and the next step if there is one.
    pub fn parse<S: Subject>(source: &str, now: Timestamp) -> Result<Self, String> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(format!("it has {} bytes; the limit is {SOURCE_BYTES_MAX}", source.len()));
        }
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
            let parsing = thread.spawn_scoped(scope, || Self::checked(source, S::VARIABLES, now));
            let parsing = parsing.map_err(|error| format!("the node cannot parse it now: {error}"))?;
            parsing.join().unwrap_or_else(|_| Err("it is not valid CEL".to_owned()))
        })
    }

    fn checked(source: &str, known: &'static [&'static str], now: Timestamp) -> Result<Self, String> {
        let parser = ENVIRONMENT.parser().max_recursion_depth(NESTING_MAX);
        let (tree, positions) = parser.parse_with_source_info(source).map_err(|it| syntax_error(&it))?;
        let variables = check::variables(&tree, known).map_err(|(node, why)| {
            let before = positions.offset_for(node).and_then(|(start, _)| source.get(..start as usize));
            at(before.map(position_after).unwrap_or_default(), &why)
        })?;
        Ok(Self { source: source.to_owned(), tree, variables, now })
    }

    /// Whether its result depends on the current time.
    pub fn reads_clock(&self) -> bool {
        self.variables.contains(variables::NOW)
    }

    /// Whether it reads the state of an entity.
    pub fn reads_state(&self) -> bool {
        self.variables.contains("state")
    }

    /// The values of an instance that it reads.
    pub fn values(&self) -> Values {
        let [input, output, custom_status] =
            ["input", "output", "custom_status"].map(|it| self.variables.contains(it));
        Values { input, output, custom_status, failure: false }
    }

    /// Whether it is true for a view that includes those values. An error is no match.
    pub fn matches(&self, subject: &impl Subject) -> bool {
        self.evaluate(subject) == Ok(true)
    }

    pub(super) fn evaluate(&self, subject: &impl Subject) -> Result<bool, String> {
        let deadline = Deadline::after(EVALUATION_TIME_MAX);
        let mut context = Context::with_env(Arc::clone(&ENVIRONMENT));
        context.set_interrupt(&deadline);
        for &name in &self.variables {
            let value: Option<Box<dyn Val>> =
                if name == variables::NOW { variables::time(self.now) } else { subject.variable(name) };
            if let Some(value) = value {
                context.add_variable_as_val(name, value);
            }
        }
        match context.resolve(&self.tree) {
            Ok(Value::Bool(matches)) => Ok(matches),
            Ok(other) => Err(format!("the result has the type {}, not bool", other.type_of())),
            Err(error) => Err(cause(&error)),
        }
    }
}

/// The interpreter's error, in the words of the manual where it is a common one.
fn cause(error: &ExecutionError) -> String {
    let text = match error {
        ExecutionError::UndeclaredReference(name) => format!("it has no {name}"),
        ExecutionError::NoSuchKey(name) => format!("it has no field {name}"),
        ExecutionError::NoSuchOverload(it) if it.function() == "_._" => {
            let of = it.argument_types().first().map_or("", |it| it.trim_end_matches("_type"));
            format!("it has a value of the type {of} where the expression reads a field")
        }
        ExecutionError::UnsupportedBinaryOperator(..) => {
            format!("arithmetic needs one type, as in double(x) * 1.5: {error}")
        }
        _ => error.to_string(),
    };
    text.chars().take(ERROR_LETTERS_MAX).collect()
}

/// The line and column of the character that follows a text.
fn position_after(text: &str) -> (isize, isize) {
    text.chars()
        .fold((1, 1), |(line, column), it| if it == '\n' { (line + 1, 1) } else { (line, column + 1) })
}

fn at((line, column): (isize, isize), why: &str) -> String {
    match line {
        ..=0 => why.to_owned(),
        1 => format!("column {column}: {why}"),
        _ => format!("line {line}, column {column}: {why}"),
    }
}

/// Later errors usually follow from the first.
fn syntax_error(errors: &ParseErrors) -> String {
    let Some(first) = errors.errors.first() else { return "it is not valid CEL".to_owned() };
    // The list of all tokens that may follow is longer than most expressions.
    let why = first.msg.split(" expecting {").next().unwrap_or_default();
    let example = r#"use ==, &&, || and straight double quotes, and write it like: input.eur > 500 && tags.country == "DE""#;
    at(first.pos, &format!("{why}; {example}"))
}

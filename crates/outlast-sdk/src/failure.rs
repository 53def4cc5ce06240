//! Serializable errors of activities, orchestrations and entities.
//!
//! A [`Failure`] keeps its kind, message, cause and properties from the worker that raised it to the
//! client that reads it, through any number of parents. Errors of the connection are not here: see
//! [`Error`](crate::Error).

use std::collections::BTreeMap;
use std::fmt;

use outlast_proto::durable_task as pb;

/// Failure kind: user code panicked.
///
/// ```
/// let is_a_bug = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::PANIC;
/// ```
pub const PANIC: &str = "Panic";
/// Failure kind: the orchestration's code does not match its history.
///
/// ```
/// let needs_the_old_code = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::NON_DETERMINISM;
/// ```
pub const NON_DETERMINISM: &str = "NonDeterminism";
/// Failure kind: the orchestration awaited a non-durable future, such as a Tokio timer or socket.
///
/// ```
/// let needs_an_activity = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::FOREIGN_AWAIT;
/// ```
pub const FOREIGN_AWAIT: &str = "ForeignAwait";
/// Failure kind: the instance was terminated.
///
/// ```
/// let was_ended = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::TERMINATED;
/// ```
pub const TERMINATED: &str = "Terminated";
/// Failure kind: a timeout expired. See [`Elapsed`](crate::Elapsed).
///
/// ```
/// let took_too_long = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::ELAPSED;
/// ```
pub const ELAPSED: &str = "Elapsed";
/// Failure kind: entity locks were used in a way that could deadlock.
///
/// ```
/// let locks_wrongly = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::LOCK_RULES;
/// ```
pub const LOCK_RULES: &str = "LockRules";
/// Failure kind: a value could not be serialized or deserialized as JSON.
///
/// ```
/// let has_other_types = |failure: &outlast_sdk::Failure| failure.kind == outlast_sdk::SERIALIZATION;
/// ```
pub const SERIALIZATION: &str = "Serialization";

/// Deeper causes are truncated, so that a peer cannot overflow the stack.
const DEPTH_MAX: usize = 32;
/// Maximum nesting of a property. Each level takes three of the 100 that protobuf decoders allow.
const PROPERTY_DEPTH_MAX: usize = 16;

/// Why an activity or orchestration failed.
///
/// All errors are transmitted as a `Failure`. Use it directly if callers do not distinguish errors. For an
/// enum that callers can match on, use [`derive(Failure)`](derive@crate::Failure).
///
/// ```
/// # use outlast_sdk::{activity, ActivityContext, Failure};
/// #[activity]
/// async fn charge(_: ActivityContext, cents: u64) -> Result<String, Failure> {
///     if cents > 100_000 {
///         return Err(Failure::new("CardDeclined", "over the limit").property("cents", cents).non_retriable());
///     }
///     let receipt = std::fs::read_to_string("receipt.txt")?;
///     Ok(receipt)
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Default)]
#[non_exhaustive]
pub struct Failure {
    /// A stable name that callers can match on, such as `CardDeclined`.
    pub kind: String,
    /// Human-readable description.
    pub message: String,
    /// Stack trace, if the worker's SDK provides one.
    pub stack_trace: Option<String>,
    /// The failure that caused this one.
    pub cause: Option<Box<Failure>>,
    /// If set, retry policies do not retry this failure.
    pub non_retriable: bool,
    /// Structured details, by name.
    pub properties: BTreeMap<String, serde_json::Value>,
}

impl Failure {
    /// Creates a failure with a kind and a message.
    ///
    /// ```
    /// let failure = outlast_sdk::Failure::new("CardDeclined", "no funds");
    /// assert_eq!(failure.to_string(), "CardDeclined: no funds");
    /// ```
    pub fn new(kind: impl Into<String>, message: impl Into<String>) -> Self {
        Self { kind: kind.into(), message: message.into(), ..Self::default() }
    }

    /// Converts an error and its sources. The kind is the name of the error's type.
    ///
    /// ```
    /// # use outlast_sdk::Failure;
    /// let failure = "seven".parse::<u32>().map_err(Failure::from_error).unwrap_err();
    /// assert_eq!(failure.message, "invalid digit found in string");
    /// ```
    pub fn from_error<E: std::error::Error>(error: E) -> Self {
        let mut failure = Self::new(std::any::type_name::<E>(), error.to_string());
        failure.cause = from_source(error.source(), DEPTH_MAX);
        failure
    }

    /// Marks the failure as non-retriable.
    ///
    /// ```
    /// # use outlast_sdk::Failure;
    /// assert!(Failure::new("CardDeclined", "no funds").non_retriable().non_retriable);
    /// ```
    #[must_use]
    pub fn non_retriable(mut self) -> Self {
        self.non_retriable = true;
        self
    }

    /// Adds a property.
    ///
    /// ```
    /// # use outlast_sdk::Failure;
    /// let failure = Failure::new("CardDeclined", "no funds").property("cents", 1250);
    /// ```
    #[must_use]
    pub fn property(mut self, name: impl Into<String>, value: impl Into<serde_json::Value>) -> Self {
        self.properties.insert(name.into(), value.into());
        self
    }

    /// Sets the cause.
    ///
    /// ```
    /// # use outlast_sdk::Failure;
    /// let failure = Failure::new("NotPaid", "order 7").caused_by(Failure::new("CardDeclined", "no funds"));
    /// assert_eq!(failure.cause.unwrap().kind, "CardDeclined");
    /// ```
    #[must_use]
    pub fn caused_by(mut self, cause: impl Into<Failure>) -> Self {
        self.cause = Some(Box::new(cause.into()));
        self
    }

    /// Adds a property from any serializable value.
    ///
    /// ```
    /// # use outlast_sdk::Failure;
    /// let failure = Failure::new("OutOfStock", "nothing left").with_field("missing", &vec!["pen", "ink"]);
    /// assert_eq!(failure.field::<Vec<String>>("missing").unwrap(), ["pen", "ink"]);
    /// ```
    #[must_use]
    pub fn with_field<T: serde::Serialize>(mut self, name: &str, value: &T) -> Self {
        // A `Value` holds at most 64 bits, so larger integers are kept as text.
        match serde_json::to_value(value).or_else(|_| serde_json::to_string(value).map(Into::into)) {
            Ok(value) => drop(self.properties.insert(name.to_owned(), value)),
            Err(error) => tracing::warn!(name, %error, "a field of an error cannot be written as JSON"),
        }
        self
    }

    /// Deserializes a property. Returns `None` if it is missing or has another type.
    ///
    /// ```
    /// # use outlast_sdk::Failure;
    /// let failure = Failure::new("CardDeclined", "no funds").property("cents", 1250);
    /// assert_eq!(failure.field::<u64>("cents"), Some(1250));
    /// assert_eq!(failure.field::<String>("cents"), None);
    /// ```
    pub fn field<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        // Some peers do not distinguish a null property from a missing one.
        let value = self.properties.get(name).cloned().unwrap_or_default();
        let text = match &value {
            serde_json::Value::String(text) => Some(text.clone()),
            _ => None,
        };
        // A number too large for a double is sent as JSON text, as is any value containing one.
        let whole: Option<serde_json::Value> = text.as_ref().and_then(|text| serde_json::from_str(text).ok());
        if let Some(Ok(field)) = whole.filter(holds_inexact).map(serde_json::from_value::<T>) {
            return Some(field);
        }
        serde_json::from_value(value).ok().or_else(|| serde_json::from_str(&text?).ok())
    }

    pub(crate) fn from_panic(payload: &(dyn std::any::Any + Send)) -> Self {
        let message = payload
            .downcast_ref::<&str>()
            .map(ToString::to_string)
            .or_else(|| payload.downcast_ref::<String>().cloned())
            .unwrap_or_else(|| "panicked without a message".to_owned());
        Self::new(PANIC, message)
    }

    pub(crate) fn from_wire(details: Option<pb::TaskFailureDetails>) -> Self {
        details.map_or_else(
            || Self::new("Unknown", "the server gave no details"),
            |details| from_wire_depth(details, DEPTH_MAX),
        )
    }

    pub(crate) fn into_wire(self) -> pb::TaskFailureDetails {
        self.into_wire_depth(DEPTH_MAX)
    }

    fn into_wire_depth(self, depth: usize) -> pb::TaskFailureDetails {
        let cause = self.cause.filter(|_| depth > 0);
        pb::TaskFailureDetails {
            error_type: self.kind,
            error_message: self.message,
            stack_trace: self.stack_trace,
            inner_failure: cause.map(|cause| Box::new(cause.into_wire_depth(depth - 1))),
            is_non_retriable: self.non_retriable,
            properties: self
                .properties
                .into_iter()
                .map(|(name, value)| (name, property_into_wire(value)))
                .collect(),
        }
    }
}

fn from_source(source: Option<&(dyn std::error::Error + 'static)>, depth: usize) -> Option<Box<Failure>> {
    let source = source.filter(|_| depth > 0)?;
    let mut failure = Failure::new("Error", source.to_string());
    failure.cause = from_source(source.source(), depth - 1);
    Some(Box::new(failure))
}

fn from_wire_depth(details: pb::TaskFailureDetails, depth: usize) -> Failure {
    let cause = details.inner_failure.filter(|_| depth > 0);
    Failure {
        kind: details.error_type,
        message: details.error_message,
        stack_trace: details.stack_trace,
        cause: cause.map(|cause| Box::new(from_wire_depth(*cause, depth - 1))),
        non_retriable: details.is_non_retriable,
        properties: details
            .properties
            .into_iter()
            .map(|(name, value)| (name, value_from_wire(value, DEPTH_MAX)))
            .collect(),
    }
}

/// Sends the whole value as text if it contains an inexact number, which would otherwise be indistinguishable
/// from neighbouring strings.
fn property_into_wire(value: serde_json::Value) -> prost_types::Value {
    let value = if holds_inexact(&value) { serde_json::Value::String(value.to_string()) } else { value };
    value_into_wire(value, PROPERTY_DEPTH_MAX)
}

/// Whether an array or object contains a number that a double cannot represent.
fn holds_inexact(value: &serde_json::Value) -> bool {
    use serde_json::Value;
    let is_inexact = |inner: &Value| {
        matches!(inner, Value::Number(number) if exact(number).is_none()) || holds_inexact(inner)
    };
    match value {
        Value::Array(values) => values.iter().any(is_inexact),
        Value::Object(fields) => fields.values().any(is_inexact),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

fn value_into_wire(value: serde_json::Value, depth: usize) -> prost_types::Value {
    use prost_types::value::Kind;
    use serde_json::Value;
    let within = |value| value_into_wire(value, depth - 1);
    let kind = match value {
        _ if depth == 0 => Kind::NullValue(0),
        Value::Null => Kind::NullValue(0),
        Value::Bool(value) => Kind::BoolValue(value),
        // The wire has only doubles, so other numbers are sent as text to avoid rounding.
        Value::Number(value) => {
            exact(&value).map_or_else(|| Kind::StringValue(value.to_string()), Kind::NumberValue)
        }
        Value::String(value) => Kind::StringValue(value),
        Value::Array(values) => {
            Kind::ListValue(prost_types::ListValue { values: values.into_iter().map(within).collect() })
        }
        Value::Object(fields) => Kind::StructValue(prost_types::Struct {
            fields: fields.into_iter().map(|(name, value)| (name, within(value))).collect(),
        }),
    };
    prost_types::Value { kind: Some(kind) }
}

/// Doubles represent every integer up to this value.
const WHOLE_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// Converts to a double if that is lossless.
fn exact(number: &serde_json::Number) -> Option<f64> {
    let size = number.as_u64().or_else(|| number.as_i64().map(i64::unsigned_abs));
    number.as_f64().filter(|_| number.is_f64() || size.is_some_and(|size| size <= WHOLE_MAX))
}

/// Converts a whole double to an integer, so that integer fields can deserialize it.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    reason = "checked on the line itself"
)]
fn whole(value: f64) -> Option<i64> {
    (value.fract() == 0.0 && value.abs() <= WHOLE_MAX as f64).then_some(value as i64)
}

fn value_from_wire(value: prost_types::Value, depth: usize) -> serde_json::Value {
    use prost_types::value::Kind;
    use serde_json::Value;
    if depth == 0 {
        return Value::Null;
    }
    match value.kind {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(value)) => Value::Bool(value),
        Some(Kind::NumberValue(value)) => whole(value).map_or_else(|| Value::from(value), Value::from),
        Some(Kind::StringValue(value)) => Value::String(value),
        Some(Kind::ListValue(list)) => {
            list.values.into_iter().map(|value| value_from_wire(value, depth - 1)).collect()
        }
        Some(Kind::StructValue(fields)) => {
            fields.fields.into_iter().map(|(name, value)| (name, value_from_wire(value, depth - 1))).collect()
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.kind, self.message)
    }
}

impl std::error::Error for Failure {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.cause.as_deref().map(|cause| cause as _)
    }
}

impl From<&str> for Failure {
    fn from(message: &str) -> Self {
        Self::new("Error", message)
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::new("Error", message)
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::new(SERIALIZATION, error.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::from_error(error)
    }
}

impl From<Box<dyn std::error::Error + Send + Sync>> for Failure {
    fn from(error: Box<dyn std::error::Error + Send + Sync>) -> Self {
        let mut failure = Self::new("Error", error.to_string());
        failure.cause = from_source(error.source(), DEPTH_MAX);
        failure
    }
}

impl From<std::convert::Infallible> for Failure {
    fn from(never: std::convert::Infallible) -> Self {
        match never {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_survives_the_wire_with_cause_and_properties() {
        let mut failure = Failure::new("CardDeclined", "no funds").property("amount", 12.5).non_retriable();
        failure.cause = Some(Box::new(Failure::new("Bank", "said no")));
        assert_eq!(Failure::from_wire(Some(failure.clone().into_wire())), failure);
    }

    #[test]
    fn a_failure_of_any_depth_can_be_read_by_the_server() {
        use prost::Message as _;
        let deep = (0..100).fold(serde_json::json!(1), |inner, _| serde_json::json!({ "in": inner }));
        let link = |cause| Failure { cause, ..Failure::new("Deep", "").property("tree", deep.clone()) };
        let failure = (0..200).fold(link(None), |cause, _| link(Some(Box::new(cause))));
        let answer =
            pb::ActivityResponse { failure_details: Some(failure.into_wire()), ..Default::default() };
        assert_eq!(pb::ActivityResponse::decode(&answer.encode_to_vec()[..]), Ok(answer));
    }

    #[test]
    fn field_wider_than_64_bits_round_trips() {
        let wei = u128::from(u64::MAX) + 2;
        let sent = Failure::new("Short", "").with_field("one", &Some(wei)).with_field("many", &[1, wei]);
        let received = Failure::from_wire(Some(sent.into_wire()));
        assert_eq!((received.field("one"), received.field("many")), (Some(Some(wei)), Some([1, wei])));
    }

    #[test]
    fn panic_message_is_kept() {
        let payload = std::panic::catch_unwind(|| panic!("boom {}", 7)).unwrap_err();
        assert_eq!(Failure::from_panic(payload.as_ref()), Failure::new(PANIC, "boom 7"));
    }

    #[test]
    fn causes_beyond_the_limit_are_cut_off() {
        let mut details = pb::TaskFailureDetails::default();
        for _ in 0..100 {
            details = pb::TaskFailureDetails { inner_failure: Some(Box::new(details)), ..Default::default() };
        }
        let mut depth = 0;
        let mut failure = &Failure::from_wire(Some(details));
        while let Some(cause) = &failure.cause {
            failure = cause;
            depth += 1;
        }
        assert_eq!(depth, DEPTH_MAX);
    }
}

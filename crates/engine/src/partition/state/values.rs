//! An instance's payloads, each in its own row to keep the instance row small.
//!
//! Activity inputs are in `activities`, and event data in `inbox` and `history`.

use crate::event::FailureDetails;
use crate::partition::command::Redelivery;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::{State, keys};
use crate::rows::{Key, Loaded, Row};

/// The kind of payload. Numbers are part of the row format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Input,
    Output,
    CustomStatus,
    Failure,
    Redelivery,
}

impl Value {
    pub(crate) const ALL: [Self; 5] =
        [Self::Input, Self::Output, Self::CustomStatus, Self::Failure, Self::Redelivery];

    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Input => 1,
            Self::Output => 2,
            Self::CustomStatus => 3,
            Self::Failure => 4,
            Self::Redelivery => 5,
        }
    }

    fn bit(self) -> u32 {
        1 << self.number()
    }
}

/// The stored row. Only one of its fields is used.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ValueRow {
    #[prost(string, optional, tag = "1")]
    pub(crate) text: Option<String>,
    #[prost(message, optional, tag = "2")]
    pub(crate) failure: Option<FailureDetails>,
    #[prost(message, optional, boxed, tag = "3")]
    pub(crate) redelivery: Option<Box<Redelivery>>,
}

impl Row for ValueRow {}

impl InstanceRow {
    pub(crate) fn has_value(&self, value: Value) -> bool {
        self.values & value.bit() != 0
    }

    pub(crate) fn value_key(&self, value: Value) -> Key {
        keys::value(self.life, value.number())
    }

    /// Whether only the bits of known payload kinds are set.
    pub(crate) fn values_are_known(&self) -> bool {
        self.values & !Value::ALL.iter().fold(0, |bits, value| bits | value.bit()) == 0
    }
}

impl State<'_> {
    /// Sets or removes a payload.
    pub(crate) fn set_value(
        &mut self,
        instance: &mut Instance,
        value: Value,
        text: Option<String>,
    ) -> Loaded<()> {
        let row = text.map(|text| ValueRow { text: Some(text), ..ValueRow::default() });
        self.set_row(instance, value, row)
    }

    pub(crate) fn set_failure(
        &mut self,
        instance: &mut Instance,
        failure: Option<FailureDetails>,
    ) -> Loaded<()> {
        let row = failure.map(|failure| ValueRow { failure: Some(failure), ..ValueRow::default() });
        self.set_row(instance, Value::Failure, row)
    }

    /// An empty record needs no row.
    pub(crate) fn set_redelivery(&mut self, instance: &mut Instance, record: Redelivery) -> Loaded<()> {
        let row = (!record.is_empty())
            .then(|| ValueRow { redelivery: Some(Box::new(record)), ..ValueRow::default() });
        self.set_row(instance, Value::Redelivery, row)
    }

    pub(crate) fn redelivery(&self, instance: &Instance) -> Loaded<Redelivery> {
        if !instance.row.has_value(Value::Redelivery) {
            return Ok(Redelivery::default());
        }
        let row = self.tx.get::<ValueRow>(&instance.row.value_key(Value::Redelivery))?;
        Ok(row.and_then(|row| row.redelivery).map(|it| *it).unwrap_or_default())
    }

    fn set_row(&mut self, instance: &mut Instance, value: Value, row: Option<ValueRow>) -> Loaded<()> {
        let key = instance.row.value_key(value);
        match (row, instance.row.has_value(value)) {
            (Some(row), true) => self.tx.put(key, &row),
            (Some(row), false) => {
                instance.row.values |= value.bit();
                self.tx.insert(key, &row);
                Ok(())
            }
            (None, true) => {
                instance.row.values &= !value.bit();
                self.tx.remove(key)
            }
            (None, false) => Ok(()),
        }
    }

    pub(crate) fn failure(&self, instance: &Instance) -> Loaded<Option<FailureDetails>> {
        Ok(self.tx.get::<ValueRow>(&instance.row.value_key(Value::Failure))?.and_then(|row| row.failure))
    }

    pub(crate) fn text(&self, instance: &Instance, value: Value) -> Loaded<Option<String>> {
        if !instance.row.has_value(value) {
            return Ok(None);
        }
        Ok(self.tx.get::<ValueRow>(&instance.row.value_key(value))?.and_then(|row| row.text))
    }
}

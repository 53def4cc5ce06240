//! The arguments of a declared operation: a positional for each path parameter, then the flags of its query and body.

use std::fmt::Debug;
use std::ops::{Deref, DerefMut};

use api::{Declaration, Operation, ParameterKind};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};

use crate::commands::instance::local::Local;
use crate::driver::Consent;

/// The value name and help of a path parameter, by the segment before it.
const RESOURCES: &[(&str, &str, &str)] = &[
    ("activities", "TASK", "Task id or name of the activity, from `outlast instance show`"),
    ("approvals", "NUMBER", "Request number"),
    ("credentials", "NAME", "Credential name"),
    ("drills", "ID", "Drill id"),
    ("entities", "ID", "Entity id: @name@key"),
    ("hubs", "HUB", "Task hub name"),
    ("instances", "ID", "Instance id"),
    ("nodes", "NODE", "Node id or name"),
    ("partitions", "PARTITION", "Partition number, from 0"),
    ("queued", "NUMBER", "Number of the write"),
    ("recoveries", "ID", "Recovery id"),
    ("restores", "ID", "Restore id, from `outlast backup restores`"),
    ("schedules", "NAME", "Schedule name"),
    ("services", "NAME", "Service name"),
    ("singletons", "NAME", "Singleton name"),
    ("subscriptions", "NAME", "Subscription name"),
];

/// The data of a hub. Its commands take the hub from `--hub` instead of a positional.
const HUB_DATA: &[&str] = &["entities", "events", "instances", "purges", "schedules", "singletons"];

/// An operation whose query and body are arguments.
pub(crate) trait Typed: Operation<Query: Args, Body: Args> + Debug {}

impl<O: Operation<Query: Args, Body: Args> + Debug> Typed for O {}

/// An operation as the command line gives it.
#[derive(Debug)]
pub(crate) struct Op<O>(pub(crate) O);

/// An operation that asks for confirmation.
#[derive(Debug, Args)]
pub(crate) struct Confirmed<O: Typed> {
    #[command(flatten)]
    pub(crate) op: Op<O>,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

/// A read that the contacted node may serve from its own replica.
#[derive(Debug, Args)]
pub(crate) struct MaybeLocal<O: Typed> {
    #[command(flatten)]
    pub(crate) op: Op<O>,
    #[command(flatten)]
    pub(crate) local: Local,
}

impl<O: Typed> MaybeLocal<O> {
    pub(crate) fn request(&self) -> api::Request<O::Response> {
        self.local.apply(self.op.request())
    }
}

/// The argument id and type of each path parameter. The id is `hub` for the global flag, or else the resource.
fn parameters(declaration: &Declaration) -> Vec<(&'static str, ParameterKind)> {
    let segments = Vec::from_iter(declaration.path.split('/'));
    let is_data = |next: Option<&&str>| next.is_some_and(|it| HUB_DATA.contains(it));
    let ids = (1..segments.len()).filter_map(|at| match segments[at] {
        "{hub}" if is_data(segments.get(at + 1)) => Some("hub"),
        segment => segment.starts_with('{').then(|| segments[at - 1]),
    });
    ids.zip(declaration.parameters.iter().map(|(_, kind)| *kind)).collect()
}

fn with_positionals(command: Command, declaration: &Declaration) -> Command {
    command.args(parameters(declaration).into_iter().filter(|(id, _)| *id != "hub").map(|(id, kind)| {
        let (_, name, help) = RESOURCES.iter().find(|it| it.0 == id).expect("every resource is listed");
        let arg = Arg::new(id).value_name(name).help(help).required(true);
        match kind {
            ParameterKind::Text => arg,
            ParameterKind::U32 => arg.value_parser(value_parser!(u32)),
            ParameterKind::U64 => arg.value_parser(value_parser!(u64)),
        }
    }))
}

fn path_values(given: &ArgMatches, declaration: &Declaration) -> Vec<String> {
    let value = |(id, kind)| match kind {
        ParameterKind::Text => given.get_one::<String>(id).cloned(),
        ParameterKind::U32 => given.get_one(id).map(u32::to_string),
        ParameterKind::U64 => given.get_one(id).map(u64::to_string),
    };
    parameters(declaration).into_iter().filter_map(value).collect()
}

impl<O: Typed> Args for Op<O> {
    fn augment_args(command: Command) -> Command {
        O::Body::augment_args(O::Query::augment_args(with_positionals(command, &O::DECLARATION)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<O: Typed> FromArgMatches for Op<O> {
    fn from_arg_matches(given: &ArgMatches) -> Result<Self, clap::Error> {
        let (query, body) = (O::Query::from_arg_matches(given)?, O::Body::from_arg_matches(given)?);
        let operation = O::from_parts(&path_values(given, &O::DECLARATION), Some(query), Some(body));
        operation.map(Self).ok_or_else(|| clap::Error::new(clap::error::ErrorKind::MissingRequiredArgument))
    }

    fn update_from_arg_matches(&mut self, given: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(given).map(|operation| *self = operation)
    }
}

impl<O> Deref for Op<O> {
    type Target = O;

    fn deref(&self) -> &O {
        &self.0
    }
}

impl<O> DerefMut for Op<O> {
    fn deref_mut(&mut self) -> &mut O {
        &mut self.0
    }
}

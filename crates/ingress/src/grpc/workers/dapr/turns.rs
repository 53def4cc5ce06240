//! Translates Dapr's response to an orchestration turn.

use std::collections::BTreeSet;

use engine::event::{CodeVersion, ScheduleTask};
use prost::Message as _;
use runtime::observe::codes;

use super::{EXECUTION_ID_TAG, check_router, content_of, delimited, fields};
use crate::grpc::workers::turn;
use crate::grpc::workers::wire::TurnAnswer;

// Fields of `WorkflowResponse`.
const ACTIONS: u32 = 2;
const VERSION: u32 = 6;
// Fields of `WorkflowAction`.
const SCHEDULE_TASK: u32 = 2;
const CREATE_CHILD: u32 = 3;
const TERMINATE: u32 = 7;
const ROUTER: u32 = 9;
const VERSION_NOT_AVAILABLE: u32 = 10;
const CREATE_DETACHED: u32 = 11;
// Fields of the actions that start an activity or a child.
const TASK_EXECUTION_ID: u32 = 5;
const PROPAGATION_SCOPE: u32 = 6;

/// Dapr reads an event's tags as a string, so the length prefix of the id must be an ASCII byte.
const EXECUTION_ID_BYTES_MAX: usize = 127;

/// An encoded [`TurnAnswer`], or `None` if the response has nothing specific to Dapr. An unsupported action
/// fails the workflow, and none of the turn's other actions are applied.
pub(super) fn translate(response: &[u8]) -> Option<Vec<u8>> {
    let is_dapr = fields(response).any(|field| match (field.number, field.content) {
        (ACTIONS, Some(action)) => is_dapr_action(action),
        (VERSION, Some(version)) => is_version(version),
        _ => false,
    });
    if !is_dapr {
        return None;
    }
    let (mut unchanged, mut actions, mut added) = (Vec::new(), Vec::new(), TurnAnswer::default());
    let mut unsupported = None;
    for field in fields(response) {
        match (field.number, field.content) {
            (ACTIONS, Some(action)) if content_of(action, VERSION_NOT_AVAILABLE).is_some() => {
                added.lacks_version = true
            }
            (ACTIONS, Some(action)) => match translate_action(action) {
                Ok(action) => actions.extend(delimited(ACTIONS, &action)),
                Err(detail) => unsupported = unsupported.or(Some(detail)),
            },
            (VERSION, Some(version)) => added.version = Some(Box::new(read_version(version))),
            _ => unchanged.extend_from_slice(field.encoded),
        }
    }
    if let Some(detail) = unsupported {
        actions.clear();
        added
            .actions
            .push(turn::failed(turn::not_supported(format!("{detail} ({})", codes::DAPR_UNSUPPORTED.id))));
    }
    // A malformed rest must stay last, or it would absorb what follows.
    Some([actions, added.encode_to_vec(), unchanged].concat())
}

/// In the Durable Task protocol, field 9 is a kind of action and never accompanies another.
fn is_dapr_action(action: &[u8]) -> bool {
    fields(action).any(|field| match (field.number, field.content) {
        (ROUTER, _) => {
            fields(action).take(3).any(|other| (SCHEDULE_TASK..=TERMINATE).contains(&other.number))
        }
        (VERSION_NOT_AVAILABLE | CREATE_DETACHED, _) => true,
        (SCHEDULE_TASK, Some(task)) => content_of(task, TASK_EXECUTION_ID).is_some_and(is_text),
        (CREATE_CHILD, Some(child)) => {
            fields(child).any(|it| it.number == PROPAGATION_SCOPE && it.content.is_none())
        }
        _ => false,
    })
}

/// A version holds strings where the Durable Task protocol has a trace context, which holds messages.
fn is_version(version: &[u8]) -> bool {
    fields(version).any(|field| matches!(field.number, 1 | 2) && field.content.is_some_and(is_text))
}

/// Tells a string from a message with fields 1 to 3, whose keys are all control characters.
fn is_text(content: &[u8]) -> bool {
    content.first().is_some_and(|byte| !byte.is_ascii_control())
}

/// Workers repeat a patch for every check of it. One name beyond the limit is kept, so that validation fails.
fn read_version(version: &[u8]) -> CodeVersion {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut seen = BTreeSet::new();
    let patches = fields(version).filter(|field| field.number == 1).filter_map(|field| field.content);
    let patches = patches.filter(|patch| seen.insert(*patch)).take(turn::PATCHES_MAX + 1).map(text).collect();
    CodeVersion { patches, name: content_of(version, 2).map(text) }
}

fn translate_action(action: &[u8]) -> Result<Vec<u8>, String> {
    let mut translated = Vec::new();
    for field in fields(action) {
        match (field.number, field.content) {
            (ROUTER, Some(router)) => check_router(router)?,
            (CREATE_DETACHED, _) => {
                return Err("detached workflows are not supported: start a child workflow".to_owned());
            }
            (kind @ (SCHEDULE_TASK | CREATE_CHILD), Some(call)) => {
                translated.extend(delimited(kind, &translate_call(kind, call)?))
            }
            _ => translated.extend_from_slice(field.encoded),
        }
    }
    Ok(translated)
}

fn translate_call(kind: u32, call: &[u8]) -> Result<Vec<u8>, String> {
    let mut translated = Vec::new();
    for field in fields(call) {
        match (kind, field.number, field.content) {
            (_, PROPAGATION_SCOPE, None) if field.is_nonzero() => {
                return Err("history propagation is not supported: pass the data as input".to_owned());
            }
            (SCHEDULE_TASK, TASK_EXECUTION_ID, Some(id)) => {
                let id = String::from_utf8_lossy(id).into_owned();
                if id.len() > EXECUTION_ID_BYTES_MAX {
                    return Err(format!(
                        "a task execution id can have at most {EXECUTION_ID_BYTES_MAX} bytes"
                    ));
                }
                let tags = [(EXECUTION_ID_TAG.to_owned(), id)].into();
                translated.extend(ScheduleTask { tags, ..ScheduleTask::default() }.encode_to_vec());
            }
            // The protocols agree up to the input.
            (SCHEDULE_TASK, ..=3, _) | (CREATE_CHILD, ..=4, _) => translated.extend_from_slice(field.encoded),
            _ => {}
        }
    }
    Ok(translated)
}

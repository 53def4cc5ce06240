//! Tests of the boundary between the two dialects. The published SDK runs in the black-box tests.

use engine::event::{
    Action, ActionKind, OrchestrationTraceContext, RewindOrchestration, ScheduleTask, TraceContext,
};
use outlast_proto::durable_task as proto;
use prost::Message as _;

use super::{delimited, translate, turns};
use crate::grpc::rpc::Rpc;
use crate::grpc::workers::turn;
use crate::grpc::workers::wire::TurnAnswer;

#[test]
fn durable_task_fields_with_the_same_numbers_are_not_translated() {
    let trace = TraceContext { trace_parent: "00-ab".into(), span_id: "ab".into(), trace_state: None };
    let task = ScheduleTask { parent_trace_context: Some(trace), ..ScheduleTask::default() };
    let kinds =
        [ActionKind::ScheduleTask(task), ActionKind::RewindOrchestration(RewindOrchestration::default())];
    let response = TurnAnswer {
        actions: kinds.map(|kind| Action { id: 1, kind: Some(kind) }).to_vec(),
        trace: Some(OrchestrationTraceContext { span_id: Some("ab".into()), ..Default::default() }),
        ..TurnAnswer::default()
    };
    assert_eq!(turns::translate(&response.encode_to_vec()), None);
    let request =
        Some(proto::purge_instances_request::Request::InstanceBatch(proto::InstanceBatch::default()));
    let purge = proto::PurgeInstancesRequest { request, is_orchestration: true, recursive: true };
    assert_eq!(translate(&purge.encode_to_vec(), Rpc::PurgeInstances).unwrap(), None);
}

#[test]
fn a_start_that_enforces_a_unique_id_replaces_nothing() {
    let translated = translate(&[10 << 3, 1], Rpc::StartInstance).unwrap().unwrap();
    let request = proto::CreateInstanceRequest::decode(translated.as_slice()).unwrap();
    assert_eq!(request.orchestration_id_reuse_policy, Some(proto::OrchestrationIdReusePolicy::default()));
}

#[test]
fn a_truncated_response_stays_undecodable() {
    let action = delimited(2, &[delimited(2, &delimited(1, b"pay")), delimited(9, &[])].concat());
    let response = action.repeat(2);
    for length in action.len() + 1..response.len() {
        let translated = turns::translate(&response[..length]).unwrap();
        assert!(TurnAnswer::decode(translated.as_slice()).is_err(), "{length}");
    }
}

#[test]
fn patches_are_stored_once_and_too_many_fail_the_workflow() {
    let checked = |count: usize| {
        let patches: Vec<u8> =
            (0..count).flat_map(|name| delimited(1, name.to_string().as_bytes())).collect();
        let translated = turns::translate(&delimited(6, &patches.repeat(2))).unwrap();
        turn::check(TurnAnswer::decode(translated.as_slice()).unwrap(), 0).unwrap()
    };
    assert_eq!(checked(turn::PATCHES_MAX).version.unwrap().patches.len(), turn::PATCHES_MAX);
    assert!(turn::failure(&checked(turn::PATCHES_MAX + 1).actions[0]).is_some());
}

//! Recovers the completion token from a rejected response, so that its work item does not hang.
//!
//! Published workers respond only once, and an activity stays assigned while its worker is connected. The
//! token follows the result, so earlier fields are skipped without buffering. The batched stream does not
//! need this, because it closes on an unreadable message.

use bytes::Bytes;
use engine::id::InstanceId;
use hyper::body::Incoming;
use node::Hub;
use outlast_proto::durable_task::CompleteTaskResponse;
use runtime::observe::codes;
use tonic::{Code, Status};

use super::message_limit::first_field;
use super::replay_check::Sender;
use super::wire::{ActivityAnswer, TurnAnswer};
use super::{answers, batch, tokenless, turn};
use crate::grpc::call::Call;
use crate::grpc::compression::{Inflater, STEP_BYTES};
use crate::grpc::rpc::Rpc;
use crate::grpc::serve::Options;
use crate::grpc::unary::{self, PREFIX_BYTES, Refused};

/// Upper bound on the length of a token or instance id.
const NAME_BYTES_MAX: usize = 4_096;
/// How far a compressed response is expanded in search of its token.
const INFLATED_BYTES_MAX: usize = 256 << 20;

/// Fails or redelivers the work item of a rejected completion. Other calls are only rejected.
pub(in crate::grpc) async fn settle(call: Call, refused: Box<Refused>) -> Result<Bytes, Status> {
    let Refused { status, begun, mut rest } = *refused;
    let Some(mut skimmed) = RecoveredToken::of(call.rpc) else { return Err(status) };
    if unary::is_compressed(&begun) {
        skimmed.read_compressed(begun, &mut rest, &call.shared.options).await;
    } else {
        let mut is_readable = skimmed.add(&begun);
        drop(begun);
        while is_readable && let Ok(Some(data)) = unary::next(&mut rest, &call.shared.options).await {
            is_readable = skimmed.add(&data);
        }
    }
    call.recheck_credential()?;
    let hub = call.hub().await?;
    tokenless::put_token_back(&hub, &mut skimmed);
    let settled = settle_skimmed(&call, &hub, skimmed, status).await;
    answers::worker_response(&call, &hub, settled)
        .map(|response: CompleteTaskResponse| unary::framed(&response))
}

async fn settle_skimmed(
    call: &Call,
    hub: &Hub,
    skimmed: RecoveredToken,
    refusal: Status,
) -> Result<(), Status> {
    let (RecoveredToken { instance, token: completion_token, .. }, why) = (skimmed, refusal.message());
    let Ok(token) = answers::token(hub, &completion_token) else {
        let instance = InstanceId::parse(&instance).ok();
        let named = instance.as_ref().map(InstanceId::as_str);
        tracing::warn!(
            code = codes::ANSWER_LOST.id,
            hub = hub.name(),
            instance = named,
            why,
            "discarded a worker response"
        );
        if let (Some(instance), Rpc::CompleteOrchestratorTask) = (instance, call.rpc) {
            hub.unnamed(&instance);
        }
        return Err(refusal);
    };
    // A retry would be just as large.
    let failure = turn::too_large(format!("the worker's response is too large: {why}"));
    match (refusal.code(), call.rpc) {
        (Code::OutOfRange, Rpc::CompleteActivityTask) => {
            let answer = ActivityAnswer { instance, result: None, failure: Some(failure), completion_token };
            answers::settle_activity(hub, answer, call.site()?.to_owned()).await
        }
        (Code::OutOfRange, Rpc::CompleteOrchestratorTask) => {
            let actions = vec![turn::failed(failure)];
            let answer = TurnAnswer { instance, actions, completion_token, ..TurnAnswer::default() };
            answers::settle_turn(&call.shared, hub, Sender::Unary(call), answer).await
        }
        (Code::OutOfRange, _) => batch::fail(hub, &token, failure).await,
        // Overload or a stalled upload is not the item's fault, so it does not count as an attempt.
        (Code::Unavailable | Code::DeadlineExceeded, _) => {
            hub.abandoned(&token);
            Err(refusal)
        }
        _ => Err(answers::give_up(hub, &token, why)),
    }
}

/// Incremental parser for the token and instance id of a response.
#[derive(Debug, Default)]
struct RecoveredToken {
    instance: String,
    token: String,
    /// Field numbers of those two fields; 0 if absent.
    tags: [u32; 2],
    /// A partly received field.
    begun: Vec<u8>,
    /// Bytes until the next field.
    skip: usize,
}

impl RecoveredToken {
    /// `None` if the call is not a completion.
    fn of(rpc: Rpc) -> Option<Self> {
        let answers = [
            (Rpc::CompleteOrchestratorTask, [1, 4]),
            (Rpc::CompleteActivityTask, [1, 5]),
            (Rpc::CompleteEntityTask, [0, 5]),
        ];
        let (_, tags) = answers.into_iter().find(|(of, _)| *of == rpc)?;
        Some(Self { tags, skip: PREFIX_BYTES, ..Self::default() })
    }

    /// Feeds a compressed body. `None` if it could not be read to its end.
    async fn read_compressed(
        &mut self,
        mut data: Bytes,
        rest: &mut Incoming,
        options: &Options,
    ) -> Option<()> {
        while data.len() <= PREFIX_BYTES {
            let more = unary::next(rest, options).await.ok()??;
            data = [data, more].concat().into();
        }
        self.add(&data.split_to(PREFIX_BYTES));
        let (mut inflater, mut left) = (Inflater::for_message(&data)?, INFLATED_BYTES_MAX);
        loop {
            for input in data.chunks(STEP_BYTES) {
                let length = inflater.step(input).ok().filter(|output| self.add(output))?.len();
                left = left.checked_sub(length)?;
                tokio::task::yield_now().await;
            }
            let Some(more) = unary::next(rest, options).await.ok()? else { break };
            data = more;
        }
        self.add(&inflater.finish().ok()?).then_some(())
    }

    /// Feeds the next bytes of the body. `false` if they are not protobuf.
    fn add(&mut self, data: &[u8]) -> bool {
        data.chunks(NAME_BYTES_MAX).all(|piece| {
            let mut begun = std::mem::take(&mut self.begun);
            begun.extend_from_slice(piece);
            while let Some(length) = begun.get(self.skip..).and_then(|bytes| self.field(bytes)) {
                self.skip = self.skip.saturating_add(length);
            }
            self.skip -= begun.drain(..self.skip.min(begun.len())).len();
            self.begun = begun;
            self.begun.len() < 2 * NAME_BYTES_MAX
        })
    }

    /// Length of the first field; `None` if it is incomplete or malformed.
    fn field(&mut self, bytes: &[u8]) -> Option<usize> {
        let (tag, content) = first_field(bytes)?;
        let mut names = self.tags.into_iter().zip([&mut self.instance, &mut self.token]);
        if let Some((_, name)) = names.find(|(of, _)| *of == tag && content.len() <= NAME_BYTES_MAX) {
            *name = String::from_utf8_lossy(bytes.get(content.clone())?).into_owned();
        }
        Some(content.end)
    }
}

impl tokenless::Answer for RecoveredToken {
    fn names(&mut self) -> (&mut String, &mut String) {
        (&mut self.instance, &mut self.token)
    }
}

#[cfg(test)]
mod tests {
    use outlast_proto::durable_task::ActivityResponse;

    use super::*;

    #[test]
    fn instance_and_token_are_recovered_for_any_chunking() {
        let answer = ActivityResponse {
            instance_id: "order-17".into(),
            task_id: -1,
            // The content resembles repeated token fields.
            result: Some("\x2a\x01x".repeat(7_000)),
            failure_details: None,
            completion_token: "t".repeat(NAME_BYTES_MAX),
        };
        for length in [1, 2, 7, NAME_BYTES_MAX + 1, usize::MAX] {
            let mut skimmed = RecoveredToken::of(Rpc::CompleteActivityTask).unwrap();
            assert!(unary::framed(&answer).chunks(length).all(|piece| skimmed.add(piece)));
            assert_eq!((&skimmed.instance, &skimmed.token), (&answer.instance_id, &answer.completion_token));
        }
    }

    #[test]
    fn malformed_input_uses_bounded_memory() {
        for byte in 0..=u8::MAX {
            let mut skimmed = RecoveredToken::of(Rpc::CompleteOrchestratorTask).unwrap();
            skimmed.add(&[byte].repeat(5 * NAME_BYTES_MAX));
            assert!(skimmed.begun.len() < 3 * NAME_BYTES_MAX, "{byte}");
        }
    }
}

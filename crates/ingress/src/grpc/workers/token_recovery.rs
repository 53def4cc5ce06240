//! An answer that cannot be taken in is still read for its token, so that its work does not wait for ever.
//!
//! The published workers answer once, whatever they are told, and an activity stays with its worker for as long as
//! that is connected. The token comes behind the result, so all before it is let pass without being kept. Not here:
//! what is taken in (`unary`), and answers on a worker's own stream, which ends where one cannot be read.

use bytes::Bytes;
use engine::id::InstanceId;
use outlast_proto::durable_task::CompleteTaskResponse;
use server::node::Hub;
use server::observe::codes;
use tonic::{Code, Status};

use super::message_limit::first_field;
use super::wire::{ActivityAnswer, TurnAnswer};
use super::{answers, batch, tokenless, turn};
use crate::grpc::call::Call;
use crate::grpc::rpc::Rpc;
use crate::grpc::unary::{self, PREFIX_BYTES, Refused};

/// No token and no instance's id is longer.
const NAME_BYTES_MAX: usize = 4_096;

/// Where a call was an answer, ends its work or has it handed out again. Any other is only refused.
pub(in crate::grpc) async fn settle(call: Call, refused: Box<Refused>) -> Result<Bytes, Status> {
    let Refused { status, begun, mut rest } = *refused;
    let Some(mut skimmed) = RecoveredToken::of(call.rpc) else { return Err(status) };
    let mut is_readable = skimmed.add(&begun);
    drop(begun);
    while is_readable && let Ok(Some(data)) = unary::next(&mut rest, &call.shared.options).await {
        is_readable = skimmed.add(&data);
    }
    call.is_still_known()?;
    let hub = call.hub().await?;
    tokenless::put_token_back(&hub, &mut skimmed);
    let settled = settle_skimmed(&call, &hub, skimmed, status).await;
    answers::told(&call, &hub, settled).map(|told: CompleteTaskResponse| unary::framed(&told))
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
    // Doing it again would not make it smaller.
    let failure = turn::too_large(format!("the worker's response is too large: {why}"));
    match (refusal.code(), call.rpc) {
        (Code::OutOfRange, Rpc::CompleteActivityTask) => {
            let answer = ActivityAnswer { instance, result: None, failure: Some(failure), completion_token };
            answers::settle_activity(hub, answer, call.site()?.to_owned()).await
        }
        (Code::OutOfRange, Rpc::CompleteOrchestratorTask) => {
            let actions = vec![turn::failed(failure)];
            let answer = TurnAnswer { instance, actions, completion_token, ..TurnAnswer::default() };
            answers::settle_turn(&call.shared.parts, hub, answer).await
        }
        (Code::OutOfRange, _) => batch::fail(hub, &token, failure).await,
        // It found no room, or stood still on its way: no fault of the work, and no attempt.
        (Code::Unavailable | Code::DeadlineExceeded, _) => {
            hub.abandoned(&token);
            Err(refusal)
        }
        _ => Err(answers::give_up(hub, &token, why)),
    }
}

/// What an answer says of its work, as far as it has come.
#[derive(Debug, Default)]
struct RecoveredToken {
    instance: String,
    token: String,
    /// The numbers of these two fields; 0: there is none.
    tags: [u32; 2],
    /// The beginning of a field.
    begun: Vec<u8>,
    /// Bytes until the next field.
    skip: usize,
}

impl RecoveredToken {
    /// `None`: this call brings no answer.
    fn of(rpc: Rpc) -> Option<Self> {
        let answers = [
            (Rpc::CompleteOrchestratorTask, [1, 4]),
            (Rpc::CompleteActivityTask, [1, 5]),
            (Rpc::CompleteEntityTask, [0, 5]),
        ];
        let (_, tags) = answers.into_iter().find(|(of, _)| *of == rpc)?;
        Some(Self { tags, skip: PREFIX_BYTES, ..Self::default() })
    }

    /// The next bytes of the call's body. `false`: they are no protobuf.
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

    /// The length of the field that these bytes begin with. `None`: more of them are needed, or it is none.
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
    fn instance_and_token_are_found_wherever_an_answer_is_cut_into_pieces() {
        let answer = ActivityResponse {
            instance_id: "order-17".into(),
            task_id: -1,
            // Like a token's field, again and again.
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
    fn of_what_is_no_answer_little_is_kept() {
        for byte in 0..=u8::MAX {
            let mut skimmed = RecoveredToken::of(Rpc::CompleteOrchestratorTask).unwrap();
            skimmed.add(&[byte].repeat(5 * NAME_BYTES_MAX));
            assert!(skimmed.begun.len() < 3 * NAME_BYTES_MAX, "{byte}");
        }
    }
}

//! The transcript interpreter. Each line is a command or a query, and produces text.
//!
//! Like a worker, it keeps the tokens of dispatched turns and activities, so a transcript can submit results late,
//! twice or under a former leader.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use engine::event::HistoryEvent;
use engine::id::{EntityId, Epoch, InstanceId, LogId, PartitionId};
use engine::partition::StatusName;
use engine::partition::command::*;
use engine::partition::effect::{Effect, Effects};
use engine::partition::entities::waits;
use engine::partition::singletons;
use engine::partition::view::{self, Batch, EntitiesFilter, EntitiesKind, Turn};
use prost::Message as _;

use crate::entity_words;
use crate::support::{LEASE, LINEAGE, Machine, Memory, raise_epoch};
use crate::words::{self, Words};
use crate::{backlogs, collections, feed, imports, maintenance_words, payloads, rewinds, schedules};

pub(crate) struct Script {
    machine: Machine,
    exported: imports::LastExport,
    turns: BTreeMap<String, (Turn, TokenEpoch)>,
    batches: BTreeMap<String, (Batch, TokenEpoch)>,
    activities: Vec<(ActivityKey, i32, String, TokenEpoch)>,
    follow_ups: Vec<Command>,
    delivered: Option<ReceiveMessages>,
}

impl Script {
    pub(crate) fn new() -> Self {
        let machine = Machine::led(Memory::Forgets);
        Self {
            machine,
            turns: BTreeMap::new(),
            batches: BTreeMap::new(),
            activities: Vec::new(),
            follow_ups: Vec::new(),
            delivered: None,
            exported: imports::LastExport::default(),
        }
    }

    /// The rows as they are stored now.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.machine.store.iter().map(|(key, value)| (key.clone(), value.clone()))
    }

    /// Every entry the lines so far proposed.
    pub(crate) fn into_log(self) -> Vec<(LogId, Entry)> {
        self.machine.log
    }

    /// Runs one line and returns its output.
    #[expect(clippy::too_many_lines, reason = "one arm for each verb")]
    pub(crate) fn run(&mut self, line: &str) -> String {
        let words = Words::parse(line);
        let output = match words.verb() {
            "turn" => self.hand_out(words.id()),
            "show" if words.id().starts_with('@') => self.show_entity(words.id()),
            "show" => self.show(words.id()),
            "batch" => self.hand_out_batch(words.id()),
            "result" => entity_words::call_result(&mut self.machine, words.id()),
            "entities" => self.entities(&words),
            "locks" => self.locks(),
            "history" => self.history(words.id()),
            "preview" => rewinds::preview(&mut self.machine, &words),
            "signals" => entity_words::scheduled(&mut self.machine, words.id()),
            // Sets a scene without recording its output.
            "quietly" => {
                line["quietly ".len()..].split(" / ").for_each(|line| drop(self.run(line)));
                String::new()
            }
            "counts" => self.counts(),
            "outstanding" => self.outstanding(),
            // In milliseconds.
            "time" => {
                let ahead = words.at(1).trim_start_matches('+').parse().unwrap();
                self.machine.at = self.machine.at.plus(std::time::Duration::from_millis(ahead));
                String::new()
            }
            "edition" => {
                self.machine.cluster_version = words.at(1).parse().unwrap();
                String::new()
            }
            "export" => self.exported.export(&mut self.machine, words.id()),
            "import" => self.apply(self.exported.import(&words, request(&words))),
            "transact" => self.apply(collections::transact(&words, request(&words))),
            "items" => collections::show(&mut self.machine, words.id()),
            "purges" => imports::purge_records(&mut self.machine),
            "report-backup" => self.apply(feed::report_backup(&words)),
            "maintain" => self.apply(maintenance_words::operation(line).into()),
            "maintenance" => maintenance_words::show(&mut self.machine),
            "erase" => crate::erasure::erase_words(&mut self.machine, line),
            "find" => crate::erasure::find(&self.machine, words.id()),
            "backfill" => self.apply(Command::BackfillIndex(Default::default())),
            "newest" => crate::search::show_newest(&mut self.machine),
            "tagged" => crate::search::show_tagged(&mut self.machine, words.id()),
            "complete-all" => self.complete_all(),
            "lead" => self.lead(),
            "follow" => self.follow(),
            "deliver" => self.deliver(&words),
            "outbox" => self.outbox(),
            "schedules" => schedules::schedules(
                &self.machine.submit(|rows| engine::partition::schedules::schedules(rows, None, 100)),
            ),
            "due" => schedules::schedules(
                &self.machine.submit(|rows| engine::partition::schedules::due(rows, None, 100)),
            ),
            "events" | "letters" | "standing" => self.feed(&words),
            "singleton" => {
                let now = self.machine.at;
                let held = self.machine.submit(|rows| singletons::singleton(rows, words.id(), now));
                held.map_or_else(
                    || "nobody\n".to_owned(),
                    |held| format!("{} as {:x} until {}\n", held.holder, held.number, held.until.seconds),
                )
            }
            "messages" => self.messages(),
            "payloads" => self.payloads(),
            "together" => self.answer_together(line),
            "part" => self.apply(payloads::part(&words)),
            _ => {
                let mut command = self.command(&words, line);
                command.visit_texts(&mut payloads::name);
                command.set_caller(&by(&words));
                let command = backlogs::as_logged(&mut self.machine, command);
                self.apply(command)
            }
        };
        self.machine.check();
        output
    }

    fn apply(&mut self, command: Command) -> String {
        let (effects, _) = self.machine.apply(command);
        self.format_effects(&effects)
    }

    /// Completes every dispatched activity in one entry.
    fn complete_all(&mut self) -> String {
        let outcomes = self.activities.iter().cloned().map(|(activity, task, execution, epoch)| {
            CompleteActivity { activity, epoch, execution, task, ..CompleteActivity::default() }
        });
        self.apply(Command::CompleteActivities(CompleteActivities { outcomes: outcomes.collect() }))
    }

    fn format_effects(&mut self, effects: &Effects) -> String {
        let mut output = String::new();
        for effect in effects.iter() {
            self.remember(effect);
            writeln!(output, "{}", words::effect(effect)).unwrap();
        }
        output
    }

    fn remember(&mut self, effect: &Effect) {
        match effect {
            Effect::OfferActivity { activity, .. } => {
                let task = self.machine.submit(|rows| view::activity(rows, activity));
                if let Some(task) = task {
                    let epoch = self.machine.epoch();
                    self.activities.push((activity.clone(), task.task, task.execution.to_string(), epoch));
                }
            }
            Effect::FollowUp(command) => self.follow_ups.push(*command.clone()),
            Effect::OfferTurn { .. }
            | Effect::OfferBatch { .. }
            | Effect::WithdrawTurn { .. }
            | Effect::WithdrawBatch { .. }
            | Effect::HoldTurn { .. }
            | Effect::WithdrawActivity { .. }
            | Effect::Reply(_)
            | Effect::Send { .. }
            | Effect::Acknowledge { .. }
            | Effect::InstanceChanged { .. }
            | Effect::FeedGrew(_)
            | Effect::ScheduleMoved(..)
            | Effect::StartDropped(_)
            | Effect::WakeAt(_)
            | Effect::AwaitTermination { .. } => {}
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn command(&mut self, words: &Words, line: &str) -> Command {
        let instance = words.id().to_owned();
        let request = request(words);
        match words.verb() {
            "start" => Command::StartOrchestration(start(words)),
            "raise" => {
                let (name, input) = (words.at(2).to_owned(), words.get("input"));
                let or_start = words.get("or-start").map(|name| {
                    let input = words.get("start-input");
                    Box::new(StartOrchestration { request: None, name, input, ..start(words) })
                });
                Command::RaiseEvent(RaiseEvent {
                    instance,
                    request,
                    name,
                    input,
                    or_start,
                    caller: String::new(),
                })
            }
            "suspend" => Command::Suspend(Suspend {
                instance,
                request,
                reason: words.get("reason"),
                caller: String::new(),
            }),
            "resume" => Command::Resume(Resume {
                instance,
                request,
                reason: words.get("reason"),
                caller: String::new(),
            }),
            "terminate" => {
                let (output, recursive) = (words.get("output"), words.has("recursive"));
                Command::Terminate(Terminate { instance, request, output, recursive, caller: String::new() })
            }
            "signal" | "call" => {
                let event = Box::new(entity_words::signal(words, self.machine.at));
                Command::SignalEntity(SignalEntity {
                    entity: instance,
                    request,
                    event,
                    is_call: words.verb() == "call",
                    caller: String::new(),
                })
            }
            "delete" => Command::DeleteEntity(DeleteEntity { entity: instance, request, caller: by(words) }),
            "resume-entity" => Command::ResumeEntity(ResumeEntity { entity: instance, request }),
            "release" => {
                let section = entity_words::section(words);
                Command::ReleaseLock(ReleaseLock { entity: instance, request, section })
            }
            "stop" => entity_words::stop(&mut self.machine, instance, request),
            "done" => self.batch_answer(words, line),
            "stuck-entity" => self.stuck_entity(words),
            "purge" => purge(instance, request, words),
            "restart" => {
                let execution = words.get("execution").unwrap_or_else(|| "f".repeat(32));
                Command::Restart(Restart {
                    instance,
                    request,
                    execution,
                    recursive: words.has("recursive"),
                    caller: String::new(),
                })
            }
            "rewind" => Command::Rewind(rewinds::prepare(&mut self.machine, words, request).0),
            "answer" => self.answer(words, line),
            "activity" => self.activity(words),
            "stuck" => self.stuck(words),
            "cancel-activity" => Command::CancelActivity(CancelActivity {
                instance,
                request,
                activity: Some(self.remembered(words).0),
                reason: words.get("reason").unwrap_or_default(),
                is_repeated: words.has("repeated"),
            }),
            "force" => {
                let id = InstanceId::parse(&instance).unwrap();
                let found = self.machine.submit(|rows| view::instance(rows, &id, false));
                let execution = found.map(|view| view.execution).unwrap_or_default();
                Command::ForceTerminate(ForceTerminate { instance, execution })
            }
            "acknowledge" => Command::AcknowledgeMessages(AcknowledgeMessages {
                from: 0,
                from_lineage: words.number("lineage", LINEAGE),
                upto: words.at(1).parse().unwrap(),
                from_index: 0,
            }),
            "epoch" => {
                let Command::RaiseEpoch(command) = raise_epoch() else { panic!("an epoch") };
                let (lineage, lease) = (words.number("lineage", LINEAGE), words.number("lease", LEASE));
                Command::RaiseEpoch(RaiseEpoch { lineage, lease, ..command })
            }
            "feed" | "told" | "resend" | "tell-lease" => feed::command(words),
            "hold" => hold(words),
            "advance" => Command::AdvanceEntity(AdvanceEntity { entity: instance }),
            "recheck" => Command::Recheck(Recheck { begins: words.at(1) == "all" }),
            "fire" => Command::FireTimers(FireTimers {}),
            "sweep" => Command::Sweep(Sweep { instance }),
            _ => self.of_schedules(words),
        }
    }

    fn of_schedules(&mut self, words: &Words) -> Command {
        let known = self.machine.submit(|rows| engine::partition::schedules::schedule(rows, words.id()));
        schedules::command(words, known.as_ref(), self.machine.at.into())
    }

    fn hand_out(&mut self, id: &str) -> String {
        let epoch = Epoch { term: self.machine.id.term, ..self.machine.submit(view::meta).epoch };
        let instance = InstanceId::parse(id).unwrap();
        let now = self.machine.at;
        let Some(turn) = self.machine.submit(|rows| view::turn(rows, &instance, epoch, now, 4 << 20)) else {
            return "no turn\n".to_owned();
        };
        let mut output = format!("turn {} at {}, delivers {}\n", turn.turn, turn.started_at, turn.delivered);
        let past: Vec<u8> = turn.past.concat();
        for event in words::past_events(&past) {
            writeln!(output, "  past {}", words::event(&event)).unwrap();
        }
        for event in &turn.new_events {
            let event = HistoryEvent::decode(event.clone()).unwrap();
            writeln!(output, "  new {}", words::event(&event)).unwrap();
        }
        let token = TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term };
        self.turns.insert(id.to_owned(), (turn, token));
        output
    }

    fn answer(&mut self, words: &Words, line: &str) -> Command {
        let (turn, epoch) = self.turns.get(words.id()).expect("a turn was handed out").clone();
        let (_, actions) = line.split_once(" : ").unwrap_or((line, ""));
        let now = self.machine.at;
        let actions = actions.split(" ; ").filter(|text| !text.trim().is_empty());
        Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
            lock_way: words.get("way").map_or(LockRoute::Straight, |_| LockRoute::FromOrchestration).into(),
            instance: words.id().to_owned(),
            execution: turn.execution.to_string(),
            epoch,
            turn: turn.turn,
            started_at: turn.started_at.into(),
            delivered: turn.delivered,
            events_processed: words.get("processed").map(|count| count.parse().unwrap()),
            actions: actions.map(|text| words::action(text, now)).collect(),
            custom_status: words.get("status"),
            replaces_finished: words.get("reuse").is_some(),
            trace: None,
            carried: None,
            version: words
                .get("patch")
                .map(|patch| Box::new(engine::event::CodeVersion { patches: vec![patch], name: None })),
            check: words::replay_check(words),
            quirks: words.get("quirk").map(|quirk| WorkerQuirks {
                keeps_status: quirk == "keeps-status",
                repeats_signals: quirk == "repeats-signals",
                may_stop_silently: quirk == "silent",
            }),
        })
    }

    /// `together | answer a : … | answer b : …` applies the answers as one entry.
    fn answer_together(&mut self, line: &str) -> String {
        let turn = |line| {
            let mut command = self.answer(&Words::parse(line), line);
            command.visit_texts(&mut payloads::name);
            let Command::CompleteOrchestrationTurn(turn) = command else { panic!("not a turn: {line}") };
            turn
        };
        let turns = line.split(" | ").skip(1).map(turn).collect();
        self.apply(Command::CompleteTurns(CompleteTurns { turns }))
    }

    fn hand_out_batch(&mut self, id: &str) -> String {
        let epoch = Epoch { term: self.machine.id.term, ..self.machine.submit(view::meta).epoch };
        let entity = EntityId::parse(id).unwrap();
        let Some(batch) = self.machine.submit(|rows| view::batch(rows, &entity, epoch)) else {
            return "no batch\n".to_owned();
        };
        let state = batch.state.clone().unwrap_or_else(|| "(none)".to_owned());
        let mut output = format!("batch {} of {} with state {state}\n", batch.turn, batch.execution);
        for event in &batch.operations {
            writeln!(output, "  {}", words::event(&HistoryEvent::decode(event.clone()).unwrap())).unwrap();
        }
        let token = TokenEpoch { lineage: epoch.lineage.0, lease: epoch.lease.0, term: epoch.term };
        self.batches.insert(id.to_owned(), (batch, token));
        output
    }

    fn batch_answer(&mut self, words: &Words, line: &str) -> Command {
        let (batch, epoch) = self.batches.get(words.id()).expect("a batch was handed out").clone();
        let (_, actions) = line.split_once(" : ").unwrap_or((line, ""));
        let actions = actions.split(" ; ").filter(|text| !text.trim().is_empty());
        let results = words.get("results").unwrap_or_else(|| vec!["ok"; batch.operations.len()].join(","));
        Command::CompleteEntityBatch(CompleteEntityBatch {
            entity: words.id().to_owned(),
            execution: batch.execution,
            epoch,
            turn: batch.turn,
            delivered: u32::try_from(batch.operations.len()).unwrap(),
            results: results.split(',').filter(|one| !one.is_empty()).map(entity_words::result).collect(),
            state: words.get("state"),
            keeps_state: words.has("keeps"),
            built_at: 0,
            actions: actions.map(|text| entity_words::operation_action(text, self.machine.at)).collect(),
        })
    }

    fn stuck_entity(&mut self, words: &Words) -> Command {
        let (batch, _) = self.batches.get(words.id()).expect("a batch was handed out").clone();
        Command::MarkEntityStuck(MarkEntityStuck {
            entity: words.id().to_owned(),
            execution: batch.execution,
            turn: batch.turn,
            delivered: u32::try_from(batch.operations.len()).unwrap(),
            reason: words.get("reason").unwrap_or_else(|| "no-worker".to_owned()),
        })
    }

    fn show_entity(&mut self, id: &str) -> String {
        let id = EntityId::parse(id).unwrap();
        match self.machine.submit(|rows| view::entity(rows, &id, true)) {
            Some(view) => entity_words::entity(&view),
            None => "no such entity\n".to_owned(),
        }
    }

    fn entities(&mut self, words: &Words) -> String {
        let filter = EntitiesFilter {
            prefix: words.get("prefix").unwrap_or_default(),
            modified_from: words.get("from").map(|at| words::moment(&at).into()),
            modified_to: words.get("to").map(|at| words::moment(&at).into()),
            kind: if words.has("transient") { EntitiesKind::All } else { EntitiesKind::WithState },
        };
        let (mut output, mut after) = (String::new(), None);
        loop {
            let page = self.machine.submit(|rows| view::entities(rows, &filter, after.as_ref(), 2));
            page.entities.iter().for_each(|view| output.push_str(&entity_words::entity(view)));
            after = page.next;
            if after.is_none() {
                return output;
            }
        }
    }

    fn locks(&mut self) -> String {
        let locks = self.machine.submit(|rows| view::locks(rows, None, 100));
        let mut output: String = locks.iter().map(entity_words::locked).collect();
        for section in waits::circle(&locks) {
            writeln!(output, "in a circle: {}", entity_words::holder(section)).unwrap();
        }
        output
    }

    fn remembered(&self, words: &Words) -> (ActivityKey, i32, String, TokenEpoch) {
        let task: i32 = words.at(2).parse().unwrap();
        let mut known = self.activities.iter().filter(|a| a.0.instance == words.id() && a.1 == task);
        let found = if words.has("first") { known.next() } else { known.next_back() };
        found.expect("the activity was offered").clone()
    }

    fn activity(&mut self, words: &Words) -> Command {
        let (activity, task, execution, mut epoch) = self.remembered(words);
        epoch.lineage = words.number("lineage", epoch.lineage);
        let failure = words.get("fail").map(|text| words::failure(&text));
        let result = words.get("ok");
        Command::CompleteActivity(CompleteActivity {
            activity,
            epoch,
            execution,
            task,
            result,
            failure,
            site: words.get("site").unwrap_or_default(),
        })
    }

    fn stuck(&mut self, words: &Words) -> Command {
        let id = InstanceId::parse(words.id()).unwrap();
        let found = self.machine.submit(|rows| view::instance(rows, &id, false));
        let activity = (!words.at(2).is_empty()).then(|| self.remembered(words).0);
        Command::MarkStuck(MarkStuck {
            instance: words.id().to_owned(),
            execution: found.map(|view| view.execution).unwrap_or_default(),
            activity,
            reason: words.get("reason").unwrap_or_else(|| "no-worker".to_owned()),
        })
    }

    fn deliver(&mut self, words: &Words) -> String {
        let command = if words.has("again") {
            self.delivered.clone().expect("something was delivered before")
        } else {
            let after = words.number("after", 0);
            let messages = self.machine.submit(|rows| view::outbox(rows, PartitionId(0), after, 100));
            let Some((first, _)) = messages.first() else { return "nothing to deliver\n".to_owned() };
            ReceiveMessages {
                from: 0,
                from_lineage: words.number("lineage", LINEAGE),
                to_lineage: words.number("to", LINEAGE),
                first: *first,
                messages: messages.iter().map(|(_, message)| message.clone()).collect(),
                from_index: 0,
            }
        };
        self.delivered = Some(command.clone());
        self.apply(Command::ReceiveMessages(command))
    }

    /// Delivers and acknowledges messages until none remain.
    fn messages(&mut self) -> String {
        let mut output = String::new();
        loop {
            let text = self.outbox();
            if text.is_empty() {
                return output;
            }
            output.push_str(&text);
            output.push_str(&self.deliver(&Words::parse("deliver")));
            let last = text.lines().last().and_then(|line| line.split(' ').next());
            let acknowledged = format!("acknowledge {}", last.expect("a message has a number"));
            let command = self.command(&Words::parse(&acknowledged), &acknowledged);
            output.push_str(&self.apply(command));
        }
    }

    fn outbox(&mut self) -> String {
        let messages = self.machine.submit(|rows| view::outbox(rows, PartitionId(0), 0, 100));
        messages
            .iter()
            .map(|(sequence, message)| format!("{sequence} {}\n", words::message(message)))
            .collect()
    }

    fn payloads(&mut self) -> String {
        payloads::list(&self.machine.submit(|rows| view::payloads(rows, None, 100)))
    }

    fn feed(&mut self, words: &Words) -> String {
        match words.verb() {
            "events" => {
                let after = words.number("after", 0);
                feed::events(&self.machine.submit(|rows| engine::partition::feed::events(rows, after, 100)))
            }
            "letters" => feed::letters(
                &self.machine.submit(|rows| engine::partition::feed::dead_letters(rows, words.id(), 0, 100)),
            ),
            _ => feed::standing(&self.machine.submit(engine::partition::feed::standing)),
        }
    }

    fn lead(&mut self) -> String {
        self.machine.fail_over();
        self.follow_ups.clear();
        self.outstanding()
    }

    fn outstanding(&mut self) -> String {
        let found = self.machine.outstanding();
        let mut effects = Effects::none();
        found.into_iter().for_each(|effect| effects.push(effect));
        self.format_effects(&effects)
    }

    fn follow(&mut self) -> String {
        let mut output = String::new();
        while let Some(command) = self.follow_ups.pop() {
            writeln!(output, "{}", words::command(&command)).unwrap();
            output.push_str(&self.apply(command));
        }
        output
    }

    fn show(&mut self, id: &str) -> String {
        let id = InstanceId::parse(id).unwrap();
        match self.machine.submit(|rows| view::instance(rows, &id, true)) {
            Some(view) => words::instance(&view),
            None => "no such instance\n".to_owned(),
        }
    }

    fn history(&mut self, id: &str) -> String {
        let id = InstanceId::parse(id).unwrap();
        let mut output = String::new();
        let mut cursor = Some(0);
        while let Some(at) = cursor {
            let Some(page) = self.machine.submit(|rows| view::history(rows, &id, at, 3)) else {
                return "no such instance\n".to_owned();
            };
            for recorded in page.events {
                let event = HistoryEvent::decode(recorded.event).unwrap();
                let audience = if recorded.visible { "" } else { " (for people)" };
                writeln!(output, "{}{audience}", words::event(&event)).unwrap();
            }
            cursor = page.next;
        }
        output
    }

    fn counts(&mut self) -> String {
        let counts = self.machine.submit(view::counts);
        let orphans = self.machine.submit(view::meta).orphans;
        let by_status = StatusName::ALL.into_iter().filter_map(|status| {
            let count = counts.by_status.get(&status).copied().filter(|count| *count > 0)?;
            Some(format!("{status:?} {count}\n"))
        });
        let mut output: String = by_status.collect();
        writeln!(output, "stuck {}, orphans {orphans}", counts.stuck).unwrap();
        output
    }
}

/// The gateway's request number (0 for an idempotency key), or the id of a retried start.
fn start(words: &Words) -> StartOrchestration {
    StartOrchestration {
        instance: words.id().to_owned(),
        request: request(words),
        execution: words.get("execution").unwrap_or_else(|| "e".repeat(32)),
        name: words.get("name").unwrap_or_else(|| "order".to_owned()),
        version: words.get("version"),
        input: words.get("input"),
        scheduled_start: words.get("at").map(|at| words::moment(&at)),
        reuse: words.get("reuse").map(|list| ReusePolicy { replaceable: words::statuses(&list) }),
        tags: words.get("tag").into_iter().map(|tag| (tag, "yes".to_owned())).collect(),
        trace: None,
        caller: String::new(),
    }
}

fn request(words: &Words) -> Option<RequestId> {
    if let Some(source) = words.get("once") {
        return Some(RequestId { source, counter: 0 });
    }
    if words.has("again") {
        return words.get("execution").map(|execution| RequestId::of_start(&execution));
    }
    let counter = words.get("request")?.parse().unwrap();
    Some(RequestId { source: "gateway".to_owned(), counter })
}

/// `hold cron by=a for=10`. A duration of 0 releases the singleton.
fn hold(words: &Words) -> Command {
    Command::HoldSingleton(HoldSingleton {
        name: words.id().to_owned(),
        request: None,
        holder: words.get("by").unwrap_or_default(),
        seconds: u32::try_from(words.number("for", 0)).unwrap(),
    })
}

fn purge(instance: String, request: Option<RequestId>, words: &Words) -> Command {
    let of_age = |_| PurgeFilter { ended_for_seconds: words.number("age", 0), ..PurgeFilter::default() };
    let only = words.get("age").map(of_age);
    Command::Purge(Purge { instance, request, recursive: words.has("recursive"), only, caller: by(words) })
}

fn by(words: &Words) -> String {
    words.get("by").unwrap_or_default()
}

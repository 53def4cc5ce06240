//! The engine's black-box tests: transcripts, random histories, stored formats.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod backlogs;
mod catalog;
mod collections;
mod drills;
mod edges;
mod editions;
mod entities;
mod entity_words;
mod erasure;
mod feed;
mod formats;
mod imports;
mod lease;
mod limits;
mod links;
mod maintenance_words;
mod models;
mod operation_words;
mod outcomes;
mod overlay;
mod past_replies;
mod payloads;
mod placement;
mod policy;
mod random;
mod random_entities;
mod recovery;
mod recovery_jobs;
mod rewinds;
mod scenarios;
mod schedules;
mod script;
mod search;
mod search_client;
mod search_model;
#[cfg(debug_assertions)]
mod seeded_bugs;
mod support;
mod transcript_coverage;
mod transfers;
mod upgrades;
mod words;

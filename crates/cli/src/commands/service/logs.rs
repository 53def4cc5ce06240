//! `outlast service logs`.

use std::time::Duration;

use api::Operation as _;
use clap::Args;

use crate::args::{Form, Global, Op};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, cell};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `outlast service logs`.
#[derive(Debug, Args)]
pub(crate) struct Logs {
    #[command(flatten)]
    op: Op<api::ShowServiceLogs>,
    /// Keep printing new output
    #[arg(short, long)]
    follow: bool,
}

impl Logs {
    pub(super) async fn run(mut self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let mut unreachable = Vec::new();
        loop {
            let logs = client.send(self.op.request()).await?;
            if global.output == Form::Json && !self.follow {
                output::print_done(&logs.json, global)?;
            } else {
                output::print(
                    &logs.lines.iter().map(|line| format_line(line, global.output)).collect::<String>(),
                )?;
            }
            for node in logs.unreachable.iter().filter(|node| !unreachable.contains(*node)) {
                global.hint(&format!("node {} did not respond, so its output is missing", cell::plain(node)));
            }
            if !self.follow {
                return Ok(Exit::Done);
            }
            (self.op.query.cursor, self.op.query.tail) = (Some(logs.value.next), Some(u16::MAX));
            unreachable = logs.value.unreachable;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn format_line(line: &api::ServiceLogLine, form: Form) -> String {
    match form {
        Form::Json | Form::Jsonl => format!("{}\n", serde_json::json!(line)),
        Form::Csv => api::csv_line([&line.node, &line.text]),
        Form::Table | Form::Wide | Form::Ids => {
            cell::plain(&format!("{} | {}", line.node, line.text.replace('\t', "    "))) + "\n"
        }
    }
}

//! The arguments that set the environment variables of a service.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Variables {
    /// Environment variable. Without `=VALUE`, it has its value in this shell
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_variable)]
    env: Vec<(String, String)>,
    /// Environment variable that each node reads from a file in its hosting.secrets_dir
    #[arg(long, value_name = "NAME=FILE", value_parser = parse_pair)]
    secret: Vec<(String, String)>,
}

impl Variables {
    pub(crate) fn add_to(self, definition: &mut api::ServiceDefinition) {
        definition.env.extend(self.env);
        definition.secrets.extend(self.secret);
    }
}

pub(super) fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_variable(text: &str) -> Result<(String, String), String> {
    parse_pair(text).or_else(|_| match std::env::var(text) {
        Ok(value) => Ok((text.to_owned(), value)),
        Err(_) => Err("expected NAME=VALUE, or the name of a variable that is set here".to_owned()),
    })
}

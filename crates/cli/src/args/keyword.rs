//! Lets keyword arguments have any letter case. Their parsers are in `api::args`.

use clap::Command;

/// Makes the possible values of all arguments case-insensitive.
pub(super) fn ignore_case(command: Command) -> Command {
    command
        .mut_args(|arg| if arg.get_action().takes_values() { arg.ignore_case(true) } else { arg })
        .mut_subcommands(ignore_case)
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    /// The arguments of `command` and its subcommands that reject another spelling of a valid value.
    fn strict_arguments(command: &Command) -> Vec<String> {
        let mut strict: Vec<String> = command.get_subcommands().flat_map(strict_arguments).collect();
        for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            let probe = Arg::new("value").value_parser(arg.get_value_parser().clone());
            let probe = Command::new("probe").arg(probe.ignore_case(arg.is_ignore_case_set()));
            let accepts = |text: &str| probe.clone().try_get_matches_from(["probe", text]).is_ok();
            let mut keywords = arg.get_possible_values().into_iter();
            let is_duration =
                arg.get_value_names().is_some_and(|it| ["DURATION", "SECONDS"].contains(&it[0].as_str()));
            if !keywords.all(|it| accepts(&it.get_name().to_uppercase().replace('-', "_")))
                || is_duration && !["PT30S", "5min", "1w"].into_iter().any(accepts)
            {
                strict.push(format!("{} {}", command.get_name(), arg.get_id()));
            }
        }
        strict
    }

    #[test]
    fn every_keyword_and_duration_argument_uses_the_shared_parsers() {
        assert_eq!(strict_arguments(&crate::args::help::command()), [""; 0]);
    }
}

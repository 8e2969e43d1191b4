//! The layout of `breakerctl --help`: the commands in groups.
//!
//! clap lists subcommands under one heading. Only the template is replaced, so that no command has to be hidden, and man
//! pages and completions still have all of them.

use clap::Command;

/// Returns the command with its subcommands grouped in the help.
pub(crate) fn grouped(command: Command) -> Command {
    // Building adds the `help` subcommand.
    let mut built = command.clone();
    built.build();
    let (header, literal) = (built.get_styles().get_header(), built.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (title, names) in GROUPS {
        template.push_str(&format!("{header}{title}:{header:#}\n"));
        for verb in names.iter().filter_map(|name| built.find_subcommand(name)) {
            let (name, about) = (verb.get_name(), verb.get_about().map(ToString::to_string).unwrap_or_default());
            template.push_str(&format!("  {literal}{name:<14}{literal:#}{about}\n"));
        }
        template.push('\n');
    }
    command.help_template(format!("{template}{header}Options:{header:#}\n{{options}}{{after-help}}"))
}

pub(crate) const GROUPS: [(&str, &[&str]); 7] = [
    ("Inspect", &["status", "top", "explain", "events", "watch", "members"]),
    ("Review", &["incidents", "history", "report", "advise"]),
    ("Guard calls", &["run", "check"]),
    ("Override breakers", &["force-open", "force-close", "reset", "disable", "metrics-only", "deploy"]),
    ("Test breakers", &["drill", "drills"]),
    ("Manage the agent", &["reload", "log", "keys"]),
    ("Other", &["completions", "man", "help"]),
];

//! Converts operator commands between the core's type and the serialized one that clients, files and peers use.

use breaker_client::wire::Action;

use crate::core::cluster::overrides::Command;

/// Converts from the serialized form.
pub fn read(written: Action) -> Command {
    match written {
        Action::ForceOpen => Command::ForceOpen,
        Action::Disable => Command::Disable,
        Action::MetricsOnly => Command::MetricsOnly,
        Action::ForceClose => Command::ForceClose,
        Action::Reset => Command::Reset,
        Action::Deploy => Command::Deploy,
    }
}

/// Converts to the serialized form.
pub fn written(command: Command) -> Action {
    match command {
        Command::ForceOpen => Action::ForceOpen,
        Command::Disable => Action::Disable,
        Command::MetricsOnly => Action::MetricsOnly,
        Command::ForceClose => Action::ForceClose,
        Command::Reset => Action::Reset,
        Command::Deploy => Action::Deploy,
    }
}

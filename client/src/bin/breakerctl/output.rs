//! The one place that writes to the terminal.
//!
//! A closed pipe is not an error, so `breakerctl watch | head` works. Colour and width depend on the destination
//! (`screen`). A JSON document is one line. An error is one line on standard error in any format, so that a person sees
//! it even when a program reads the output.

use std::io::{ErrorKind, IsTerminal, Write};

use breaker_client::text::{visible, visible_json};
use serde::Serialize;

use super::args::Format;
use super::exit::{CliError, Exit};
use super::screen::{Screen, Terminal};

/// Where answers go and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    format: Format,
    screen: Screen,
}

/// Whether standard output still has a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    Reads,
    Gone,
}

impl Output {
    pub(crate) fn of_process(format: Format) -> Self {
        Self { format, screen: screen() }
    }

    pub(crate) fn format(&self) -> Format {
        self.format
    }

    /// Where text goes.
    pub(crate) fn screen(&self) -> Screen {
        self.screen
    }

    /// Prints an answer, as text or as a document, on standard output.
    pub(crate) fn answer(
        &self,
        text: impl FnOnce(Screen) -> String,
        document: &impl Serialize,
    ) -> Result<Reader, CliError> {
        let whole = match self.format {
            Format::Text => text(self.screen),
            Format::Json => one_line(document)?,
        };
        let mut stdout = std::io::stdout().lock();
        match stdout.write_all(whole.as_bytes()).and_then(|()| stdout.flush()) {
            Ok(()) => Ok(Reader::Reads),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(Reader::Gone),
            Err(error) => Err(CliError::new(Exit::Other, format!("cannot write to standard output: {error}"))),
        }
    }

    /// Says what went wrong, on standard error and for programs also on standard output.
    pub(crate) fn failure(&self, trouble: &CliError) -> Exit {
        self.note(&trouble.text);
        if self.format == Format::Json {
            // The status says it all if this cannot be written.
            let _ = self.answer(|_| String::new(), &trouble.document());
        }
        trouble.exit
    }

    /// A note on standard error. The faults of a configuration have a line each.
    pub(crate) fn note(&self, text: &str) {
        let lines: Vec<_> = text.lines().map(visible).collect();
        // A failed write cannot be reported anywhere.
        let _ = writeln!(std::io::stderr().lock(), "breakerctl: {}", lines.join("\n  "));
    }

    /// A document on standard error, if documents are wanted: for `run`, whose standard output is its command's.
    pub(crate) fn side_document(&self, document: &impl Serialize) {
        if let (Format::Json, Ok(line)) = (self.format, one_line(document)) {
            let _ = std::io::stderr().lock().write_all(line.as_bytes());
        }
    }
}

/// Standard output, as the system and the environment describe it.
fn screen() -> Screen {
    let stdout = std::io::stdout();
    if !stdout.is_terminal() {
        return Screen::PIPE;
    }
    let variable = |name| std::env::var_os(name);
    let (configured, kind, no_color) = (variable("COLUMNS"), variable("TERM"), variable("NO_COLOR"));
    // 0 if the terminal does not report its width.
    let columns = rustix::termios::tcgetwinsize(&stdout).map_or(0, |size| size.ws_col.into());
    Screen::terminal(
        Terminal { columns, configured: configured.as_deref(), kind: kind.as_deref() },
        no_color.as_deref(),
    )
}

fn one_line(document: &impl Serialize) -> Result<String, CliError> {
    let json = serde_json::to_string(document);
    json.map(|line| visible_json(&line).into_owned() + "\n")
        .map_err(|error| CliError::new(Exit::Other, format!("cannot encode the output as JSON: {error}")))
}

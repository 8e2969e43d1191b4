//! The entry point of `breakerd`: reads the agent's inputs from the operating system, and runs it.
//!
//! The command line, the configuration file, the host's name, the wall clock and the operating system's entropy are
//! read here and nowhere else; everything below takes them as values. Exit status: 0 done or stopped by a signal,
//! 1 something failed, 2 the command line or the configuration is wrong.

mod advise;
mod cli;
mod demo;
mod import;
mod log;
mod nginx;
mod prepare;
mod progress;
mod replay;
#[cfg(target_env = "gnu")]
mod resolver;
mod start;

use std::error::Error;
use std::io::{Read, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::config::{self, Config, ConfigErrors, FILE_BYTES_MAX, Overrides, Token};
use breaker_agent::seal::keyring::Keyring;
use breaker_client::encoding::decode;
use breaker_client::text::{visible, visible_json};
use rand::rngs::{StdRng, SysRng};
use rand::{SeedableRng, TryRng};

use clap::CommandFactory;
use clap_complete::Shell;
use cli::{Cli, Command, ConfigCommand, LogFormat};
use start::LoadedFiles;

type BoxError = Box<dyn Error>;

fn main() -> ExitCode {
    #[cfg(target_env = "gnu")]
    resolver::restrict_if_static();
    let (cli, overrides) = cli::parse();
    let done = match &cli.command {
        None => run_agent(&cli, &overrides),
        Some(Command::Config(ConfigCommand::Check { file })) => check(file),
        Some(Command::Config(ConfigCommand::Import { files, profile, limits, format })) => {
            import::run(files, &config::import::Selection { profiles: profile.clone(), has_limits: *limits }, *format)
        }
        Some(Command::Config(ConfigCommand::Schema)) => print(&format!("{:#}\n", config::schema())),
        Some(Command::Config(ConfigCommand::Show { service, format, .. })) => {
            load_config(cli.flags.config.as_deref(), &overrides).and_then(|config| {
                let page = service.as_ref().map_or_else(|| config.show(), |service| config.show_service(service));
                match format {
                    LogFormat::Text => {
                        print(&page.noting(start::changed_keys(&config).into_iter().flatten()).to_string())
                    }
                    LogFormat::Json => print(&visible_json(&format!("{:#}\n", page.json()))),
                }
            })
        }
        Some(Command::Nginx(command)) => nginx::run(command),
        Some(Command::RespondToNginx) => breaker_agent::proxies::nginx_responder::run().map_err(Into::into),
        Some(Command::Keygen) => keygen(),
        Some(Command::Prepare { owner, directories }) => prepare::run(directories, *owner).map_err(Into::into),
        Some(Command::Completions { shell }) => print(&completion_script(*shell, Cli::command())),
        Some(Command::Man { folder }) => clap_mangen::generate_to(Cli::command(), folder).map_err(Into::into),
        Some(Command::Demo { lasting }) => demo(*lasting, &overrides),
        Some(Command::Advise(asked)) => {
            let socket = overrides.socket.as_ref().map(|given| Path::new(&given.text));
            advise::live(asked, asked.config.as_deref().or(cli.flags.config.as_deref()), socket)
        }
        Some(Command::Replay(asked)) => {
            let file = asked.config.as_deref().or(cli.flags.config.as_deref());
            match (&asked.calls, asked.access_log.as_slice()) {
                (Some(calls), _) => replay::calls(calls),
                (None, [_, ..]) => file
                    .map(|file| load_without_overrides(Some(file)))
                    .transpose()
                    .and_then(|config| advise::advise(asked, config.as_ref())),
                (None, []) => load_without_overrides(file).and_then(|config| replay::trace(asked, &config)),
            }
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.downcast_ref::<std::io::Error>().is_some_and(is_broken_pipe) => ExitCode::SUCCESS,
        Err(error) => {
            let text = error.to_string();
            let lines: Vec<_> = text.lines().map(visible).collect();
            // If standard error is closed, there is nowhere else to report to.
            writeln!(std::io::stderr(), "breakerd: {}", lines.join("\n")).ok();
            if error.is::<ConfigErrors>() || error.is::<config::nginx::Note>() {
                ExitCode::from(2)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

fn run_agent(cli: &Cli, overrides: &Overrides) -> Result<(), BoxError> {
    let loaded = Arc::new(LoadedFiles::default());
    let file = cli.flags.config.clone();
    let (config, errors) = match (load_with_token(file.as_deref(), overrides, &loaded), &file) {
        (Err(errors), Some(file)) if cli.tolerate_invalid_config => (salvage(file, overrides)?, Some(errors)),
        (config, _) => (config?, None),
    };
    let (log, filter) = start::logging(cli.log_format)?;
    if let Some(errors) = errors {
        tracing::error!(text = %config::redact_errors(&errors.to_string()), "invalid configuration; starting anyway");
    }
    let overrides = overrides.clone();
    let watched = cli.watch_config.then(|| Arc::clone(&loaded));
    let read =
        Arc::new(move || load_with_token(file.as_deref(), &overrides, &loaded).map_err(|error| error.to_string()));
    start::run(config, cli, read, watched, log.writer(), filter)
}

/// Loads what can be used of a configuration that `load_with_token` has rejected.
fn salvage(file: &Path, overrides: &Overrides) -> Result<Config, BoxError> {
    // If only the token file is at fault, the policy applies, and HTTP over TCP is read-only.
    let mut config = load_config(Some(file), overrides).or_else(|_| {
        let bytes = read_config_file(file).unwrap_or_default();
        Config::salvage(&bytes, &file.display().to_string(), &start::with_default_node_id(overrides))
    })?;
    config.http.token = config.http.token_file.value.as_deref().and_then(|path| read_token(path).ok());
    Ok(config)
}

/// Loads the configuration of a running agent, including the token in `http.token_file`.
fn load_with_token(file: Option<&Path>, overrides: &Overrides, loaded: &LoadedFiles) -> Result<Config, BoxError> {
    loaded.clear();
    if let Some(file) = file {
        loaded.record(file);
    }
    let mut config = load_config(file, overrides)?;
    if let Some(path) = &config.http.token_file.value {
        loaded.record(path);
        config.http.token = Some(read_token(path)?);
    }
    Ok(config)
}

fn read_token(path: &Path) -> Result<Token, String> {
    let bytes = read_config_file(path).map_err(|error| format!("http.token_file: {error}"))?;
    let token = decode(&bytes).map_err(|error| error.to_string()).and_then(|text| Token::read(&text));
    token.map_err(|error| format!("http.token_file {}: {error}", path.display()))
}

/// Loads the configuration, with overrides from flags and the environment.
fn load_config(file: Option<&Path>, overrides: &Overrides) -> Result<Config, BoxError> {
    let overrides = start::with_default_node_id(overrides);
    Ok(match file {
        None => Config::default().apply(&overrides)?,
        Some(file) => Config::load_with(&read_config_file(file)?, &file.display().to_string(), &overrides)?,
    })
}

/// Loads the configuration without overrides. Returns the defaults if there is no file.
fn load_without_overrides(file: Option<&Path>) -> Result<Config, BoxError> {
    Ok(match file {
        None => Config::default(),
        Some(file) => Config::load_bytes(&read_config_file(file)?, &file.display().to_string())?,
    })
}

fn read_config_file(file: &Path) -> Result<Vec<u8>, BoxError> {
    let cannot = |error: std::io::Error| format!("cannot read {}: {error}", file.display());
    let mut bytes = Vec::new();
    // Limit the read, because a device may never end. The extra byte lets the loader detect an oversized file.
    std::fs::File::open(file)
        .map_err(cannot)?
        .take(FILE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(cannot)?;
    Ok(bytes)
}

fn check(file: &Path) -> Result<(), BoxError> {
    for note in load_without_overrides(Some(file))?.notes() {
        // A note that cannot be written does not make the file invalid.
        writeln!(std::io::stderr(), "{}", visible(&note)).ok();
    }
    print(&format!("{}: ok\n", visible(&file.display().to_string())))
}

fn demo(lasting: Duration, overrides: &Overrides) -> Result<(), BoxError> {
    // The dashboard's address comes from the same flag as the agent's.
    let http = Config::default()
        .apply(&Overrides { http_listen: overrides.http_listen.clone(), ..Overrides::default() })?
        .http;
    demo::run(lasting, http.listen.value)
}

/// Generates the shell completion script.
fn completion_script(shell: Shell, mut command: clap::Command) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "breakerd", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

fn keygen() -> Result<(), BoxError> {
    let mut seed = [0; 32];
    SysRng.try_fill_bytes(&mut seed)?;
    print(&Keyring::generate(&mut StdRng::from_seed(seed)).to_string())
}

fn print(text: &str) -> Result<(), BoxError> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

fn is_broken_pipe(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::BrokenPipe
}

//! Publishes the gates: empty files that nginx tests for before each call, in place of asking the agent.
//!
//! nginx assigns each request to one of nine slots, which get 1/2, 1/4, … 1/256 and 1/256 of the requests. It rejects
//! the request if the file `SERVICE SLOT` exists, so a set of files rejects any share in steps of 1/256. While the file
//! `SERVICE watch` exists, nginx reports the start of each call.
//!
//! nginx reaches the files through a link named after the current second. The agent creates these links just ahead of
//! time, so the gates of an agent that has died or hangs expire by themselves.
//!
//! The path begins with `active`, which is a link to the directory itself while there are gates, and otherwise an empty
//! file. A lookup fails at that file several times faster than at a missing name, which tmpfs does not cache.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use std::{fs, os};

use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::core::name::ServiceName;
use crate::core::policy::Rate;
use crate::core::proxy::{Gates, ProxyId, ProxyKind};
use crate::core::services::SERVICES_MAX;
use crate::proxies::driver_handle::DriverHandle;

/// Keeps the directory in step with the driver's decisions.
pub(super) struct GatePublisher {
    directory: PathBuf,
    refresh: Notify,
    has_gates: AtomicBool,
    /// The names in nginx's configuration that are not valid service names, with their services.
    aliases: Mutex<BTreeMap<String, ServiceName>>,
}

/// The contents of the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Contents {
    /// For each name, the rejected share in 256ths.
    rejected: BTreeMap<String, u16>,
    links: BTreeSet<String>,
}

impl GatePublisher {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, refresh: Notify::new(), has_gates: AtomicBool::new(false), aliases: Mutex::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_gates.load(Ordering::Relaxed)
    }

    /// Has the gates updated now, because a call has started or ended.
    pub(super) fn refresh(&self) {
        self.refresh.notify_one();
    }

    pub(super) fn add_alias(&self, written: &str, service: &ServiceName) {
        let mut aliases = self.aliases.lock().unwrap_or_else(PoisonError::into_inner);
        if aliases.len() < SERVICES_MAX && !aliases.contains_key(written) {
            aliases.insert(written.to_owned(), service.clone());
        }
    }

    /// Runs until the driver stops. `happened` changes with every event of a service.
    pub(super) async fn run(&self, mut happened: watch::Receiver<u64>, driver: DriverHandle) {
        // `None` if the directory's contents are unknown: at the start, and after an error.
        let (mut written, mut has_failed) = (None, false);
        loop {
            let began = Instant::now();
            let Ok(gates) = driver.gates(ProxyId { kind: ProxyKind::Nginx, uid: None }).await else { return };
            self.has_gates.store(!gates.is_empty(), Ordering::Relaxed);
            #[expect(clippy::disallowed_methods, reason = "the links must match the wall clock that nginx reads")]
            let wanted = self.contents(&gates, SystemTime::now());
            if written.as_ref() != Some(&wanted) {
                let (directory, before) = (self.directory.clone(), written.take());
                let write = spawn_blocking(move || wanted.write(&directory, before.as_ref()).map(|()| wanted));
                match write.await.unwrap_or_else(|error| Err(error.into())) {
                    Ok(contents) => (written, has_failed) = (Some(contents), false),
                    Err(error) => {
                        driver.counters.nginx_unanswered.one();
                        if !std::mem::replace(&mut has_failed, true) {
                            let directory = self.directory.display();
                            tracing::warn!(%error, %directory, "cannot write the gates; nginx forwards all calls");
                        }
                        sleep(IDLE_EVERY).await;
                    }
                }
            }
            // With thousands of gates, a pause keeps this below a fifth of the agent's time.
            if gates.len() > FEW_GATES {
                sleep(began.elapsed() * 4).await;
            }
            tokio::select! {
                Ok(()) = happened.changed() => {}
                () = self.refresh.notified(), if !gates.is_empty() => {}
                () = sleep(if gates.is_empty() { IDLE_EVERY } else { RESTRICTED_EVERY }) => {}
            }
        }
    }

    fn contents(&self, gates: &Gates, now: SystemTime) -> Contents {
        let aliases = self.aliases.lock().unwrap_or_else(PoisonError::into_inner);
        let aliased = aliases.iter().filter_map(|(alias, service)| Some((alias.as_str(), gates.get(service)?)));
        let names = gates.iter().map(|(service, share)| (service.as_str(), share)).chain(aliased);
        let rejected: BTreeMap<String, u16> = names
            .filter(|(name, _)| is_safe_path(name))
            .map(|(name, share)| (name.to_owned(), rejected_parts(*share)))
            .collect();
        let seconds = [now, now + Duration::from_secs(1)].into_iter().filter(|_| !rejected.is_empty());
        Contents { links: seconds.flat_map(link_names).collect(), rejected }
    }
}

impl Drop for GatePublisher {
    /// The responder stops with the agent, so rejections end at once. If this fails, the gates still expire.
    fn drop(&mut self) {
        if !self.is_empty() {
            set_active(&self.directory, false).ok();
        }
    }
}

impl Contents {
    /// Changes the directory from `before` to these contents. Without `before` it is created anew.
    fn write(&self, directory: &Path, before: Option<&Self>) -> io::Result<()> {
        let services = directory.join(SERVICES);
        let Some(before) = before else {
            create_directory(directory)?;
            for entry in fs::read_dir(directory)? {
                let link = entry?.path();
                if fs::read_link(&link).is_ok_and(|target| target == Path::new(SERVICES)) {
                    fs::remove_file(link)?;
                }
            }
            unless(ErrorKind::NotFound, fs::remove_dir_all(&services))?;
            create_directory(&services)?;
            set_active(directory, false)?;
            return self.write(directory, Some(&Self::default()));
        };
        for name in self.rejected.keys().chain(before.rejected.keys().filter(|name| !self.rejected.contains_key(*name)))
        {
            let (old, new) = (before.rejected.get(name), self.rejected.get(name));
            if old == new {
                continue;
            }
            if old.is_none() {
                name.match_indices('/').try_for_each(|(end, _)| create_directory(&services.join(&name[..end])))?;
            }
            let [old, new] = [old, new].map(|parts| parts.map(|parts| suffixes(*parts)).unwrap_or_default());
            let file = |suffix: &&str| services.join(format!("{name} {suffix}"));
            new.difference(&old).try_for_each(|suffix| fs::write(file(suffix), ""))?;
            old.difference(&new).try_for_each(|suffix| fs::remove_file(file(suffix)))?;
        }
        self.links
            .difference(&before.links)
            .try_for_each(|name| os::unix::fs::symlink(SERVICES, directory.join(name)))?;
        if self.rejected.is_empty() != before.rejected.is_empty() {
            set_active(directory, !self.rejected.is_empty())?;
        }
        before.links.difference(&self.links).try_for_each(|name| fs::remove_file(directory.join(name)))
    }
}

fn set_active(directory: &Path, is_active: bool) -> io::Result<()> {
    let path = directory.join("active");
    unless(ErrorKind::NotFound, fs::remove_file(&path))?;
    if is_active { os::unix::fs::symlink(".", path) } else { fs::write(path, "") }
}

/// Creates a directory that nginx's workers can enter, whatever the umask.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    unless(ErrorKind::AlreadyExists, fs::create_dir(path))?;
    if fs::symlink_metadata(path)?.is_symlink() {
        return Err(io::Error::other(format!("{} is a symbolic link", path.display())));
    }
    fs::set_permissions(path, os::unix::fs::PermissionsExt::from_mode(0o755))
}

pub(super) fn unless(harmless: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == harmless { Ok(()) } else { Err(error) })
}

/// Whether a name is a path inside the directory.
fn is_safe_path(name: &str) -> bool {
    name.len() <= FILE_NAME_MAX && !name.contains('\0') && name.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

/// Converts an allowed share to rejected 256ths. Any share above zero lets some calls pass.
fn rejected_parts(allowed: Rate) -> u16 {
    u16::try_from(allowed.rest().ppm() * u32::from(PARTS) / Rate::ALL.ppm()).unwrap_or(PARTS)
}

/// Returns the suffixes of the files of a service.
fn suffixes(rejected: u16) -> BTreeSet<&'static str> {
    let slots = ["1", "2", "3", "4", "5", "6", "7", "8", "9"].into_iter().zip(1..);
    let closed = slots.filter(|(_, slot)| rejected == PARTS || rejected & (PARTS >> slot) != 0);
    closed.map(|(suffix, _)| suffix).chain(["watch"]).collect()
}

/// Returns `$date_gmt` as nginx formats it with glibc and with musl: `Sunday, 06-Nov-1994 08:49:37 GMT`, or `… UTC`.
fn link_names(time: SystemTime) -> [String; 2] {
    const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
    // `Sun, 06 Nov 1994 08:49:37 GMT`
    let date = httpdate::fmt_http_date(time.max(SystemTime::UNIX_EPOCH));
    let day = DAYS.into_iter().find(|day| day.starts_with(&date[..3])).unwrap_or_default();
    ["GMT", "UTC"].map(|zone| format!("{day}, {} {} {zone}", date[5..16].replace(' ', "-"), &date[17..25]))
}

/// The directory that the links point to.
const SERVICES: &str = "services";

const PARTS: u16 = 256;

/// Leaves room for a suffix within the 255 bytes of a file name.
const FILE_NAME_MAX: usize = 240;

/// Another host's probe, or the time for the next one, changes a gate without an event.
const RESTRICTED_EVERY: Duration = Duration::from_millis(20);

/// Without gates, only a report of a peer can add one without an event.
const IDLE_EVERY: Duration = Duration::from_millis(250);

/// Up to this many gates are updated without a pause.
const FEW_GATES: usize = 32;

#[cfg(test)]
mod tests;

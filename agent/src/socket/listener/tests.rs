//! Real sockets in directories of their own.

use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::{UnixDatagram, UnixStream as StdUnixStream};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};
use std::{fs, thread};

use tempfile::TempDir;

use super::file::identity;
use super::*;
use crate::socket::path::Directory;

/// An empty directory, removed at the end of the test.
struct Scratch(TempDir);

impl Scratch {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn location(&self) -> ListenPath {
        ListenPath::given(self.0.path().join("agent.sock"))
    }

    fn location_within(&self, directory: &str, kind: Directory) -> ListenPath {
        ListenPath { path: self.0.path().join(directory).join("agent.sock"), directory: kind }
    }
}

const OWN: Access = Access { mode: 0o600, owner: None, group: None };

fn own_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().permissions().mode() & 0o7777
}

fn connects(path: &Path) -> bool {
    StdUnixStream::connect(path).is_ok()
}

/// What a crashed agent leaves: a socket that nobody listens on.
fn leave_stale_socket(path: &Path) {
    drop(std::os::unix::net::UnixListener::bind(path).unwrap());
    assert!(!connects(path));
}

#[tokio::test]
async fn a_client_reaches_the_agent_and_the_agent_learns_its_user() {
    let scratch = Scratch::new();
    let mut socket = UnixSocket::bind(&scratch.location(), OWN).unwrap();
    let (accepted, _client) = tokio::join!(socket.accept(), UnixStream::connect(scratch.location().path));
    let (_, uid) = accepted.unwrap();
    assert_eq!(uid, Some(own_uid()));
}

#[tokio::test]
async fn a_second_agent_on_a_live_socket_is_refused_and_the_first_goes_on() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let first = UnixSocket::bind(&location, OWN).unwrap();
    let refusal = UnixSocket::bind(&location, OWN).unwrap_err();
    assert!(matches!(&refusal, BindError::Live { path } if *path == location.path), "{refusal}");
    assert!(refusal.to_string().starts_with("another agent is running on "), "{refusal}");
    assert!(connects(&location.path));
    drop(first);
    UnixSocket::bind(&location, OWN).unwrap();
}

/// A program that takes no lock, so that only connecting can tell.
#[tokio::test]
async fn whoever_answers_on_the_socket_is_live_lock_or_no_lock() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let other = std::os::unix::net::UnixListener::bind(&location.path).unwrap();
    let refusal = UnixSocket::bind(&location, OWN).unwrap_err();
    assert!(matches!(refusal, BindError::Live { .. }), "{refusal}");
    assert!(connects(&location.path));
    drop(other);
}

#[tokio::test]
async fn a_stale_socket_is_replaced() {
    let scratch = Scratch::new();
    let location = scratch.location();
    leave_stale_socket(&location.path);
    let _socket = UnixSocket::bind(&location, OWN).unwrap();
    assert!(connects(&location.path));
}

#[tokio::test]
async fn only_a_stream_socket_is_ever_removed() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let target = scratch.0.path().join("target");
    leave_stale_socket(&target);
    let obstacles: [(&str, &dyn Fn()); 4] = [
        ("file", &|| fs::write(&location.path, "precious").unwrap()),
        ("directory", &|| fs::create_dir(&location.path).unwrap()),
        ("link", &|| symlink(&target, &location.path).unwrap()),
        ("dangling link", &|| symlink(scratch.0.path().join("nowhere"), &location.path).unwrap()),
    ];
    for (name, put) in obstacles {
        put();
        let before = identity(&location.path).unwrap();
        let refusal = UnixSocket::bind(&location, OWN).unwrap_err();
        assert!(matches!(refusal, BindError::NotASocket { .. }), "{name}: {refusal}");
        assert_eq!(identity(&location.path).unwrap(), before, "{name}");
        fs::remove_file(&location.path).or_else(|_| fs::remove_dir(&location.path)).unwrap();
    }
    assert!(target.exists());

    let datagrams = UnixDatagram::bind(&location.path).unwrap();
    let refusal = UnixSocket::bind(&location, OWN).unwrap_err();
    assert!(matches!(refusal, BindError::NotASocket { .. }), "datagrams: {refusal}");
    drop(datagrams);
}

#[tokio::test]
async fn of_agents_that_start_together_on_a_stale_socket_exactly_one_wins() {
    const AGENTS: usize = 8;
    for _ in 0..20 {
        let scratch = Arc::new(Scratch::new());
        leave_stale_socket(&scratch.location().path);
        let together = Arc::new(Barrier::new(AGENTS));
        let runtime = tokio::runtime::Handle::current();
        let agents: Vec<_> = (0..AGENTS)
            .map(|_| {
                let (scratch, together, runtime) = (Arc::clone(&scratch), Arc::clone(&together), runtime.clone());
                thread::spawn(move || {
                    let _within = runtime.enter();
                    together.wait();
                    UnixSocket::bind(&scratch.location(), OWN)
                })
            })
            .collect();
        let outcomes: Vec<_> = agents.into_iter().map(|agent| agent.join().unwrap()).collect();
        let live = outcomes.iter().filter(|bound| matches!(bound, Err(BindError::Live { .. }))).count();
        assert_eq!((live, outcomes.iter().filter(|bound| bound.is_ok()).count()), (AGENTS - 1, 1), "{outcomes:?}");
        assert!(connects(&scratch.location().path));
    }
}

/// A thread connects as fast as it can; whatever it finds at its first success was there before anyone could connect.
#[expect(clippy::disallowed_methods, reason = "a deadline for a thread outside the runtime")]
#[tokio::test]
async fn mode_and_owner_are_set_before_anyone_can_connect() {
    // Only root can give files away.
    let owner = if own_uid() == 0 { 12_345 } else { own_uid() };
    for wanted in [0o600, 0o660, 0o666, 0o777].repeat(25) {
        let scratch = Scratch::new();
        let location = scratch.location();
        let watcher = {
            let path = location.path.clone();
            thread::spawn(move || {
                let begun = Instant::now();
                while !connects(&path) {
                    assert!(begun.elapsed() < Duration::from_secs(60), "never connected");
                }
                (mode(&path), fs::symlink_metadata(&path).unwrap().uid())
            })
        };
        let socket = UnixSocket::bind(&location, Access { mode: wanted, owner: Some(owner), group: None }).unwrap();
        assert_eq!(watcher.join().unwrap(), (wanted, owner));
        drop(socket);
    }
}

#[tokio::test]
async fn the_socket_is_removed_at_the_end_if_it_is_still_ours() {
    let scratch = Scratch::new();
    let location = scratch.location();
    drop(UnixSocket::bind(&location, OWN).unwrap());
    assert!(!location.path.exists());

    let replaced = UnixSocket::bind(&location, OWN).unwrap();
    fs::rename(&location.path, scratch.0.path().join("aside")).unwrap();
    leave_stale_socket(&location.path);
    drop(replaced);
    assert!(fs::symlink_metadata(&location.path).unwrap().file_type().is_socket(), "it was not ours");

    fs::remove_file(&location.path).unwrap();
    let removed = UnixSocket::bind(&location, OWN).unwrap();
    fs::remove_file(&location.path).unwrap();
    drop(removed);
}

/// A client that connected before the file went, and one after, both get in.
#[tokio::test]
async fn a_socket_whose_file_is_gone_gets_a_new_one_and_loses_no_client() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let mut socket = UnixSocket::bind(&location, Access { mode: 0o620, ..OWN }).unwrap();
    for _ in 0..2 * LISTENERS_MAX {
        let _early = StdUnixStream::connect(&location.path).unwrap();
        fs::remove_file(&location.path).unwrap();
        socket.look_after_file();
        assert_eq!((mode(&location.path), socket.last_error.as_ref()), (0o620, None));
        let _late = StdUnixStream::connect(&location.path).unwrap();
        for _ in 0..2 {
            assert_eq!(socket.accept().await.unwrap().1, Some(own_uid()));
        }
        assert!(socket.listeners.len() <= LISTENERS_MAX);
    }
    drop(socket);
    assert!(!location.path.exists());
}

#[tokio::test]
async fn a_directory_that_is_gone_comes_back_as_it_was() {
    for kind in [Directory::AsFound, Directory::Shared, Directory::Private] {
        let scratch = Scratch::new();
        let location = scratch.location_within("dir", kind);
        let directory = location.path.parent().unwrap();
        fs::create_dir(directory).unwrap();
        fs::set_permissions(directory, fs::Permissions::from_mode(0o750)).unwrap();
        let mut socket = UnixSocket::bind(&location, OWN).unwrap();
        fs::remove_dir_all(directory).unwrap();
        socket.look_after_file();
        assert!(connects(&location.path), "{kind:?}: {:?}", socket.last_error);
        assert_eq!(mode(directory), 0o750, "{kind:?}");
        assert!(matches!(UnixSocket::bind(&location, OWN), Err(BindError::Live { .. })), "{kind:?}");
    }
}

#[tokio::test]
async fn a_replaced_socket_is_rebound_only_once_its_path_is_free() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let mut socket = UnixSocket::bind(&location, OWN).unwrap();
    fs::remove_file(&location.path).unwrap();
    fs::write(&location.path, "precious").unwrap();
    for _ in 0..2 {
        socket.look_after_file();
        assert_eq!(fs::read_to_string(&location.path).unwrap(), "precious");
        assert!(socket.last_error.as_ref().is_some_and(|why| why.contains("is not a stream socket")), "{socket:?}");
    }
    fs::remove_file(&location.path).unwrap();

    // Another agent, which found neither a socket nor a lock.
    fs::remove_file(scratch.0.path().join("agent.sock.lock")).unwrap();
    let other = UnixSocket::bind(&location, OWN).unwrap();
    let theirs = identity(&location.path).unwrap();
    socket.look_after_file();
    assert_eq!(identity(&location.path).unwrap(), theirs);
    assert!(socket.last_error.as_ref().is_some_and(|why| why.contains("another agent is running")), "{socket:?}");
    drop(other);
    socket.look_after_file();
    assert!(connects(&location.path) && socket.last_error.is_none(), "{socket:?}");
}

#[tokio::test]
async fn a_lock_that_was_removed_is_taken_again() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let mut socket = UnixSocket::bind(&location, OWN).unwrap();
    let (file, lock) = (identity(&location.path).unwrap(), scratch.0.path().join("agent.sock.lock"));
    fs::remove_file(&lock).unwrap();
    socket.look_after_file();
    assert!(lock.exists());
    assert_eq!(identity(&location.path).unwrap(), file, "the socket was there all the time");
    fs::remove_file(&location.path).unwrap();
    assert!(
        matches!(UnixSocket::bind(&location, OWN), Err(BindError::Live { .. })),
        "the lock alone keeps others away"
    );
}

#[tokio::test]
async fn a_failed_step_leaves_no_socket_behind() {
    let scratch = Scratch::new();
    let location = scratch.location();
    let refusal = UnixSocket::bind(&location, Access { mode: 0o600, owner: Some(u32::MAX), group: None }).unwrap_err();
    assert!(refusal.to_string().contains("cannot set the owner of"), "{refusal}");
    assert!(!location.path.exists());
}

#[tokio::test]
async fn the_longest_path_is_bound_and_one_byte_more_is_a_clear_error() {
    let scratch = Scratch::new();
    let room = SOCKET_PATH_MAX - scratch.0.path().as_os_str().len() - 1;
    let longest = ListenPath::given(scratch.0.path().join("x".repeat(room)));
    let _socket = UnixSocket::bind(&longest, OWN).unwrap();
    assert!(connects(&longest.path));

    let longer = ListenPath::given(scratch.0.path().join("x".repeat(room + 1)));
    let refusal = UnixSocket::bind(&longer, OWN).unwrap_err();
    assert!(matches!(refusal, BindError::PathTooLong { bytes: 108, .. }), "{refusal}");
    assert!(refusal.to_string().contains("has 108 bytes, the maximum is 107"), "{refusal}");
}

#[tokio::test]
async fn private_and_shared_directories_get_their_modes() {
    let scratch = Scratch::new();
    let private = scratch.location_within("private", Directory::Private);
    let one = UnixSocket::bind(&private, OWN).unwrap();
    assert_eq!(mode(private.path.parent().unwrap()), 0o700);
    let shared = scratch.location_within("shared", Directory::Shared);
    let other = UnixSocket::bind(&shared, OWN).unwrap();
    assert_eq!(mode(shared.path.parent().unwrap()), 0o755);

    // Both are used again as they are.
    drop((one, other));
    UnixSocket::bind(&private, OWN).unwrap();
    UnixSocket::bind(&shared, OWN).unwrap();
}

#[tokio::test]
async fn a_private_directory_that_is_not_ours_alone_is_refused() {
    let scratch = Scratch::new();
    let location = scratch.location_within("dir", Directory::Private);
    let directory = location.path.parent().unwrap();
    let refuses = |why: &str| {
        let refusal = UnixSocket::bind(&location, OWN).unwrap_err();
        assert!(matches!(refusal, BindError::DirectoryNotOurs { .. }), "{refusal}");
        assert!(refusal.to_string().contains(why), "{refusal}");
        assert!(!location.path.exists());
    };

    fs::create_dir(scratch.0.path().join("elsewhere")).unwrap();
    symlink(scratch.0.path().join("elsewhere"), directory).unwrap();
    refuses("is not a directory");
    fs::remove_file(directory).unwrap();

    fs::create_dir(directory).unwrap();
    for open in [0o720, 0o702, 0o777] {
        fs::set_permissions(directory, fs::Permissions::from_mode(open)).unwrap();
        refuses("is writable by other users");
    }
    fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
    UnixSocket::bind(&location, OWN).unwrap();
}

#[tokio::test]
async fn a_private_directory_of_another_user_is_refused() {
    let scratch = Scratch::new();
    let mut location = scratch.location_within("private", Directory::Private);
    // Only root can give a directory away, and every other user finds one of root's.
    if own_uid() == 0 {
        let directory = location.path.parent().unwrap();
        fs::create_dir(directory).unwrap();
        std::os::unix::fs::chown(directory, Some(12_345), None).unwrap();
    } else {
        location.path = "/dev/agent.sock".into();
    }
    let refusal = UnixSocket::bind(&location, OWN).unwrap_err();
    assert!(matches!(refusal, BindError::DirectoryNotOurs { .. }), "{refusal}");
    assert!(refusal.to_string().contains("belongs to another user"), "{refusal}");
    assert!(!location.path.exists());
}

#[tokio::test]
async fn the_first_writable_location_is_used() {
    let scratch = Scratch::new();
    let nowhere = scratch.location_within("missing/deeper", Directory::Shared);
    let not_a_directory = {
        fs::write(scratch.0.path().join("file"), "").unwrap();
        scratch.location_within("file/deeper", Directory::Private)
    };
    let good = scratch.location_within("good", Directory::Private);
    let spare = scratch.location_within("spare", Directory::Private);
    let locations = [nowhere.clone(), not_a_directory.clone(), good.clone(), spare.clone()];
    let socket = UnixSocket::bind_first(&locations, OWN).unwrap();
    assert_eq!(socket.path(), good.path);

    // A live agent is not a reason to start another one elsewhere.
    let refusal = UnixSocket::bind_first(&locations, OWN).unwrap_err();
    assert!(matches!(refusal, BindError::Live { .. }), "{refusal}");
    assert!(!spare.path.exists());

    let refusal = UnixSocket::bind_first(&[nowhere.clone(), not_a_directory], OWN).unwrap_err();
    assert!(matches!(&refusal, BindError::NoLocation { tried } if tried.len() == 2), "{refusal}");
    let refusal = UnixSocket::bind_first(&[nowhere], OWN).unwrap_err();
    assert!(matches!(&refusal, BindError::Refused { .. }), "{refusal}");
    let refusal = UnixSocket::bind_first(&[], OWN).unwrap_err();
    assert!(matches!(&refusal, BindError::NoLocation { tried } if tried.is_empty()), "{refusal}");
}

#[tokio::test]
async fn a_directory_that_cannot_take_the_socket_is_named() {
    let scratch = Scratch::new();
    fs::write(scratch.0.path().join("file"), "").unwrap();
    for (name, why) in [("missing", "does not exist; create it first"), ("file", "is not a directory")] {
        let refusal = UnixSocket::bind(&scratch.location_within(name, Directory::AsFound), OWN).unwrap_err();
        let expected = format!("the directory {} {why}", scratch.0.path().join(name).display());
        assert!(refusal.to_string().ends_with(&expected), "{refusal}");
    }
}

#[tokio::test]
async fn a_path_no_system_can_have_is_an_error() {
    use std::os::unix::ffi::OsStringExt;
    let scratch = Scratch::new();
    let with_zero = std::ffi::OsString::from_vec(b"agent\0.sock".to_vec());
    let refusal = UnixSocket::bind(&ListenPath::given(scratch.0.path().join(with_zero)), OWN).unwrap_err();
    assert!(matches!(refusal, BindError::Refused { .. }), "{refusal}");
    for no_file in ["", "/", ".."] {
        let refusal = UnixSocket::bind(&ListenPath::given(no_file.into()), OWN).unwrap_err();
        assert!(refusal.to_string().ends_with("it does not name a file"), "{refusal}");
    }
}

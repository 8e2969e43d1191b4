"""The client warns about unguarded calls, and only once."""

import os
import subprocess
import sys
import threading
from unittest import mock

import breakerd
from breakerd.call import page
from breakerd.link import reporter

from ..stage import PATIENCE, ROOT, Stage, wait_for

# Runs a command with an empty /run, so that it cannot find the machine's agent at the system socket. Needs root.
WITHOUT_SYSTEM_AGENT = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /run && exec "$0" "$@"']

CALLS = (
    "import os, sys, breakerd\n"
    "os.setuid(65534)\n"
    "client = breakerd.Client(sys.argv[2] or None)\n"
    "for _ in range(int(sys.argv[1])):\n"
    "    with client.service('payments').acquire() as permit: assert not permit.guarded"
)


class Notices(Stage):
    """What programs write to standard error without any set-up of logs."""

    def said(self, calls: int, path: str = "") -> list[str]:
        """Returns the lines logged after making the calls as another user."""
        places = {"XDG_RUNTIME_DIR": "", "TMPDIR": "/nowhere", "BREAKERD_SOCKET": ""}
        # Import first: the user `nobody` may be unable to read the package.
        ended = subprocess.run(
            [*WITHOUT_SYSTEM_AGENT, sys.executable, "-c", CALLS, str(calls), path],
            cwd=ROOT,
            env={**os.environ, **places},
            capture_output=True,
            text=True,
            check=False,
        )
        self.assertEqual(ended.returncode, 0, ended.stderr)
        return ended.stderr.splitlines()

    def test_a_socket_that_may_not_be_opened_is_named_with_what_to_do(self) -> None:
        agent = self.agent()
        agent.socket.chmod(0)
        (notice,) = self.said(30, str(agent.socket))
        for part in (str(agent.socket), "Permission denied", "group", "mode"):
            self.assertIn(part, notice)

    def test_a_named_socket_that_nobody_listens_on_is_said_at_the_first_call(self) -> None:
        for calls in (1, 30):
            (notice,) = self.said(calls, "/nowhere/agent.sock")
            self.assertIn("/nowhere/agent.sock", notice)

    def test_a_host_without_an_agent_is_said_after_some_calls(self) -> None:
        self.assertEqual(self.said(1), [])
        (notice,) = self.said(30)
        self.assertIn("start `breakerd`", notice)


class Strangers(Stage):
    """In a user namespace all unmapped users share one uid, which may equal the client's."""

    def test_a_directory_of_somebody_with_the_same_number_is_not_ones_own(self) -> None:
        as_nobody = [*WITHOUT_SYSTEM_AGENT, "unshare", "--user", "--map-user=65534"]
        agent = self.agent()
        agent.folder.chmod(0o755)
        directory = agent.folder / "breakerd-65534"
        directory.mkdir()
        os.link(agent.socket, directory / "agent.sock")
        program = f"import breakerd; print(breakerd.Client(deadline={PATIENCE}).service('payments').acquire().guarded)"
        places = {"XDG_RUNTIME_DIR": "", "TMPDIR": str(agent.folder), "BREAKERD_SOCKET": ""}
        for owner, guarded in ((0, "True\n"), (64_321, "False\n")):
            os.chown(directory, owner, -1)
            said = subprocess.check_output(
                [*as_nobody, sys.executable, "-c", program], cwd=ROOT, env={**os.environ, **places}, text=True
            )
            self.assertEqual(said, guarded, f"of {owner}")


class Quiet(Stage):
    """The overhead of an idle process."""

    def test_an_idle_process_never_wakes_up(self) -> None:
        waits: list[float | None] = []
        lock = threading.Lock()

        def acquire(timeout: float = -1) -> bool:
            waits.append(None if timeout < 0 else timeout)
            return lock.acquire(timeout=timeout)

        recording = mock.Mock(Lock=lambda: mock.Mock(acquire=acquire, release=lock.release))
        with mock.patch.object(reporter, "threading", recording), mock.patch.object(page, "IDLE_MAX", 0.02):
            agent = self.agent()
            client = self.client(agent)
            service = client.service("payments")
            first = self.by_page(service)
            unread = service.call(lambda: (item for item in "ab"))
            wait_for("the thread to sleep", lambda: service.placed is None and waits[-1] is None)
            self.assertEqual(list(unread), ["a", "b"])
            agent.counted("payments", first + 1)
            wait_for("the thread to sleep again", lambda: waits[-1] is None)


class Reasons(Stage):
    """Refusals by the page, with reasons fetched from the agent."""

    def test_it_is_asked_once_for_each_refusal(self) -> None:
        agent = self.agent("failure_threshold: 1, recovery_timeout: 10m")
        client = self.client(agent)
        service = client.service("payments")
        self.by_page(service)
        service.acquire().failure("http_503")

        def reason() -> str:
            try:
                service.acquire().cancel()
            except breakerd.Rejected as rejected:
                return rejected.reason
            return ""

        asked = mock.Mock(side_effect=client.ask_why)
        with mock.patch.object(client, "ask_why", asked):
            wait_for("a refusal", reason)
            self.assertEqual({reason() for _ in range(50)}, {"1 failure in a row (limit 1)"})
        self.assertEqual(asked.call_count, 1)

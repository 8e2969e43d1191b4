"""The README's first program, and the files that the package carries."""

import os
import socket
import subprocess
import sys

from ..stage import PATIENCE, ROOT, Stage
from ..windows import WIDEN


class Package(Stage):
    def test_the_agent_counts_the_call_of_the_readmes_first_example(self) -> None:
        agent = self.agent()
        example = (ROOT / "README.md").read_text().split("```python\n")[1].split("```")[0]
        self.assertIn("127.0.0.1:9000", example)
        environment = {"PATH": os.defpath, "BREAKERD_SOCKET": str(agent.socket), "PYTHONDONTWRITEBYTECODE": "1"}
        # Only the port changes, to one that this test holds and that refuses connections.
        with socket.socket() as held:
            held.bind(("127.0.0.1", 0))
            command = [sys.executable, "-c", WIDEN + example.replace(":9000", f":{held.getsockname()[1]}")]
            ended = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=PATIENCE)
        self.assertEqual(ended.returncode, 0, ended.stderr)
        self.assertRegex(ended.stdout, "^failed: .*refused")
        window = agent.counted("payments", 1)["window"]
        self.assertEqual((window["total"], window["failed"]), (1, 1))

    def test_the_licence_is_that_of_the_repository(self) -> None:
        """It is a copy, because an sdist would keep a link to the outside, and could then not be unpacked."""
        self.assertEqual((ROOT / "LICENSE").read_text(), (ROOT.parent.parent / "LICENSE").read_text())

"""The page `agent/docs/flask.md` shows the code of the example."""

import re
import unittest

from ..flask_stage import EXAMPLE
from ..stage import ROOT


class Page(unittest.TestCase):
    def test_its_code_equals_the_files(self) -> None:
        blocks = re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / "../../agent/docs/flask.md").read_text())
        self.assertEqual(blocks, [(EXAMPLE / name).read_text() for name in ("shop.py", "gunicorn.conf.py")])

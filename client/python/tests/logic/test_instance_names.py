"""An instance's name has no part of its password or key, and differs between hosts."""

import hashlib
import json
import random
import re
import unittest
from collections.abc import Callable

from breakerd.base.addresses import PAIRS_MAX
from breakerd.choose.instances import COMPARED_MAX, Instances

from ..stage import ROOT


def escaped(password: str) -> str:
    return re.sub(r"""([\\'"{\s])""", r"\\\1", password)


def doubled(closer: str) -> Callable[[str], str]:
    return lambda password: password.replace(closer, closer * 2)


def without(characters: str) -> Callable[[str], str]:
    return lambda password: "x" + "".join(character for character in password if character not in characters)


def random_password(generator: random.Random) -> str:
    return "".join(generator.choices(FRAGMENTS, k=generator.randint(1, 8)))


def entries(form: str, password: str) -> list[str]:
    return [form.replace("<host>", host).replace("<password>", password) for host in HOSTS]


def names_of(*offered: str) -> list[str]:
    instances = Instances()
    return [instances.at(offered, index).name for index in range(len(offered))]


class InstanceNames(unittest.TestCase):
    def test_names_are_those_of_all_libraries(self) -> None:
        for case in TABLE["cases"]:
            self.assertEqual(names_of(case["given"]), [case["name"]])
        for case in TABLE["lists"]:
            self.assertEqual(names_of(*case["given"]), case["names"])
        self.assertEqual(names_of("\ud800" + "ö" * 100), ["_" + "ö" * 63])

    def test_only_the_first_entries_are_compared(self) -> None:
        for before, name in ((COMPARED_MAX - 1, f"unnamed-{COMPARED_MAX + 1}"), (COMPARED_MAX, "db")):
            self.assertEqual(names_of(*map(str, range(before)), "a@db", "b@db")[-1], name)

    def test_a_random_password_can_only_replace_a_name_with_a_position(self) -> None:
        generator = random.Random(1)
        for form, quote in FORMS:
            usual, shown = names_of(*entries(form, "x")), 0
            for _ in range(PASSWORDS):
                offered = entries(form, quote(random_password(generator)))
                names = names_of(*offered)
                self.assertEqual(len(set(names)), len(HOSTS), offered)
                for index, name in enumerate(names):
                    self.assertIn(name, (usual[index], f"unnamed-{index + 1}"), offered[index])
                shown += names[0].count(HOSTS[0])
            self.assertGreater(shown, PASSWORDS / 10, form)

    def test_a_url_is_named_by_its_host_and_the_hash_of_any_path(self) -> None:
        generator = random.Random(1)
        for start in ("https://api.example.com", "WSS://api.example.com", "api.example.com", "10.0.0.5:8080", "localhost"):
            for _ in range(PASSWORDS):
                path = f"v3/{without('?#(')(random_password(generator))}x"
                name = f"{start.rpartition('/')[2]}~{hashlib.sha256(path.encode()).hexdigest()[:8]}"
                self.assertEqual(names_of(f"{start}/other/path", f"{start}/{path}/")[1], name, path)

    def test_a_list_with_too_many_pairs_is_not_read(self) -> None:
        for pairs, name in ((PAIRS_MAX, "db"), (PAIRS_MAX + 1, "unnamed-1")):
            self.assertEqual(names_of("host=db" + " a=b" * (pairs - 1)), [name])


TABLE = json.loads((ROOT / "../../tests/data/instance_names.json").read_bytes())
PASSWORDS = 200  # For each form.
HOSTS = ("db-1", "db-2", "a" * 130 + "1", "a" * 130 + "2")
FRAGMENTS = (
    *"#?/@=;:&,(){}[]'\"\\ \tö",
    *("secret", "5432", "://", "a=b", " host=", ";Server=", "&host=", "?password=", " dbname=", ";Database=", "(HOST="),
)
# Each form comes with the quoting that its drivers need. Credentials before an `@` get none.
FORMS: tuple[tuple[str, Callable[[str], str]], ...] = (
    ("postgresql://app:<password>@<host>/shop", str),
    ("redis://:<password>@<host>:6379", str),
    ("mongodb://app:<password>@db-0:27017,<host>:27017/shop?replicaSet=eu", str),
    ("https://app:<password>@<host>", str),
    ("postgresql://<host>/shop?user=app&password=<password>", without("&")),
    ("postgresql://<host>:5432/shop?password=<password>&user=app", without("&")),
    ("postgresql://app:x@<host>/shop?sslpassword=<password>", without("&")),
    ("postgresql:///shop?password=<password>&host=<host>", without("&")),
    ("jdbc:mysql://app:<password>@<host>:3306/shop", str),
    ("jdbc:postgresql://<host>:5432/shop?password=<password>", without("&")),
    ("jdbc:sqlserver://<host>:1433;password={<password>};databaseName=shop", doubled("}")),
    ("jdbc:sqlserver://;password=<password>;serverName=<host>", without(";")),
    ("jdbc:oracle:thin:app/<password>@<host>:1521:shop", str),
    ('jdbc:oracle:thin:app/"<password>"@(DESCRIPTION=(ADDRESS=(HOST=<host>)(PORT=1521)))', str),
    ("app/<password>@<host>:1521/shop", str),
    ("app:<password>@tcp(<host>:3306)/shop?parseTime=true", str),
    ("host=<host> user=app password=<password>", escaped),
    ("password=<password> host=<host>", escaped),
    ("user = app password = '<password>' host = <host> port = 5432", escaped),
    ("Server=<host>;User Id=app;Password=<password>", without(";")),
    ("Password=<password>;Server=<host>", without(";")),
    ('User Id=app;Password="<password>";Data Source=<host>,1433', doubled('"')),
    ("Driver={SQL Server};PWD={<password>};Server=<host>", doubled("}")),
)

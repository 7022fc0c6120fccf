"""Loads the rows of the tutorials (commands.txt) and their deviations (deviations.json), and tracks which ones a run has used."""

import contextlib
import itertools
import json
import pathlib
import re
import textwrap

from process import Failed

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]


class Document:
    """One tutorial: its rows with their commands, its deviations, and the commands that have run."""

    def __init__(self, name, rows, deviations):
        self.name, self.rows = name, rows
        self.settings = deviations.get("settings", {})
        self.left_out = deviations.get("left out", {})
        self.elsewhere = deviations.get("elsewhere", {})
        self.changes = deviations.get("changes", [])
        self.ran = {}
        self.used = set()
        self.row = None

    def here(self, text):
        """Applies the deviations of the current row to a text of the tutorial."""
        for number, change in enumerate(self.changes):
            if self.row in change["rows"] and change["shown"] in text:
                self.used.add((number, self.row))
                text = text.replace(change["shown"], change["here"])
        return text

    def did(self, command):
        if self.row:
            self.ran[self.row].append(" ".join(command.split()))

    def faults(self):
        """Yields the mismatches between the run and the lists. Call it after the whole tutorial has run."""
        for row, commands in self.rows.items():
            if row in self.left_out:
                if row in self.ran:
                    yield f"row {row} ran and is listed as left out"
            elif row in self.elsewhere:
                file, _, test = self.elsewhere[row].partition(": ")
                text = (ROOT / file).read_text()
                yield from (f"row {row}: {file} does not have this: {piece}" for piece in [test, *commands] if piece not in text)
            elif row not in self.ran:
                yield f"row {row} was not run: {commands or 'see commands.txt'}"
            else:
                yield from (f"row {row}: this was not run as printed: {command}" for command in commands
                            if not any(" ".join(command.split()) in ran for ran in self.ran[row]))
        order = list(self.rows)
        yield from (f"row {after} was begun before row {before}" for after, before in itertools.pairwise(self.ran)
                    if order.index(after) > order.index(before))
        for number, change in enumerate(self.changes):
            yield from (f"row {row} shows no {change['shown']!r}, which is listed as changed there" for row in change["rows"]
                        if (number, row) not in self.used)


def load():
    """All documents by name."""
    deviations = json.loads((HERE / "deviations.json").read_text())
    documents = {}
    for line in (HERE / "commands.txt").read_text().splitlines():
        if line.startswith("== "):
            name = line.removeprefix("== ").partition(":")[0]
            rows = {}
            documents[name] = Document(name, rows, deviations.get(name, {}))
        elif line and not line.startswith("#"):
            number, _, what = line.partition(" ")
            commands = rows.setdefault(number, [])
            if what.lstrip().startswith("$ "):
                commands.append(what.lstrip()[2:])
    return documents


DOCUMENTS = load()
# The current tutorial; only one runs at a time.
running = None


def begin(name):
    global running
    running = DOCUMENTS[name]
    return running


@contextlib.contextmanager
def row(number):
    """Attributes the commands in the `with` block to this row of the tutorial."""
    assert str(number) in running.rows, f"{running.name} has no row {number}"
    before, running.row = running.row, str(number)
    running.ran.setdefault(running.row, [])
    yield
    # After a failure the row stays, for the report.
    running.row = before


def expect(result, text, names=None, status=0, any_order=False):
    """Compares a command's output with the tutorial's. `names` maps the parts that vary between runs to regular expressions; the function
    returns their actual values. `any_order` ignores the order of lines."""
    names = names or {}
    shown = running.here(textwrap.dedent(text)).strip("\n")
    said = (result.stdout + result.stderr).rstrip("\n")
    orders = itertools.permutations(shown.split("\n")) if any_order else [shown.split("\n")]
    for lines in orders:
        match = re.fullmatch(pattern("\n".join(lines), names), said)
        if match and result.status == status:
            return {name: match.groupdict().get(f"n{number}") for number, name in enumerate(names)}
    raise Failed(f"{result}\n--- expected (status {status}):\n{shown}")


def contains(text, piece):
    """For logs, of which a document shows a part."""
    piece = running.here(piece)
    if piece not in text:
        raise Failed(f"{piece!r} is not in:\n{text}")


def pattern(text, names):
    """Builds a regular expression for the text. A name that occurs twice must match the same value."""
    if not names:
        return re.escape(text)
    numbers = {name: f"n{number}" for number, name in enumerate(names)}
    pieces = re.split(f"({'|'.join(map(re.escape, names))})", text)
    met = set()
    for position, piece in enumerate(pieces):
        if position % 2 == 0:
            pieces[position] = re.escape(piece)
        else:
            pieces[position] = f"(?P={numbers[piece]})" if piece in met else f"(?P<{numbers[piece]}>{names[piece]})"
            met.add(piece)
    return "".join(pieces)

"""The commands of docs/kubernetes.md, typed on a control-plane machine."""

import pathlib
import re

from process import Failed
from namespaces import Machine

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs/kubernetes.md"


class Page:
    """The blocks marked `sh control-plane`, by the heading above them."""

    def __init__(self) -> None:
        self.blocks: dict[str, list[str]] = {}
        self.typed = 0
        for section in re.split(r"^## ", PAGE.read_text(), flags=re.M)[1:]:
            self.blocks[section.partition("\n")[0]] = re.findall(r"^```sh control-plane\n(.*?)^```$", section, flags=re.M | re.S)

    def type(self, heading: str, *machines: Machine) -> None:
        """Each block must succeed on every machine before the next one, as a whole and in every line that isn't a condition."""
        for block in self.blocks[heading]:
            for machine in machines:
                result = machine.sh(f"set -e\n{block}")
                if result.status != 0:
                    raise Failed(f"{PAGE.name}, {heading}, on {machine.name}: {result}")
                self.typed += 1

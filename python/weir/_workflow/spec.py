"""A generated workflow with its code and source map."""

from __future__ import annotations

import linecache
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from weir._workflow import yamlformat
from weir._workflow.function import Location


@dataclass(frozen=True)
class Spec:
    """A generated workflow: the in-memory equivalent of the files that `weir submit` reads."""

    name: str  # the file name
    text: str
    # The base of relative paths, and the code directory of commands. If None, commands get only `files`.
    directory: Path | None
    # In-memory source files by path.
    files: Mapping[str, str] = field(default_factory=dict)
    # The source map: the location in user code of each line of `text`.
    locations: list[Location | None] = field(default_factory=list)

    def explain(self, message: str) -> str:
        """Translate the YAML locations in an error message to lines of the user's Python code."""
        lines: list[str] = []
        has_excerpts = re.search(r"^  +\d+ \| ", message, re.MULTILINE)  # The refusal of a credential has none.
        for line in message.split("\n"):
            found = re.match(re.escape(self.name) + r":(\d+):\d+: ", line)
            location = self.locations[int(found[1]) - 1] if found and 0 < int(found[1]) <= len(self.locations) else None
            if found and location:
                lines.append(f"{location}: {line[found.end() :]}")
                if has_excerpts and (code := linecache.getline(location.file, location.line).rstrip()):
                    lines.append(f"  {location.line} | {code.strip()}")
            elif not lines or not re.match(r"  +\d* \| ", line):  # Drop excerpts of the generated YAML, which the user has not seen.
                lines.append(line)
        return "\n".join(lines)

    def save(self, folder: str | os.PathLike[str]) -> Path:
        """Write the workflow and its notebook code to a directory, and return the workflow's path."""
        for name, text in {**self.files, self.name: self.text}.items():
            path = Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
        return Path(folder, self.name)


class Workflow(Protocol):
    """A `@weir.workflow` function, as far as a submission needs it."""

    def spec(self) -> Spec: ...


def for_script(path: Path) -> Spec:
    """Return the workflow whose only step runs a script. Its work directory is the output `files`."""
    name = re.sub(r"[^a-z0-9]+", "-", path.stem.lower()).strip("-")[:60] or "script"
    command = yamlformat.flow(["python3", "-m", "weir", path.name])
    head = f"apiVersion: weir/v1\nkind: Workflow\nname: {name}\n\nsteps:\n  {name}:\n    operator: command\n"
    return Spec(f"{path.stem}.yaml", f"{head}    with: {{command: {command}, files: {{files: .}}}}\n", path.parent)


class DefinitionError(TypeError):
    """A workflow definition is invalid. The message starts with the location in user code."""

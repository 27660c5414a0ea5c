"""What the runtimes for saved models share: a setting in a model's files is applied, refused or reported."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence

import torch

from weir._task import messages

SETTING = "saved_settings"  # foreign.SavedSetting in Go
TOLERANCE = 1e-5


class Report:
    """Collects what a runtime finds in a model's files.

    A version keeps its predictions. One that was registered before its settings were applied therefore still ignores them,
    and has a defect. Weir then passes an empty SETTING.
    """

    def __init__(self, settings: Mapping[str, str]) -> None:
        self.is_strict = settings.get(SETTING) != ""
        self.is_registered = bool(settings.keys() - {SETTING})
        self.notes: list[str] = []
        self.warnings: list[str] = []
        self.defects: list[str] = []
        self._depends_on_rule = False

    @property
    def verifies(self) -> bool:
        """Whether to compare the model with the result of its library's own loader."""
        return self.is_strict and not self.is_registered

    def applies(self, names: Sequence[str], *, are_known: bool = True) -> bool:
        """Report whether to apply some settings. Ignoring them is a defect if they are known to affect the predictions."""
        if names and self.is_strict:
            self._depends_on_rule = True
        elif names:
            problems = self.defects if are_known else self.warnings
            problems.append(
                f"predictions may be wrong: this version ignores {', '.join(names)}; "
                "push the model again, or export it in a new run, which applies or refuses each setting"
            )
        return bool(names) and self.is_strict

    def unchecked(self, names: Sequence[str], reason: str, remedy: str) -> None:
        """Warn of unknown settings whose effect cannot be checked."""
        if names:
            self.warnings.append(f"predictions may be wrong: Weir ignores {', '.join(names)}, and {reason}; {remedy}")

    def add_to(self, description: messages.LoadResponse) -> messages.LoadResponse:
        if self._depends_on_rule:  # Other models keep their digest, and a format that earlier releases read.
            description["settings"] = description["settings"] | {SETTING: "applied"}
        description["notes"] = self.notes
        description["warnings"] = self.warnings
        description["defects"] = self.defects
        return description


def describe(file: str, key: str, value: object) -> str:
    """Return the name of a setting for a message."""
    return f"{key}={json.dumps(value)[:80]} in {file}"


def agree(own: torch.Tensor, library: torch.Tensor) -> bool:
    """Report whether two results are equal but for rounding."""
    return own.shape == library.shape and torch.allclose(own.double(), library.double(), TOLERANCE, TOLERANCE, equal_nan=True)

"""Continue from a checkpoint that other code has saved. Every changed setting is applied, or refused by name.

The audit's digests at the loop's entry show what the setups differ in. What the loop itself does differently shows in the replay.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from typing import NoReturn

from weir.reproducible import agent, hyperparameters
from weir.reproducible.audit.changes import Change, Effect
from weir.reproducible.contents import Contents
from weir.reproducible.journal import Journal
from weir.reproducible.ranks import Ranks
from weir.reproducible.records import Checkpoint

_MAX_LOGGED = 200


class Revision:
    """Create it at the entry of the checkpoint's loop. Its methods are collectives, and end the process to refuse the fork."""

    def __init__(self, contents: Contents, saved: Checkpoint, ranks: Ranks, journal: Journal) -> None:
        self._contents = contents
        self._saved = saved
        self._ranks = ranks
        self._journal = journal
        self._step = agent.plan()["revised_after"]
        self._hyperparameters = hyperparameters.find(contents.objects())

    def check_fit(self) -> None:
        """Refuse a model that cannot take the saved weights."""
        names = _names(self._contents.changes(self._saved, is_restored=False), Effect.MISFIT)
        self._refuse_if(names and f"the saved weights do not fit {names}; keep the model's shapes and names")

    def apply(self) -> None:
        """Complete the restore with the new settings, and report them."""
        self._contents.keep_settings(self._saved)
        changes = self._contents.changes(self._saved, is_restored=True)
        updates = [text for each in self._hyperparameters for text in each.apply(changes)]
        if self._ranks.rank == 0:  # The messages can list only a few.
            for change in changes[:_MAX_LOGGED]:
                agent.log(f"changed: {change}")
        overwritten = _names(changes, Effect.OVERWRITTEN)
        self._refuse_if(overwritten and f"the restore would overwrite {overwritten}; assign the new value within the loop instead")
        schedulers = _names(filter(Change.is_of_scheduler, changes), Effect.DROPPED)
        self._refuse_if(schedulers and f"the learning rate would stay where {schedulers} has left it; keep its class and name")
        departures = "; ".join(self._departures(changes, updates))
        if not agent.plan().get("accepts_changes"):
            self._refuse_if(departures and f"{departures}; to continue all the same, fork with --accept-changes")
        elif departures:
            self._warn(f"after step {self._step}, {departures}")
        if applied := _names(changes, Effect.APPLIED):
            self._warn(f"these changes apply from step {self._step + 1} on: {applied}")

    def _departures(self, changes: Sequence[Change], updates: Sequence[str]) -> Iterable[str]:
        """Yield the reasons why the result cannot be that of a fresh run of the new code."""
        if updates:
            yield f"the optimizer or its schedule has changed, so {_join(updates)}"
        if superseded := _names(changes, Effect.SUPERSEDED):
            yield f"the checkpoint's state replaces the new initial value of {superseded}"
        dropped = [str(change) for change in changes if change.effect is Effect.DROPPED] + self._contents.missing_parts(self._saved)
        if dropped:
            yield f"the new code loses the state of {_join(dropped)}"

    def _warn(self, text: str) -> None:
        if self._ranks.rank == 0:
            agent.warn(text)

    def _refuse_if(self, problem: str) -> None:
        if problem := next(filter(None, self._ranks.gather(problem)), ""):
            refuse(problem, self._ranks, self._journal)


def refuse(problem: str, ranks: Ranks, journal: Journal) -> NoReturn:
    """Fail the fork without a restart. It is a collective."""
    refusal = f"the fork cannot continue after step {agent.plan()['revised_after']}: {problem}"
    journal.record_refusal(refusal)
    agent.log(refusal)
    ranks.barrier()
    os._exit(1)  # The script could catch an exception, and publish untrained weights.


def _names(changes: Iterable[Change], effect: Effect) -> str:
    return _join(str(change) for change in changes if change.effect is effect)


def _join(texts: Iterable[str]) -> str:
    return ", ".join(agent.abridged(list(dict.fromkeys(texts))))

"""The shape of one rank's checkpoint. The keys are part of the format, and a release ignores those that it does not know."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypedDict

if TYPE_CHECKING:
    import torch

    from weir.reproducible import outputs, renames
    from weir.reproducible.audit.record import Record
    from weir.reproducible.loaders import persistent, skipping
    from weir.reproducible.modelfiles import Weights
    from weir.reproducible.saver import state

RandomStates = dict[str, object]  # by the name of a generator


class PassStart(TypedDict):
    """The state in which a pass over some loaders began. A path names a component of a loader."""

    random: RandomStates
    counters: list[tuple[str, str, int]]  # a path, an attribute and its value
    generators: list[tuple[str, str, str]]  # a path, an attribute and its device
    persistent: list[str]  # the paths of loaders whose workers were running
    workers: dict[str, persistent.Saved]  # Release 1.1.0 lacks it.
    own: dict[str, Any]  # the state_dict of the script's readers, by path


class SavedPosition(TypedDict):
    start: PassStart
    marks: dict[int, RandomStates]  # before some fetches, by index
    index: int
    # Release 1.1.0 lacks these two.
    targets: dict[int, skipping.Target | str | None]  # by the number of a source
    workers: dict[str, persistent.Saved]


class _AnyLoop(TypedDict):
    number: int  # counts the earlier loops in the same iteration of the outer loop
    position: SavedPosition
    driver: Any  # the result of Loop.describe


class SavedLoop(_AnyLoop, total=False):
    state: dict[str, Any]  # in format 1


class Checkpoint(TypedDict, total=False):
    """Format 1 has `loops` and `files`. Format 2 has the others too, except as noted."""

    loops: list[SavedLoop]  # from the outermost to the innermost
    files: outputs.Saved
    seconds: float  # that its steps took
    obstacle: str  # why starting over would be unsafe or useless
    unfinished: list[str]  # the files that another thread was writing
    state: state.Saved
    audit: Record
    lost_in_workers: set[str]
    names: renames.Names
    pending_loss: torch.Tensor | None  # only if a backward pass has followed the last update
    # Release 1.2.0 and earlier lack these.
    scores: dict[str, list[tuple[Weights, int, float] | tuple[Weights, int, float, int]]]
    shared_tags: dict[str, list[str]]
    model_saves: dict[str, int]  # scores.saves

"""Messages about loop behavior that Weir cannot honor. As warnings, they appear in the replica's log and in the run's notes."""

from __future__ import annotations

import enum
import json
import os
import warnings
from collections.abc import Sequence
from pathlib import Path

from weir._task import lost
from weir._task.optimizers import Values

_RESUMED = "the loop resumed from a stored step"  # after a failure, or in a fork or an inspection
_DIFFERS = "so the result can differ from that of an uninterrupted run"


class Note(enum.Enum):
    """A warning or an error. A member's position is the index of its flag in the parameter vector, so add new members at the end."""

    RANDOM = (
        f"{_RESUMED} and draws random numbers, {_DIFFERS}; "
        "use opt.steps(n, seed=0) or opt.batches(loader) with the global generators, or seed your generators from the step"
    )
    LOADER = f"{_RESUMED} and its DataLoader may not have resumed at the same batch, {_DIFFERS}; use opt.batches(loader)"
    MODULE = f"{_RESUMED} and changes parameters or buffers that Weir does not store, {_DIFFERS}; call opt.keep(module) before the loop"
    STATE = (
        f"{_RESUMED} and the state of a scheduler or of an object passed to opt.keep could not be restored, {_DIFFERS}; "
        "create schedulers before the loop, pass them to opt.keep, and make sure that their state_dict can be pickled"
    )
    STEPS = f"{_RESUMED} and calls opt.step() more than once per iteration, {_DIFFERS}; call it once"
    DISAGREEMENT = (
        "the replicas disagree on hyperparameters, frozen parameters, training mode or writes to parameters; the hyperparameters and "
        "writes of replica 0 were used; derive them only from the step and from values that all replicas share"
    )
    UNTRAINED = (
        "parameters that were unfrozen or added to the optimizer during the loop cannot be trained; "
        "wrap a torch.optim optimizer whose groups contain them from the start, and freeze them with requires_grad_(False)"
    )
    SETTINGS = (
        "the loop changed an optimizer setting that is fixed once training starts; "
        "wrap a torch.optim optimizer, and enable momentum, amsgrad or centered before the loop"
    )
    CUSTOM = (
        "the optimizer has its own step method or step hooks, but the servers apply only the algorithm of torch.optim; "
        "move that code into the loop, around opt.step(), or run the script as a gang (see docs/guides/distributed-scripts.md)"
    )
    OPTIMIZER_STATE = (
        "the optimizer's state (moments, step counts) is on the parameter servers and starts at zero; "
        "it is not in the attribute state or in state_dict(), and state that the script loads, creates, clears or changes has no effect"
    )
    PRECISION = "parameters that are not float32 are stored and updated in float32, so they are rounded differently than in PyTorch"
    LAST_WRITE = (
        "the loop wrote to parameters after its last opt.step(); the script sees these values, but the step outputs "
        "'model' and 'digest' do not include them; save the state_dict in the script and list the file under 'files'"
    )
    EDITION = (
        "this run uses the training rules of an older release (edition 1 or 2), "
        "which ignore schedulers, opt.keep and writes to parameters, and do not store buffers; "
        "upgrade the cluster and submit a new run"
    )
    RESTART = (
        f"{_RESUMED}; restored: parameters, optimizer state, hyperparameters, buffers and training mode of the "
        "trained modules, schedulers and the objects of opt.keep; not restored: gradients, the last loss, and other Python variables and "
        "objects, such as counters, running losses and best scores; if the loop or its outputs depend on those, derive them from the "
        "step, or update them before opt.step() in an object that is passed to opt.keep"
    )
    CARRIED = (
        f"{_RESUMED} and carries gradients across opt.step(), which are not stored, {_DIFFERS}; "
        "call opt.zero_grad() in every iteration, and accumulate gradients by several backward() calls before one opt.step()"
    )
    PLATEAU = (
        f"{_RESUMED} and has a ReduceLROnPlateau; if its metric is a training loss, that loss was not restored, "
        f"{_DIFFERS}; a validation loss that is computed after opt.step() is not affected"
    )
    CLIPPING = (
        "the loop changes gradients after backward(), as clip_grad_norm_ and clip_grad_value_ do; each replica changed its own gradient, "
        "whereas with DistributedDataParallel the change applies to the mean; to clip the norm of the mean gradient, remove the call "
        "and set clip_norm in the replicate step"
    )
    FROZEN = (
        "the optimizer's groups contain frozen parameters, which are exchanged in every step in case the loop unfreezes them; "
        "if it does not, pass only the trainable ones, as in AdamW(p for p in net.parameters() if p.requires_grad)"
    )
    NONDETERMINISTIC = (
        "the script uses a GPU operation for which PyTorch has no deterministic algorithm, so the result is not bit-for-bit "
        "reproducible; PyTorch's warning in the log names the operation"
    )
    LOOPS = (
        "the script resumed after its first loop, and reran the code between the finished loops with the newest parameters; if that "
        "code keeps a history or a best model, stops early, or creates a scheduler, the result can differ from that of an "
        "uninterrupted run; keep such state and the last epoch that it has seen in opt.keep, and skip that code for epochs up to that one"
    )
    REENTERED = (
        "a loop was left early and entered again, so it continued where it had stopped and ran its steps only once in all; "
        "to run all steps each time, let the loop end without break, zip or islice"
    )
    KEPT = (
        "the state of an object in opt.keep differs between the replicas, but they share it: every step replaces it with that of "
        "replica 0, or a module's with the mean; if each replica has its own, as a data reader does, "
        "call opt.keep(object, per_replica=True)"
    )
    SECOND_OPTIMIZER = (
        "the loop steps a second optimizer, which uses only its replica's gradient; a restart loses its state, and its parameters unless "
        "their module is in opt.keep, and the outputs 'model' and 'digest' omit them; use one optimizer with several parameter groups, "
        "or run the script as a gang (see docs/guides/distributed-scripts.md)"
    )
    SEED = (
        "the script has set a seed, but opt.batches replaces it with its default of 0 for shuffling, random transforms and dropout; "
        "pass the seed, as in opt.batches(loader, seed=1), or seed=0 to keep this result"
    )
    SCHEDULE = (
        "a learning rate schedule is sized by len(loader), but the replicas share the loader's batches, so the schedule is 'replicas' "
        "times as long as the job and stops before its end; size it by len(opt.batches(loader, epochs))"
    )
    UNSEEDED = (
        "the script has set no seed, and its initial parameters were replaced by those that replica 0 drew when the training first "
        "started; whatever else it drew or derived before the loop, such as a random split or a copy of the parameters, was not replaced, "
        "and so differs between replicas or from that start; call torch.manual_seed with the same seed in every replica before the setup"
    )


STATE_WRITTEN = (
    "the script loads, creates or clears the optimizer's state (moments, step counts), which is on the parameter servers and cannot "
    "be set; remove that code, since Weir resumes the loop itself, or run the script as a gang (see docs/guides/distributed-scripts.md)"
)

UNPICKLABLE_SCHEDULER = (
    "the scheduler's state_dict cannot be pickled, so a restart would lose its position in the schedule; leave out what cannot be "
    "pickled, such as a lambda, or set accept_lost_state in the replicate step if the rate depends only on the step"
)

# The cause and the remedy of each loss of state that can be proved.
_LOSSES = {
    Note.LOADER: ("its DataLoader did not resume at the same batch", "use opt.batches(loader)"),
    Note.MODULE: ("updates parameters or buffers that Weir does not store", "call opt.keep(module) before the loop"),
    Note.STATE: (
        "the state of a scheduler or of an object passed to opt.keep was not restored",
        "create schedulers before the loop, pass them to opt.keep, and let every state_dict depend only on the training",
    ),
    Note.STEPS: ("skipped the rest of an iteration that calls opt.step() more than once", "call it once"),
    Note.CARRIED: (
        "carries gradients across opt.step(), which are not stored",
        "call opt.zero_grad() in every iteration, and accumulate gradients by several backward() calls before one opt.step()",
    ),
}

FLAGS = 32  # elements of the parameter vector that are reserved for flags
_ALL = list(Note)


class Notes:
    """The notes of all replicas. Each has a flag in the parameter vector, so it survives restarts and reaches replica 0."""

    def __init__(self, refuses_loss: bool = False) -> None:
        self.refuses_loss = refuses_loss
        self._known: set[Note] = set()
        self._own: list[str] = []  # texts without a flag
        self._new: list[str] = []

    def __contains__(self, note: Note) -> bool:
        return note in self._known

    def add(self, note: Note) -> None:
        """Report a note once."""
        if note in self._known:
            return
        self._known.add(note)
        self._report(note.value)

    def add_loss(self, note: Note) -> None:
        """Stop a loop that has provably lost state. If its step accepts that, report the note."""
        if self.refuses_loss:
            cause, remedy = _LOSSES[note]
            raise lost.error(f"{_RESUMED} and {cause}", remedy)
        self.add(note)

    def add_appended(self, paths: Sequence[str]) -> None:
        """Report the output files, if any, to which a rerun iteration has appended text after opt.step()."""
        text = (
            f"{', '.join(paths)}: {_RESUMED}, reran that step with newer parameters, and appended to this output after opt.step(); "
            "if it logs the training loss or another result of the forward pass, that entry is wrong; log such values before opt.step()"
        )
        if paths:
            self.add_text(text)

    def add_text(self, text: str) -> None:
        """Report a warning that has no flag, once."""
        if text not in self._own:
            self._own.append(text)
            self._report(text)

    def _report(self, text: str) -> None:
        self._new.append(text)
        if path := os.environ.get("WEIR_NOTES"):
            Path(path).write_text(json.dumps([each.value for each in _ALL if each in self._known] + self._own), "utf-8")
        # No single line of the script is the cause.
        warnings.warn_explicit(text, RuntimeWarning, "weir.DistributedOptimizer", 0)

    def take_new(self) -> list[str]:
        """Return the texts of the notes since the last call."""
        new, self._new = self._new, []
        return new

    def send(self, distances: Values) -> None:
        """Set the flags of the known notes. Each flag is a running average, and sending a negative distance raises it."""
        for note in self._known:
            distances[_ALL.index(note)] = -1

    def receive(self, flags: Values) -> None:
        """Add the notes whose flags are raised."""
        for index in flags[: len(_ALL)].nonzero()[0]:
            self.add(_ALL[index])

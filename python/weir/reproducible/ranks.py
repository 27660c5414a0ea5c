"""Collectives for checkpoints. They have their own group on the CPU, so they never wait for a GPU or mix with the script's."""

from __future__ import annotations

import contextlib
import datetime
import itertools
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

import torch
import torch.distributed as dist

from weir._task import commits
from weir.reproducible import guard

T = TypeVar("T")

_TIMEOUT = datetime.timedelta(days=7)  # One rank may evaluate for hours. The loss of a rank ends the wait at once.
_FIRST_WAIT_SECONDS = 10.0
_MIN_POLL_SECONDS, _MAX_POLL_SECONDS = 0.0002, 0.05

_group_numbers = itertools.count()  # All ranks create their groups in the same order.


class PeerError(RuntimeError):
    """A collective has failed, because another rank has ended or withdrawn."""


class Ranks:
    """All ranks of the script. Every rank must create it, and make the same calls.

    Attributes:
        has_withdrawn: Whether some rank has had an error within `contained`. No collective may follow.
    """

    def __init__(self) -> None:
        self.has_withdrawn = False
        self.connect()

    def connect(self) -> None:
        """Join the script's current process group."""
        self.rank, self.size = commits.rank_and_size()
        self._group = dist.new_group(backend="gloo", timeout=_TIMEOUT) if self.size > 1 else None
        self._withdrawal_key = f"weir/withdrawn/{next(_group_numbers)}"

    @contextlib.contextmanager
    def contained(self, cost: str) -> Iterator[None]:
        """Do what `guard.Contained` does, and release the ranks that wait for this one, now or later."""
        try:
            yield
            return
        except guard.ScriptError:
            raise
        except PeerError:
            if not self.is_withdrawal_announced():
                raise
        except Exception as error:
            guard.report(error, cost)
        self.withdraw()

    def withdraw(self) -> None:
        """Leave the group. The collectives of the other ranks then fail, and they withdraw too."""
        self.has_withdrawn = True
        if self._group is not None:
            with contextlib.suppress(RuntimeError, ValueError):  # The script has destroyed its groups.
                dist.distributed_c10d._get_default_store().add(self._withdrawal_key, 1)
                dist.destroy_process_group(self._group)
            self._group = None

    def is_withdrawal_announced(self) -> bool:
        with contextlib.suppress(RuntimeError, ValueError):  # The rank that hosts the store has ended.
            return self.has_withdrawn or dist.distributed_c10d._get_default_store().add(self._withdrawal_key, 0) > 0
        return False

    def _run(self, collective: Callable[..., object], *arguments: object) -> None:
        if self.has_withdrawn:
            raise PeerError("a rank has withdrawn")
        if self._group is None:
            return
        try:
            collective(*arguments, group=self._group)
            return
        except RuntimeError as error:
            problem = str(error)
        raise PeerError(problem)  # The traceback of the original error would keep the group's connections open.

    def any(self, *flags: bool) -> list[bool]:
        """Return, for each flag, whether it is set on any rank."""
        counts = torch.tensor(flags, dtype=torch.int32, device="cpu")
        self._run(dist.all_reduce, counts)
        return [count > 0 for count in counts.tolist()]

    def barrier(self) -> None:
        """Wait for all ranks."""
        self.any(False)

    def gather(self, value: T) -> list[T]:
        """Return the value of each rank."""
        values: list[Any] = [value] * self.size
        self._run(dist.all_gather_object, values, value)
        return values

    def broadcast(self, content: torch.Tensor, source: int, members: Sequence[int]) -> None:
        """Overwrite a tensor with that of the rank `source`. Only the `members`, which include it, make this call."""
        if len(members) == self.size > 1:
            self._run(dist.broadcast, content, source)
        elif self.rank != source:
            self._run(dist.recv, content, source)
        else:
            for member in sorted(set(members) - {source}):
                self._run(dist.send, content, member)

    def broadcast_object(self, value: T, source: int) -> T:
        """Return the value of one rank."""
        values = [value]
        self._run(dist.broadcast_object_list, values, source)
        return values[0]


class Rendezvous:
    """Finds out whether all ranks reach a point in time, so that a collective can follow.

    A rank that waited in a collective would hide a hung peer from the script's own timeout. Nor may it apply that timeout,
    because the script may never wait for that peer again. So it gives up after a while, and returns to the script. A
    collective cannot be abandoned, so the ranks agree through the store of their process group.
    """

    def __init__(self, ranks: Ranks) -> None:
        self._ranks = ranks
        self._prefix = f"weir/{ranks.gather(uuid.uuid4().hex)[0]}"
        self._number = 0
        self._oldest = 1  # the first attempt whose keys still exist
        self._wait_seconds = _FIRST_WAIT_SECONDS

    def attempt(self) -> bool:
        """Report whether all ranks have arrived. Every rank gets the same result, even a late one."""
        self._number += 1
        try:
            store = dist.distributed_c10d._get_default_store()
            is_complete, is_last = self._decide(store, self._number)
            if is_complete:
                self._forget_earlier(store, deletes=is_last)
        except RuntimeError:  # The rank that hosts the store has finished or failed.
            return False
        if not is_complete and self._ranks.is_withdrawal_announced():
            raise PeerError("a rank has withdrawn")
        if not is_complete:
            self._wait_seconds *= 2  # A rank may be this late in every iteration.
        return is_complete

    def attempt_once(self, name: str) -> bool:
        """Do the same at a point that some ranks may never reach. It does not affect the other attempts."""
        try:
            is_complete, _ = self._decide(dist.distributed_c10d._get_default_store(), name)
        except RuntimeError:
            return False
        return is_complete

    def _decide(self, store: Any, name: int | str) -> tuple[bool, bool]:
        """Return whether all ranks have arrived in time, and whether this one was the last."""
        count, outcome = self._keys(name)
        is_last = have_all_arrived = store.add(count, 1) == self._ranks.size
        start = time.monotonic()
        while not have_all_arrived and (waited := time.monotonic() - start) < self._wait_seconds:
            time.sleep(min(max(waited / 10, _MIN_POLL_SECONDS), _MAX_POLL_SECONDS))
            have_all_arrived = store.add(count, 0) == self._ranks.size
            if waited > _MAX_POLL_SECONDS and self._ranks.is_withdrawal_announced():
                break
        return store.compare_set(outcome, "", "complete" if have_all_arrived else "abandoned") == b"complete", is_last

    def _forget_earlier(self, store: Any, *, deletes: bool) -> None:
        if deletes:
            for key in (key for number in range(self._oldest, self._number) for key in self._keys(number)):
                store.delete_key(key)
        self._oldest = self._number

    def _keys(self, name: int | str) -> tuple[str, str]:
        return f"{self._prefix}/{name}/count", f"{self._prefix}/{name}/outcome"

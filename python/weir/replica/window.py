"""Address ranges whose memory can be exchanged, so that the arrays and tensors in them stay valid."""

from __future__ import annotations

import ctypes
import mmap
import os

import numpy as np

from weir._task import pages

_MAP_FIXED = 0x10  # on Linux and macOS; the module mmap lacks it
_mmap = ctypes.CDLL(None, use_errno=True).mmap
_mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_int64)
_mmap.restype = ctypes.c_void_p


class Window:
    """A float32 array at a fixed address that shows a part of a file."""

    def __init__(self, size: int) -> None:
        self.values = np.frombuffer(mmap.mmap(-1, 4 * size, mmap.MAP_PRIVATE), np.float32)

    def show(self, descriptor: int, offset: int, *, private: bool = False) -> None:
        """Show a file from a page boundary on. Writes to a private window reach neither the file nor the next `show`."""
        address, flags = self.values.ctypes.data, mmap.MAP_PRIVATE if private else mmap.MAP_SHARED
        if _mmap(address, self.values.nbytes, mmap.PROT_READ | mmap.PROT_WRITE, flags | _MAP_FIXED, descriptor, offset) != address:
            raise OSError(ctypes.get_errno(), f"map the parameters: {os.strerror(ctypes.get_errno())}")

    def may_be_written(self) -> bool:
        """Report whether a private window may differ from its file."""
        return pages.may_be_written(self.values.ctypes.data, self.values.nbytes)

    def detach(self) -> None:
        """Copy every page of a private window, so that later changes of the file do not show through."""
        self.values.view(np.uint8)[:: mmap.PAGESIZE] |= 0

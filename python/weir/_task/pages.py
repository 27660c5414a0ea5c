"""Find out whether a copy-on-write mapping was written to, without reading its content."""

from __future__ import annotations

import mmap
from pathlib import Path

# Linux describes each page in 8 bytes, of which the last has these flags. Source: Documentation/admin-guide/mm/pagemap.rst.
_ENTRY_BYTES = 8
_PRESENT, _SWAPPED, _OF_FILE = 0x80, 0x40, 0x20
_UNWRITTEN = bytes(flags for flags in range(256) if flags & _OF_FILE or not flags & (_PRESENT | _SWAPPED))


def may_be_written(address: int, size: int) -> bool:
    """Report whether a private mapping of a file has pages of its own, or the system cannot tell."""
    wanted = -(-size // mmap.PAGESIZE) * _ENTRY_BYTES
    try:
        with Path("/proc/self/pagemap").open("rb", buffering=0) as pagemap:
            pagemap.seek(address // mmap.PAGESIZE * _ENTRY_BYTES)
            entries = pagemap.read(wanted)
    except OSError:
        return True
    flags = entries[_ENTRY_BYTES - 1 :: _ENTRY_BYTES]
    is_masked = not flags.strip(b"\0")  # A sandbox may report nothing about any page.
    return len(entries) < wanted or is_masked or bool(flags.translate(None, _UNWRITTEN))

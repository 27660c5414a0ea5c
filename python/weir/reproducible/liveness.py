"""Find the dead variables of running code: those that it assigns before it reads them again, on every path."""

from __future__ import annotations

import dis
import functools
from collections.abc import Iterator
from types import CodeType, FrameType

_STORES = ("STORE_FAST", "STORE_NAME", "STORE_GLOBAL", "STORE_FAST_STORE_FAST")
_ENDS = ("RETURN_VALUE", "RETURN_CONST", "RAISE_VARARGS", "RERAISE", "JUMP_ABSOLUTE", "JUMP_FORWARD", "JUMP_BACKWARD")
_REFLECTION = frozenset({"eval", "exec", "globals", "locals"})


def is_dead(frame: FrameType | None, name: str) -> bool:
    """Report whether a frame can never read the current value of a variable."""
    if frame is None:
        return False
    live = _live_names(frame.f_code, max(frame.f_lasti, 0))  # In Python 3.10, a generator that has not started is at -1.
    return name not in live and live.isdisjoint(_REFLECTION)


def is_mentioned(code: CodeType, name: str) -> bool:
    """Report whether some code, or a function within it, may use a variable anywhere."""
    names = {*code.co_names, *code.co_varnames, *code.co_cellvars, *code.co_freevars}
    return name in names or any(is_mentioned(inner, name) for inner in code.co_consts if isinstance(inner, CodeType))


@functools.cache
def _live_names(code: CodeType, offset: int) -> set[str]:
    instructions = list(dis.get_instructions(code))
    successors = _successors(code, instructions)
    live: dict[int, set[str]] = {instruction.offset: set() for instruction in instructions}
    has_grown = True
    while has_grown:
        has_grown = False
        for instruction in reversed(instructions):
            names = set[str]().union(*(live[target] for target in successors[instruction.offset]))
            if instruction.opname in _STORES:
                names.difference_update(_variables(instruction))
            else:
                names.update(_variables(instruction))
            has_grown |= names != live[instruction.offset]
            live[instruction.offset] = names
    current = max(start for start in live if start <= offset)
    return live[current] | {*code.co_cellvars, *code.co_freevars, *_globals_read_within(code)}


def _successors(code: CodeType, instructions: list[dis.Instruction]) -> dict[int, list[int]]:
    """Return the offsets at which the code may continue after each instruction."""
    handlers = [(entry.start, entry.end, entry.target) for entry in getattr(dis.Bytecode(code), "exception_entries", ())]
    # Python 3.10 has instructions in place of that table.
    handlers += [(each.offset, each.argval, each.argval) for each in instructions if each.opname in ("SETUP_FINALLY", "SETUP_WITH")]
    successors = {}
    for instruction, following in zip(instructions, [*instructions[1:], None], strict=True):
        targets = [target for start, end, target in handlers if start <= instruction.offset < end]
        if following and instruction.opname not in _ENDS:
            targets.append(following.offset)
        if instruction.opcode in dis.hasjrel or instruction.opcode in dis.hasjabs:
            targets.append(instruction.argval)
        successors[instruction.offset] = targets
    return successors


def _variables(instruction: dis.Instruction) -> tuple[str, ...]:
    """Return the variables that an instruction uses. Since Python 3.13, these may be two."""
    if not any(kind in instruction.opname for kind in ("_FAST", "_NAME", "_GLOBAL")):
        return ()
    return instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)


def _globals_read_within(code: CodeType) -> Iterator[str]:
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from (each.argval for each in dis.get_instructions(inner) if each.opname in ("LOAD_GLOBAL", "LOAD_NAME"))
            yield from _globals_read_within(inner)

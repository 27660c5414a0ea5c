"""Report mistakes that ruff and mypy miss: `lint.py FILE...`."""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

MESSAGES = Path(__file__).parent / "weir" / "_task" / "messages.py"
# In a module that imports weir._task.messages, variables and attributes with these names hold messages.
MESSAGE_NAMES = {"description", "observed", "port", "region", "request", "response", "sample"}


def declared_fields() -> set[str]:
    """Return the fields of all messages."""
    return {ast.unparse(node.target) for node in ast.walk(ast.parse(MESSAGES.read_bytes())) if isinstance(node, ast.AnnAssign)}


def is_message(node: ast.expr) -> bool:
    """Report whether an expression is a message or a part of one."""
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name in MESSAGE_NAMES
        case ast.Subscript(value=whole):
            return is_message(whole)
    return False


def problems(source: str, fields: set[str]) -> Iterator[tuple[int, str]]:
    """Yield the line and the description of each mistake in a module."""
    nodes = list(ast.walk(ast.parse(source)))
    uses_messages = any(isinstance(node, ast.alias) and node.name == "messages" for node in nodes)
    for node in nodes:
        match node:
            case ast.Expr(value=ast.IfExp() | ast.BoolOp()):
                yield node.lineno, "a conditional expression is used as a statement; write an if statement"
            # mypy rejects request["typo"], but accepts request.get("typo") and "typo" in request.
            case (
                ast.Call(func=ast.Attribute(value=holder, attr="get"), args=[ast.Constant(value=str(field)), *_])
                | ast.Compare(left=ast.Constant(value=str(field)), ops=[ast.In() | ast.NotIn()], comparators=[holder])
            ):
                if uses_messages and is_message(holder) and field not in fields:
                    yield node.lineno, f"no message has the field {field!r}; correct it, or declare it in python/weir/_task/messages.py"


if __name__ == "__main__":
    fields = declared_fields()
    found = [f"{name}:{line}: {problem}" for name in sys.argv[1:] for line, problem in problems(Path(name).read_text("utf-8"), fields)]
    sys.exit("\n".join(found) or None)

"""The refusal of a restart that has lost state."""

from __future__ import annotations

import os


def is_refused() -> bool:
    """Report whether the script must stop after losing state. It need not outside a workflow, or with accept_lost_state."""
    return bool(os.environ.get("WEIR_REFUSE_LOST_STATE"))


def error(cause: str, remedy: str) -> RuntimeError:
    """Return the error that stops the script."""
    return RuntimeError(
        f"{cause}, so the result would be wrong; {remedy}. The checkpoint is kept; to continue from it anyway, "
        f"retry the run with --set {os.environ['WEIR_STEP']}.accept_lost_state=true"
    )

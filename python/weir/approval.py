"""Steps that wait for a user's decision."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from weir._client.transport import API


@dataclass(frozen=True)
class Approval:
    """A pending request of an `approve` step.

    Attributes:
        run: The number of the run that has the step.
        workflow: The workflow name.
        step: The step name.
        attempt: The attempt of the step. A decision applies only to this attempt.
        message: The text for the approver.
        role: The minimum role that may decide.
        submitter: The user who submitted the run, or who owns its schedule.
        requested_at: When the step began to wait.
        expires_at: When the step times out, if it does.
    """

    run: int
    workflow: str
    step: str
    attempt: int
    message: str
    role: str
    submitter: str
    requested_at: datetime
    expires_at: datetime | None
    _cluster: API = field(repr=False, compare=False)

    def approve(self, comment: str = "") -> None:
        """Approve the request, so that the steps after it start.

        Raises:
            Denied: The user lacks the role, or may not approve their own run.
        """
        decide(self._cluster, self.run, "approve", self.step, comment, self.attempt)

    def reject(self, comment: str = "") -> None:
        """Reject the request, which fails the step."""
        decide(self._cluster, self.run, "reject", self.step, comment, self.attempt)


def pending(cluster: API, run: str = "") -> list[Approval]:
    """Return the pending approvals of all runs, or of one run and its child runs."""
    return [_parse(cluster, found) for found in cluster.call("GET", "/approvals", run=run)["approvals"]]


def decide(cluster: API, run: str | int, decision: str, step: str, comment: str, attempt: int = 0) -> None:
    """Approve or reject a pending approval."""
    cluster.call("POST", f"/runs/{run}/approval", {"decision": decision, "step": step, "comment": comment, "attempt": attempt})


def _parse(cluster: API, found: dict[str, Any]) -> Approval:
    return Approval(
        run=found["run"],
        workflow=found["workflow"],
        step=found["step"],
        attempt=found["attempt"],
        message=found["approval"]["message"],
        role=found["approval"]["role"],
        submitter=found["submitter"],
        requested_at=_time(found["requested_at"]),
        expires_at=_time(found["expires_at"]) if found.get("expires_at") else None,
        _cluster=cluster,
    )


def _time(text: str) -> datetime:
    """Parse a UTC timestamp of the API, to the second."""
    return datetime.fromisoformat(text[:19]).replace(tzinfo=timezone.utc)

"""What a run reports, and its text for people."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from switchyard.v1 import executor_service_pb2 as v1
from switchyard.v1 import plan_pb2


@dataclass
class Result:
    """What a run has reported."""

    #: Finds the same run again, if it is put into the same request.
    request_id: str
    #: The first event, with the run's id and the warnings; None if no run is known to have started.
    started: v1.RunStarted | None = None
    #: The last result of each step, by the id of its component.
    steps: dict[str, v1.StepResult] = field(default_factory=dict)
    #: The summary with all rows; None until the run has ended.
    summary: v1.RunSummary | None = None
    #: Set in place of the others if the fleet has stages. `Client.rollouts` follows it.
    rollout: v1.RolloutStarted | None = None


@dataclass(frozen=True)
class Retry:
    """Why a call is repeated, and after how many seconds."""

    cause: Exception
    wait: float


@dataclass(frozen=True)
class Event:
    """One piece of progress. Exactly one of `run`, `rollout` and `retry` is set."""

    run: v1.ExecuteResponse | None = None
    #: Names the component whose step has started, waits or has a result.
    component: str = ""
    rollout: v1.RolloutStarted | None = None
    retry: Retry | None = None

    def __str__(self) -> str:
        """Describes the event for people, in as many lines as it takes. Empty for events that only repeat others."""
        return printable(self._lines())

    def _lines(self) -> list[str]:
        if self.retry is not None:
            cause, _, _ = str(self.retry.cause).partition("\n")
            return [f"{cause}; retrying in {self.retry.wait:g}s"]
        if self.rollout is not None:
            return _with_warnings(f"rollout {self.rollout.rollout_id}", [], self.rollout.plan_warnings)

        run = self.run or v1.ExecuteResponse()
        match run.WhichOneof("event"):
            case "run_started":
                title = "dry run" if run.run_started.dry_run else "run"
                return _with_warnings(f"{title} {run.run_started.run_id}", run.run_started.warnings, run.run_started.plan_warnings)
            case "run_resumed":
                return _with_warnings("another executor continues the run", run.run_resumed.warnings)
            case "step_progress":
                return [f"{self.component} waits for {run.step_progress.waiting_for}"]
            case "target_result":
                return _target_lines(self.component, run.target_result)
            case "left_over":
                return [_left_over_line(run.left_over)]
            case "summary":
                return _summary_lines(run.summary)
            case _:
                return []


def show(event: Event) -> None:
    """Prints an event. Pass it to `Client.deploy`."""
    if text := str(event):
        print(text, flush=True)


def _target_lines(component: str, result: v1.TargetResult) -> list[str]:
    what = word(v1.Change, result.change)
    if result.outcome != v1.OUTCOME_SUCCEEDED:
        what = f"{word(v1.Outcome, result.outcome)}: {result.error.message}"
    elif result.HasField("kept"):
        what = f"kept: {result.kept.message}"

    target = result.cluster or f"the adapter {result.adapter_address}"
    changes = [f"  {diff.path}: {diff.before} -> {diff.after}" for diff in result.diff]
    return _with_warnings(f"{component} on {target}: {what}", result.warnings) + changes


def _left_over_line(left_over: v1.LeftOver) -> str:
    what = left_over.error.message or left_over.kept.message or "no longer in the design"
    if left_over.change != v1.CHANGE_UNSPECIFIED:
        what = word(v1.Change, left_over.change)
    return f"{left_over.object.kind} {left_over.object.name} on {left_over.cluster}: {what}"


def _summary_lines(summary: v1.RunSummary) -> list[str]:
    lines = []
    for row in summary.rows:
        if row.because:
            lines.append(f"{row.component}: {row.because}")
        elif row.outcome != v1.OUTCOME_SUCCEEDED:
            lines.append(f"{row.component}: {word(v1.Outcome, row.outcome)}")
    if summary.complete:
        lines += _with_warnings(word(v1.Verdict, summary.verdict), summary.warnings)
    return lines


def _with_warnings(line: str, warnings: Iterable[str], of_plan: Iterable[plan_pb2.Warning] = ()) -> list[str]:
    return [line, *(f"  warning: {warning.message}" for warning in of_plan), *(f"  warning: {warning}" for warning in warnings)]


def word(enum: Any, value: int) -> str:
    """Turns a value such as OUTCOME_ROLLED_BACK into `rolled back`."""
    name: str = enum.Name(value) if value in enum.values() else str(value)
    return name.split("_", 1)[-1].replace("_", " ").lower()


def printable(lines: Iterable[str]) -> str:
    """Joins lines. Names and messages come from designs and clusters, whose control characters must not reach a terminal."""
    return "\n".join(re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", line) for line in lines)

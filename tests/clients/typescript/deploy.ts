// Calls Deploy and reads the run to its end. Node (client.ts) and a browser (browser.ts) differ only in their channel.

import { ClientError, Status } from "nice-grpc-common";
import { ErrorInfo, RetryInfo, RichClientError } from "nice-grpc-error-details";

import type { DeepPartial, DeployRequest, ExecuteResponse, ExecutorServiceClient } from "./gen/switchyard/v1/executor_service.js";
import { Verdict } from "./gen/switchyard/v1/executor_service.js";

/** One request and its run. The request needs a request id, with which a repeated call finds the same run. */
export class Run {
  private readonly names = new Map<string, string>();
  private id = "";
  private last = 0;
  private verdict = Verdict.VERDICT_UNSPECIFIED;
  private hasRollout = false;
  private cancelReason = "";

  constructor(
    private readonly executor: ExecutorServiceClient,
    private readonly request: DeepPartial<DeployRequest>,
    private readonly print: (line: string) => void,
  ) {}

  /** Returns whether the run has succeeded, or a rollout has started. Connects again if the connection is lost. */
  async follow(): Promise<boolean> {
    for (let tries = 0; ; tries++) {
      let error: unknown = new ClientError("Deploy", Status.UNAVAILABLE, "the stream ended before its summary");
      await this.read().catch((thrown: unknown) => (error = thrown));
      if (this.hasRollout) return true;
      if (this.verdict !== Verdict.VERDICT_UNSPECIFIED) return this.verdict === Verdict.VERDICT_SUCCEEDED;

      const wait = retryAfter(error);
      if (wait === undefined || tries === 60 || (this.cancelReason && !this.id)) throw error;
      this.print(`after event ${this.last}: ${String(error)}; retrying in ${wait} s`);
      await new Promise((done) => setTimeout(done, wait * 1000));
    }
  }

  /** Cancels the run, now or as soon as its id is known. `follow` still reads it to its end. */
  cancel(reason: string): void {
    this.cancelReason = reason;
    if (this.id) this.executor.cancelRun({ runId: this.id, reason }).catch((error: unknown) => this.print(`not cancelled: ${String(error)}`));
  }

  /** Starts the run, or resumes reading it after the last event. */
  private async read(): Promise<void> {
    if (this.id) {
      if (this.cancelReason) this.cancel(this.cancelReason);
      for await (const { event } of this.executor.watchRun({ runId: this.id, afterSequence: this.last })) this.take(event!);
      return;
    }

    for await (const { part } of this.executor.deploy(this.request)) {
      if (part?.$case === "event") {
        this.take(part.value);
      } else if (part?.$case === "rollout") {
        this.hasRollout = true;
        this.print(`rollout ${part.value.rolloutId}`);
      } else if (part?.$case === "problem") {
        const { at, code, message } = part.value;
        this.print(`${at[0]?.line}:${at[0]?.column}: ${code}: ${message}`);
      }
    }
  }

  /** Prints one event. */
  private take({ sequence, event }: ExecuteResponse): void {
    this.last = sequence;
    switch (event?.$case) {
      case "runStarted":
        this.id = event.value.runId;
        this.print(`run ${this.id}`);
        if (this.cancelReason) this.cancel(this.cancelReason);
        break;
      case "stepStarted":
        this.names.set(event.value.stepId, event.value.component);
        break;
      case "stepProgress":
        this.print(`${this.names.get(event.value.stepId)} waits for ${event.value.waitingFor}`);
        break;
      case "targetResult": {
        const { stepId, target, outcome, change, error, diff } = event.value;
        this.print(`${this.names.get(stepId)} on ${target?.value} ${outcome} ${change} ${error?.message ?? ""}`);
        for (const { path, before, after } of diff) this.print(`  ${path}: ${before} -> ${after}`);
        break;
      }
      case "summary":
        for (const { component, outcome, because } of event.value.rows) this.print(`${component} ${outcome} ${because}`);
        // A large summary comes in several messages; the last one has the verdict.
        if (event.value.complete) {
          this.verdict = event.value.verdict;
          this.print(this.verdict);
        }
    }
  }
}

/** Returns the seconds after which the call may be retried, or undefined if it may not. */
function retryAfter(error: unknown): number | undefined {
  if (!(error instanceof ClientError)) return undefined;
  const details = error instanceof RichClientError ? error.extra : [];
  for (const detail of details) {
    if (detail.$type === RetryInfo.$type) return (detail.retryDelay?.seconds ?? 0) + (detail.retryDelay?.nanos ?? 0) / 1e9;
  }
  // Errors without details from planner or executor are network errors.
  const lost = [Status.UNAVAILABLE, Status.INTERNAL, Status.UNKNOWN].includes(error.code);
  return lost && !details.some((detail) => detail.$type === ErrorInfo.$type) ? 1 : undefined;
}

// Deploys or undeploys a design, or does a dry run:
//
//     node out/client.js [--token-file FILE] deploy|undeploy|dry-run DESIGN CLUSTER[=KUBECONFIG]...
//
// PLANNER and EXECUTOR are the addresses of the two services. A second start with the same REQUEST_ID joins the first one's run.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import type { ClientMiddleware } from "nice-grpc";
import { ClientError, Metadata, Status, createChannel, createClientFactory } from "nice-grpc";
import { ErrorInfo, RetryInfo, RichClientError, errorDetailsClientMiddleware } from "nice-grpc-error-details";

import type { DeepPartial, ExecuteRequest, ExecuteResponse } from "./gen/switchyard/v1/executor_service.js";
import { ExecutorServiceDefinition, Outcome, Verdict } from "./gen/switchyard/v1/executor_service.js";
import { OnDisconnect, Operation } from "./gen/switchyard/v1/plan.js";
import { PlannerServiceDefinition } from "./gen/switchyard/v1/planner_service.js";

const OPTIONS = {
  // The largest message that the services send. The default of 4 MiB is too small for large designs.
  "grpc.max_receive_message_length": 16 << 20,
  // A run can be silent for minutes, so a lost connection is only noticed with keepalive.
  "grpc.keepalive_time_ms": 30_000,
  "grpc.keepalive_timeout_ms": 10_000,
};
const args = process.argv.slice(2);
const tokenFile = args[0] === "--token-file" ? args.splice(0, 2)[1] : undefined;

/** Sends the token, if there is one. The file is read for each call, because tokens are rotated. */
const bearer: ClientMiddleware = async function* (call, options) {
  if (!tokenFile) return yield* call.next(call.request, options);
  const token = readFileSync(tokenFile, "utf8").trim();
  if (!/^[!-~]+$/.test(token)) throw new Error(`${tokenFile} must hold only the token`);
  return yield* call.next(call.request, { ...options, metadata: Metadata(options.metadata).set("authorization", `Bearer ${token}`) });
};

function dial(address: string) {
  if (tokenFile && !/^(localhost|127\.0\.0\.1|\[::1\]):\d+$/.test(address)) {
    throw new Error(`this client has no TLS, so it sends a token only to loopback, not to ${address}`);
  }
  return createChannel(address, undefined, { ...OPTIONS, "grpc.enable_http_proxy": tokenFile ? 0 : 1 });
}

const factory = createClientFactory().use(errorDetailsClientMiddleware).use(bearer);
const planner = factory.create(PlannerServiceDefinition, dial(process.env.PLANNER ?? "localhost:7001"));
const executor = factory.create(ExecutorServiceDefinition, dial(process.env.EXECUTOR ?? "localhost:7002"));

type Part = DeepPartial<ExecuteRequest>;

/** Plans the design. Prints each problem of a refused design with its line and column. */
async function plan(command: string, design: string, clusters: string[]): Promise<Part[]> {
  const request = {
    design: { source: { $case: "document", value: readFileSync(design, "utf8") } as const },
    operation: command === "undeploy" ? Operation.OPERATION_UNDEPLOY : Operation.OPERATION_DEPLOY,
    dryRun: command === "dry-run",
    clusters,
    problemsAsParts: true,
    // Encoded, so that fields of a newer planner, which these protos lack, reach the executor too.
    encoded: true,
    // The run goes on if the connection is lost, and the client reconnects.
    options: { onDisconnect: OnDisconnect.ON_DISCONNECT_CONTINUE },
  };
  const parts: Part[] = [];
  for await (const { part } of planner.plan(request, { signal: AbortSignal.timeout(60_000) })) {
    if (part?.$case === "encoded") {
      parts.push({ part });
    } else if (part?.$case === "problem") {
      const { at, code, message } = part.value;
      console.log(`${at[0]?.line}:${at[0]?.column}: ${code}: ${message}`);
    }
  }
  return parts;
}

/** The state of a run. */
class Run {
  private readonly names = new Map<string, string>();
  private readonly stop = new AbortController();
  private id = "";
  private last = 0;
  private verdict = Verdict.VERDICT_UNSPECIFIED;

  constructor(private readonly parts: Part[]) {
    process.once("SIGINT", () => this.stop.abort());
  }

  /** Reads the run to its end, and reconnects if the connection is lost. Ctrl-C cancels the run. */
  async follow(): Promise<boolean> {
    for (let tries = 0; ; tries++) {
      let wait: number | undefined = 1;
      let why = "the stream ended before its summary";
      try {
        await this.read();
      } catch (error) {
        wait = retryAfter(error);
        if (wait === undefined || tries === 60) throw error;
        why = String(error);
      }
      if (this.verdict !== Verdict.VERDICT_UNSPECIFIED) return this.verdict === Verdict.VERDICT_SUCCEEDED;
      console.log(`after event ${this.last}: ${why}; retrying in ${wait} s`);
      await sleep(wait * 1000);
    }
  }

  /** Starts the run, or resumes reading it after the last event. */
  private async read(): Promise<void> {
    if (!this.id) {
      for await (const event of executor.execute(this.send())) this.take(event);
      return;
    }
    const cancel = () => void executor.cancelRun({ runId: this.id, reason: "Ctrl-C" });
    this.stop.signal.addEventListener("abort", cancel);
    if (this.stop.signal.aborted) cancel();
    for await (const { event } of executor.watchRun({ runId: this.id, afterSequence: this.last })) this.take(event!);
  }

  /** Yields all parts. Then this side of the stream stays open, so that a cancel can follow. */
  private async *send(): AsyncGenerator<Part> {
    yield* this.parts;
    const { signal } = this.stop;
    if (!signal.aborted) await new Promise((stopped) => signal.addEventListener("abort", stopped, { once: true }));
    yield { part: { $case: "cancel", value: { reason: "Ctrl-C" } } };
  }

  /** Prints one event. */
  private take({ sequence, event }: ExecuteResponse): void {
    this.last = sequence;
    switch (event?.$case) {
      case "runStarted":
        this.id = event.value.runId;
        console.log(`run ${this.id}`);
        break;
      case "stepStarted":
        this.names.set(event.value.stepId, event.value.component);
        break;
      case "stepProgress":
        console.log(`${this.names.get(event.value.stepId)} waits for ${event.value.waitingFor}`);
        break;
      case "targetResult": {
        const { stepId, target, outcome, change, error, diff } = event.value;
        console.log(`${this.names.get(stepId)} on ${target?.value} ${outcome} ${change} ${error?.message ?? ""}`);
        for (const { path, before, after } of diff) console.log(`  ${path}: ${before} -> ${after}`);
        break;
      }
      case "summary":
        for (const { component, outcome, because } of event.value.rows) console.log(`${component} ${outcome} ${because}`);
        // A large summary comes in several messages; the last one has the verdict.
        if (event.value.complete) {
          this.verdict = event.value.verdict;
          console.log(this.verdict);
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

const [command, design, ...clusters] = args;
try {
  const start = { requestId: process.env.REQUEST_ID ?? randomUUID() };
  const parts: Part[] = [{ part: { $case: "start", value: start } }];
  for (const [name, kubeconfig] of clusters.map((cluster) => cluster.split("=", 2))) {
    // Without a kubeconfig, the name is a context of the executor's own.
    if (kubeconfig) {
      const source = { $case: "kubeconfig", value: readFileSync(kubeconfig, "utf8") } as const;
      parts.push({ part: { $case: "cluster", value: { name, source } } });
    }
  }
  parts.push(...(await plan(command, design, clusters.map((cluster) => cluster.split("=")[0]))));
  process.exit((await new Run(parts).follow()) ? 0 : 1);
} catch (error) {
  console.log(String(error));
  if (error instanceof RichClientError) for (const detail of error.extra) console.log(" ", JSON.stringify(detail));
  process.exit(1);
}

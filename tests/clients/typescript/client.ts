// Deploys or undeploys a design, or does a dry run:
//
//     node out/client.js [--token-file FILE] deploy|undeploy|dry-run DESIGN CLUSTER[=KUBECONFIG]...
//
// EXECUTOR is the executor's address. A second start with the same REQUEST_ID joins the first one's run.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";

import type { ClientMiddleware } from "nice-grpc";
import { Metadata, createChannel, createClientFactory } from "nice-grpc";
import { RichClientError, errorDetailsClientMiddleware } from "nice-grpc-error-details";

import { Run } from "./deploy.js";
import { ExecutorServiceDefinition } from "./gen/switchyard/v1/executor_service.js";
import { Operation } from "./gen/switchyard/v1/plan.js";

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
const executor = factory.create(ExecutorServiceDefinition, dial(process.env.EXECUTOR ?? "localhost:7002"));

const [command, design, ...clusters] = args;
try {
  const named = clusters.map((cluster) => cluster.split("=", 2));
  const plan = {
    design: { source: { $case: "document", value: readFileSync(design, "utf8") } as const },
    operation: command === "undeploy" ? Operation.OPERATION_UNDEPLOY : Operation.OPERATION_DEPLOY,
    dryRun: command === "dry-run",
    clusters: named.map(([name]) => name),
    problemsAsParts: true,
  };
  // Without a kubeconfig, the name is a context of the executor's own.
  const access = named
    .filter(([, path]) => path)
    .map(([name, path]) => ({ name, source: { $case: "kubeconfig", value: readFileSync(path, "utf8") } as const }));

  const run = new Run(executor, { plan, access, requestId: process.env.REQUEST_ID ?? randomUUID() }, console.log);
  process.once("SIGINT", () => run.cancel("Ctrl-C"));
  process.exit((await run.follow()) ? 0 : 1);
} catch (error) {
  console.log(String(error));
  if (error instanceof RichClientError) for (const detail of error.extra) console.log(" ", JSON.stringify(detail));
  process.exit(1);
}

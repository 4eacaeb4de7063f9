// Deploys the design of index.html from a browser. The executor needs TLS, and the page's origin in --grpc-web-origins.

import { errorDetailsClientMiddleware } from "nice-grpc-error-details";
import { Metadata, createChannel, createClientFactory } from "nice-grpc-web";

import { Run } from "./deploy.js";
import { ExecutorServiceDefinition } from "./gen/switchyard/v1/executor_service.js";

const form = document.querySelector("form")!;
const output = document.querySelector("output")!;

/** Adds text, never markup: names and messages come from the design and the clusters. */
function print(line: string): void {
  output.append(`${line}\n`);
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const fields = new FormData(form);
  const field = (name: string) => String(fields.get(name));
  const metadata = Metadata(field("token") ? { authorization: `Bearer ${field("token")}` } : {});
  const factory = createClientFactory().use(errorDetailsClientMiddleware);
  const executor = factory.create(ExecutorServiceDefinition, createChannel(field("executor")), { "*": { metadata } });

  const plan = {
    design: { source: { $case: "document", value: field("design") } as const },
    clusters: field("clusters").split(/[ ,]+/),
    problemsAsParts: true,
  };
  output.replaceChildren();
  await new Run(executor, { plan, requestId: crypto.randomUUID() }, print).follow().catch((error: unknown) => print(String(error)));
  output.dispatchEvent(new Event("ended"));
});

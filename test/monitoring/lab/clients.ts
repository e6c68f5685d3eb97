/**
 * Process on the client's host: the product's prober, and the users of one service on a connection of their own.
 *
 * Each message from the parent process is a {@link ClientsRequest}, and is answered with {@link ClientsResponse}. A user
 * whose request fails ends the process, because no injected cause may break the service.
 */
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProbeAssignment, ProbeResults } from "../../../src/monitoring/api/prober-protocol.ts";
import { assert } from "../../../src/lib/assert.ts";
import { Prober } from "../../../src/monitoring/prober/prober.ts";

export type Service = { readonly host: string; readonly port: number };
export type ClientsRequest = { readonly order: ProbeAssignment; readonly users: Service | undefined };
export type ClientsResponse = { readonly results: ProbeResults; readonly usersMs: readonly number[] };

/** With the time of the request that makes about three requests a second, at no fixed distance from the prober's. */
const THINK_MS = { min: 150, max: 400 };

const prober = new Prober();
const usersMs: number[] = [];
let using: Promise<never> | undefined;

async function useService(service: Service): Promise<never> {
  const socket = connect({ ...service, noDelay: true });
  const responses = createInterface({ input: socket })[Symbol.asyncIterator]();
  for (;;) {
    const startedAtMs = performance.now();
    socket.write("order\n");
    const response = await responses.next();
    assert(response.value === "ordered", `a user was answered ${String(response.value)}`);
    usersMs.push(performance.now() - startedAtMs);
    await sleep(THINK_MS.min + Math.random() * (THINK_MS.max - THINK_MS.min));
  }
}

process.on("disconnect", () => process.exit(0));
process.on("message", ({ order, users }: ClientsRequest) => {
  using ??= users === undefined ? undefined : useService(users);
  process.send?.({ results: prober.round(order), usersMs: usersMs.splice(0) } satisfies ClientsResponse);
});

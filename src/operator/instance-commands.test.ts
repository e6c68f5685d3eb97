import { expect, test } from "@jest/globals";
import type { ProtectedVm } from "../api/protected-vm.ts";
import { POWER_ERROR_ANNOTATION, powerAnnotations } from "../api/requests.ts";
import { type Json, mergeJson, readObject } from "../lib/json-merge.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { KubeFailure } from "../platform/kube/kube-failure.ts";
import { commandInstance } from "./instance-commands.ts";

const name = { namespace: "shop", name: "web" };
const delayed = { since: "2027-01-02T10:00:00.000Z", vmiName: "web", resetsCount: 0 };
const cached = { metadata: { ...name, annotations: { [powerAnnotations.reset]: "true" } } };

/** Performs the command twice, as a plan from a stale cache does. */
async function performTwice(
  verb: "reset" | "pause",
  code?: "NotFound" | "Conflict" | "ServerTrouble",
  says: string = code ?? "",
): Promise<Json> {
  let stored: Json = cached;
  let callsCount = 0;
  const events: string[] = [];
  const cluster = {
    read: async () => stored,
    patch: async (_: unknown, patch: Json) => (stored = mergeJson(stored, patch)),
    putSubresource: async () => {
      callsCount += 1;
      if (code !== undefined) {
        throw new KubeFailure({ code, says, status: 500 }, says);
      }
    },
  } as unknown as Cluster;
  const perform = (): Promise<void> =>
    commandInstance(
      cluster,
      { tag: "commandInstance", name, verb, delayed },
      cached as unknown as ProtectedVm,
      ({ reason }) => events.push(reason),
    );
  await perform();
  await perform();
  return { callsCount, events, annotations: Object.keys(readObject(stored, "metadata", "annotations")) };
}

test("one request resets the VM once", async () => {
  expect(await performTwice("reset")).toEqual({
    callsCount: 1,
    events: ["Reset"],
    annotations: ["twinrun.dev/last-reset"],
  });
});

test("a reset that KubeVirt does not have is refused, and not repeated", async () => {
  expect(await performTwice("reset", "NotFound")).toEqual({
    callsCount: 1,
    events: ["PowerRefused"],
    annotations: [POWER_ERROR_ANNOTATION, "twinrun.dev/last-reset"],
  });
});

test("a reset that virt-api has stopped waiting for stays open, and is not repeated", async () => {
  const says = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)";
  expect(await performTwice("reset", "ServerTrouble", says)).toEqual({
    callsCount: 1,
    events: [],
    annotations: [powerAnnotations.reset, "twinrun.dev/last-reset"],
  });
});

test("pausing a paused VMI raises no warning", async () => {
  expect(await performTwice("pause", "Conflict")).toMatchObject({ events: [] });
});

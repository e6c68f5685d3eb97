import { expect, test } from "@jest/globals";
import { textWith } from "../../test/fixtures/messages.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { reconcileDrains, type ReleasedVmiOptions } from "./released-vmi-drains.ts";

type Case = {
  readonly when: string;
  readonly strategy?: string;
  readonly cluster?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly drainedFrom?: string;
  readonly isProtected?: boolean;
  readonly isUncordoned?: boolean;
  readonly hasPair?: boolean;
  readonly does: "ends it" | "forgets it" | "tells once" | "nothing";
};

test.each<Case>([
  { when: "its VirtualMachine says nothing, as before KubeVirt shuts it down", does: "ends it" },
  { when: "it is live-migrated where that is possible", strategy: "LiveMigrateIfPossible", does: "ends it" },
  { when: "its owner wants no drain to end it", strategy: "LiveMigrate", does: "tells once" },
  { when: "the cluster wants no drain to end guests", cluster: "LiveMigrate", does: "tells once" },
  {
    when: "its VirtualMachine says None, and the cluster LiveMigrate",
    strategy: "None",
    cluster: "LiveMigrate",
    does: "ends it",
  },
  { when: "the drain was cancelled", isUncordoned: true, does: "forgets it" },
  { when: "another program moves it", strategy: "External", does: "nothing" },
  { when: "nobody drains its node", drainedFrom: "", does: "nothing" },
  { when: "it never was a side of a guest", annotations: {}, does: "nothing" },
  { when: "it is a side of a guest", labels: { "twinrun.dev/guest": "db-1" }, does: "nothing" },
  { when: "somebody took the marks off a side", hasPair: true, does: "nothing" },
  { when: "it is about to be protected again", isProtected: true, does: "nothing" },
])("[unprotected-vmi-drained] a released VMI, drained when $when: $does", async (given) => {
  const {
    strategy,
    cluster,
    labels = {},
    annotations = { "twinrun.dev/guest": "db-1" },
    drainedFrom = "node-a",
  } = given;
  const metadata = { namespace: "shop", name: "db", uid: "uid-1", labels, annotations };
  const vmi = { metadata, status: { phase: "Running", nodeName: "node-a", evacuationNodeName: drainedFrom } };
  const done: string[] = [];
  const options = {
    cluster: {
      list: async () => ({ items: [{ spec: { configuration: { evictionStrategy: cluster } } }] }),
      patch: async (_: unknown, patch: unknown) => {
        done.push(`patches ${JSON.stringify(patch)}`);
      },
      remove: async ({ name }: { name: string }, { uid }: { uid: string }) => {
        done.push(`ends ${name} ${uid}`);
      },
    },
    caches: {
      vmis: { list: () => [vmi] },
      nodes: { get: () => ({ spec: { unschedulable: given.isUncordoned !== true } }) },
      machines: { get: () => ({ spec: { template: { spec: { evictionStrategy: strategy } } } }) },
      pairs: { get: (key: string) => (given.hasPair === true && key === "twinrun/db-1" ? {} : undefined) },
      protectedVms: { listBy: () => (given.isProtected === true ? [{}] : []) },
    },
    events: { record: ({ note }: { note: string }) => done.push(note) },
    namespace: "twinrun",
    log: silentLog,
    signal: new AbortController().signal,
  } as unknown as ReleasedVmiOptions;
  const reported = new Map<string, number>();
  await reconcileDrains(options, reported, 0);
  const expected = {
    "ends it": [/^ends db uid-1$/],
    "forgets it": [/^patches .*"evacuationNodeName":null/],
    "tells once": [/restart db -n shop/],
    nothing: [],
  };
  expect(done).toEqual(expected[given.does].map((text) => textWith(text)));
  await reconcileDrains(options, reported, 0);
  expect(done).toHaveLength(given.does.endsWith("it") ? 2 : expected[given.does].length);
});

/** Released VMIs on one node, all marked for eviction. The one named `locked` cannot be deleted. */
function fakeDrain(names: readonly string[], evictionStrategy: string) {
  const annotations = { "twinrun.dev/guest": "db-1" };
  const status = { phase: "Running", nodeName: "node-a", evacuationNodeName: "node-a" };
  const vmis = names.map((name) => ({ metadata: { namespace: "shop", name, uid: name, annotations }, status }));
  const done: string[] = [];
  const remove = async ({ name }: { name: string }): Promise<void> => {
    if (name === "locked") {
      throw new Error("a webhook denied the request");
    }
    done.push(`ends ${name}`);
  };
  const options = {
    cluster: { remove },
    caches: {
      vmis: { list: () => vmis },
      nodes: { get: () => ({ spec: { unschedulable: true } }) },
      machines: { get: () => ({ spec: { template: { spec: { evictionStrategy } } } }) },
      pairs: { get: () => undefined },
      protectedVms: { listBy: () => [] },
    },
    events: { record: ({ reason }: { reason: string }) => done.push(reason) },
    namespace: "twinrun",
    log: silentLog,
    signal: new AbortController().signal,
  } as unknown as ReleasedVmiOptions;
  const reported = new Map<string, number>();
  return { status, done, reconcileAt: (minute: number) => reconcileDrains(options, reported, minute * 60_000) };
}

test("a VMI that cannot be deleted does not block the drain of the others", async () => {
  const { done, reconcileAt } = fakeDrain(["locked", "db"], "None");
  await reconcileAt(0);
  expect(done).toEqual(["ends db"]);
});

test("a blocked drain is reported repeatedly, because events expire", async () => {
  const { done, reconcileAt } = fakeDrain(["db"], "LiveMigrate");
  for (const minute of [0, 1, 4, 5, 6]) {
    await reconcileAt(minute);
  }
  expect(done).toEqual(["DrainWaits", "DrainWaits"]);
});

test("the next drain that waits for the same instance is reported at once", async () => {
  const { status, done, reconcileAt } = fakeDrain(["db"], "LiveMigrate");
  for (const [minute, drainedFrom] of ["node-a", "", "node-a"].entries()) {
    status.evacuationNodeName = drainedFrom;
    await reconcileAt(minute);
  }
  expect(done).toEqual(["DrainWaits", "DrainWaits"]);
});

/** Drain controller for released VMIs, which keep running after their protection has ended. Runs only on the leader. */
import type { Vmi } from "../cluster/core/objects/cluster-objects.ts";
import { CANCEL_EVACUATION_PATCH } from "../cluster/core/sides/cancelled-drain.ts";
import { decideDrain, findFormerGuest, isDrained } from "../cluster/core/sides/released-vmi.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import type { EventRecorder } from "../platform/kube/event-recorder.ts";
import { keyOf, kindOf, type KubeObject } from "../platform/kube/kube-object.ts";
import { readText } from "../lib/json-merge.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { cachedKinds, type ObjectCaches } from "../cluster/informers/object-caches.ts";
import { elapsedSince } from "../lib/elapsed.ts";

export type ReleasedVmiOptions = {
  readonly cluster: Pick<Cluster, "list" | "patch" | "remove">;
  readonly caches: Pick<ObjectCaches, "vmis" | "machines" | "nodes" | "pairs" | "protectedVms">;
  readonly events: Pick<EventRecorder, "record">;
  /** The namespace that holds the GuestPairs. */
  readonly namespace: string;
  readonly log: Log;
  readonly signal: AbortSignal;
};

/** `kubectl drain` retries at the same interval. */
const CHECK_EVERY_MS = 5_000;
/** Events expire, after an hour by default, and a drain may wait for days. Repeated this often, the event stays one series. */
const EVENT_INTERVAL_MS = 5 * 60_000;

/** The time of the last event about a blocked drain, by VMI uid. */
type ReportTimes = Map<string, number>;

/** Runs until the signal is aborted; never rejects. */
export async function runDrainController(options: ReleasedVmiOptions): Promise<void> {
  const { signal } = options;
  const reportedAt: ReportTimes = new Map();
  while (!signal.aborted) {
    await reconcileDrains(options, reportedAt, Date.now());
    await sleep(CHECK_EVERY_MS, signal);
  }
}

/** A request that fails for one instance is tried again in the next round, and keeps no other instance waiting. */
export async function reconcileDrains(
  options: ReleasedVmiOptions,
  reportedAt: ReportTimes,
  nowMs: number,
): Promise<void> {
  const { caches, events, log } = options;
  const drained = caches.vmis.list().filter((each) => isDrained(each) && isReleased(options, each));
  for (const [uid, atMs] of reportedAt) {
    if (elapsedSince(atMs, nowMs) >= EVENT_INTERVAL_MS || !drained.some(({ metadata }) => metadata.uid === uid)) {
      reportedAt.delete(uid);
    }
  }
  for (const vmi of drained) {
    const { namespace, name, uid = "" } = vmi.metadata;
    const note = await reconcileDrain(options, vmi).catch((error: unknown) => {
      log.warn({ error, namespace, name }, "cannot drain a released VMI; retrying");
    });
    if (typeof note === "string" && !reportedAt.has(uid)) {
      reportedAt.set(uid, nowMs);
      events.record({ regarding: vmi, type: "Warning", reason: "DrainWaits", action: "Drain", note });
    }
  }
}

/** Returns what the drain waits for, if it has to wait. */
async function reconcileDrain(options: ReleasedVmiOptions, vmi: Vmi): Promise<string | undefined> {
  const { cluster, caches, log, signal } = options;
  const { namespace, name, uid = "" } = vmi.metadata;
  if (caches.nodes.get(vmi.status?.nodeName ?? "")?.spec?.unschedulable !== true) {
    await cluster.patch({ kind: cachedKinds.vmi, namespace, name }, CANCEL_EVACUATION_PATCH, { signal });
    return undefined;
  }
  const decision = decideDrain(vmi, await readStrategy(options, vmi));
  if (decision.tag === "end") {
    log.info({ namespace, name }, "deleting a released VMI, because its node is being drained");
    await cluster.remove({ kind: cachedKinds.vmi, namespace, name }, { uid, signal });
  }
  return decision.tag === "wait" ? decision.message : undefined;
}

async function readStrategy(options: ReleasedVmiOptions, { metadata }: Vmi): Promise<string | undefined> {
  const machine = options.caches.machines.get(keyOf(metadata));
  return readText(machine?.spec, "template", "spec", "evictionStrategy") ?? (await readDefault(options));
}

/** Removed labels and annotations do not make a VMI released: its ProtectedVM and its pair must be gone, too. */
function isReleased({ caches, namespace }: ReleasedVmiOptions, vmi: Vmi): boolean {
  const guest = findFormerGuest(vmi);
  const isProtected = caches.protectedVms.listBy("machine", keyOf(vmi.metadata)).length > 0;
  return guest !== undefined && !isProtected && caches.pairs.get(keyOf({ namespace, name: guest })) === undefined;
}

/** Reads the cluster's default eviction strategy. */
async function readDefault({ cluster, signal }: ReleasedVmiOptions): Promise<string | undefined> {
  const { items } = await cluster.list<KubeObject & { readonly spec?: unknown }>(
    kindOf("kubevirt.io/v1", "KubeVirt"),
    {},
    { signal },
  );
  return readText(items[0]?.spec, "configuration", "evictionStrategy");
}

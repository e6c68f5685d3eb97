/** Drain controller for released VMIs, which keep running after their protection has ended. Runs only on the leader. */
import { type Vmi } from "../cluster/core/objects/cluster-objects.ts";
import { WITHOUT_REQUEST } from "../cluster/core/sides/cancelled-drain.ts";
import { answerDrain, findFormerGuest, isDrained } from "../cluster/core/sides/given-back.ts";
import { type Cluster } from "../platform/kube/cluster.ts";
import { type EventRecorder } from "../platform/kube/event-recorder.ts";
import { keyOf, kindOf, type KubeObject } from "../platform/kube/kube-object.ts";
import { readText } from "../lib/json-merge.ts";
import { type Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { cachedKinds, type ObjectCaches } from "../cluster/informers/object-caches.ts";
import { elapsedSince } from "../lib/elapsed.ts";

export type GivenBackOptions = {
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
const TELL_EVERY_MS = 5 * 60_000;

/** The time of the last event about a blocked drain, by VMI uid. */
type Told = Map<string, number>;

/** Runs until the signal is aborted; never rejects. */
export async function keepAnsweringDrains(options: GivenBackOptions): Promise<void> {
  const { signal } = options;
  const told: Told = new Map();
  while (!signal.aborted) {
    await answerDrains(options, told, Date.now());
    await sleep(CHECK_EVERY_MS, signal);
  }
}

/** A request that fails for one instance is tried again in the next round, and keeps no other instance waiting. */
export async function answerDrains(options: GivenBackOptions, told: Told, nowMs: number): Promise<void> {
  const { caches, events, log } = options;
  const drained = caches.vmis.list().filter((each) => isDrained(each) && isGivenBack(options, each));
  for (const [uid, atMs] of told) {
    if (elapsedSince(atMs, nowMs) >= TELL_EVERY_MS || !drained.some(({ metadata }) => metadata.uid === uid)) {
      told.delete(uid);
    }
  }
  for (const vmi of drained) {
    const { namespace, name, uid = "" } = vmi.metadata;
    const note = await answer(options, vmi).catch((error: unknown) => {
      log.warn({ error, namespace, name }, "cannot drain a released VMI; retrying");
    });
    if (typeof note === "string" && !told.has(uid)) {
      told.set(uid, nowMs);
      events.record({ regarding: vmi, type: "Warning", reason: "DrainWaits", action: "Drain", note });
    }
  }
}

/** Returns what the drain waits for, if it has to wait. */
async function answer(options: GivenBackOptions, vmi: Vmi): Promise<string | undefined> {
  const { cluster, caches, log, signal } = options;
  const { namespace, name, uid = "" } = vmi.metadata;
  if (caches.nodes.get(vmi.status?.nodeName ?? "")?.spec?.unschedulable !== true) {
    await cluster.patch({ kind: cachedKinds.vmi, namespace, name }, WITHOUT_REQUEST, { signal });
    return undefined;
  }
  const decision = answerDrain(vmi, await readStrategy(options, vmi));
  if (decision.tag === "end") {
    log.info({ namespace, name }, "deleting a released VMI, because its node is being drained");
    await cluster.remove({ kind: cachedKinds.vmi, namespace, name }, { uid, signal });
  }
  return decision.tag === "wait" ? decision.message : undefined;
}

async function readStrategy(options: GivenBackOptions, { metadata }: Vmi): Promise<string | undefined> {
  const machine = options.caches.machines.get(keyOf(metadata));
  return readText(machine?.spec, "template", "spec", "evictionStrategy") ?? (await readDefault(options));
}

/** Removed labels and annotations do not make a VMI released: its ProtectedVM and its pair must be gone, too. */
function isGivenBack({ caches, namespace }: GivenBackOptions, vmi: Vmi): boolean {
  const guest = findFormerGuest(vmi);
  const isProtected = caches.protectedVms.listBy("machine", keyOf(vmi.metadata)).length > 0;
  return guest !== undefined && !isProtected && caches.pairs.get(keyOf({ namespace, name: guest })) === undefined;
}

/** Reads the cluster's default eviction strategy. */
async function readDefault({ cluster, signal }: GivenBackOptions): Promise<string | undefined> {
  const { items } = await cluster.list<KubeObject & { readonly spec?: unknown }>(
    kindOf("kubevirt.io/v1", "KubeVirt"),
    {},
    { signal },
  );
  return readText(items[0]?.spec, "configuration", "evictionStrategy");
}

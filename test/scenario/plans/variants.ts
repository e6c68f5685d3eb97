/** Variants of a planner's input, in which further operations are requested or facts have changed. They need not be reachable. */
import { CHECK_VOLUMES_ANNOTATION } from "../../../src/api/volume-check-request.ts";
import {
  DISCARD_DISKS_ANNOTATION,
  encodeOverrideRequest,
  powerAnnotations,
  requestAnnotations,
} from "../../../src/api/requests.ts";
import { CONVERT_ANNOTATION } from "../../../src/api/unprotect-options.ts";
import type { Observed } from "../../../src/cluster/core/guest/plan-types.ts";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson } from "../../../src/lib/json-merge.ts";
import { Random } from "../../../src/lib/random.ts";

/** `node` has one of the VM's replicas, and `at` is the present time. */
type Change = (observed: Observed, node: string, at: string) => Partial<Observed>;

const patch = <Value extends object>(value: Value, change: Json): Value => mergeJson(value as Json, change) as Value;
const patchVm = ({ protectedVm }: Observed, change: Json): Partial<Observed> => ({
  protectedVm: patch(protectedVm, change),
});
const annotate = (observed: Observed, name: string, value: string): Partial<Observed> =>
  patchVm(observed, { metadata: { annotations: { [name]: value } } });
const patchReport = ({ pair }: Observed, node: string, change: Json): Partial<Observed> => ({
  pair:
    pair &&
    patch(pair, { status: { sides: pair.status?.sides?.map((it) => (it.node === node ? patch(it, change) : it)) } }),
});

const CHANGES: Readonly<Record<string, Change>> = {
  deletion: (observed, _, at) => patchVm(observed, { metadata: { deletionTimestamp: at } }),
  "earlier deletion": (observed) => patchVm(observed, { metadata: { deletionTimestamp: "2020-01-01T00:00:00Z" } }),
  discard: (observed) => annotate(observed, DISCARD_DISKS_ANNOTATION, "true"),
  conversion: (observed) => annotate(observed, CONVERT_ANNOTATION, "true"),
  stop: (observed) => patchVm(observed, { spec: { runState: "Stopped" } }),
  start: (observed) => annotate(observed, requestAnnotations.start, "true"),
  restart: (observed, _, at) => annotate(observed, powerAnnotations.restart, at),
  reset: (observed, _, at) => annotate(observed, powerAnnotations.reset, at),
  switchover: (observed, node) => annotate(observed, requestAnnotations.switchoverTo, node),
  failover: (observed, node) => annotate(observed, requestAnnotations.failoverFrom, node),
  override: (observed, node, at) =>
    annotate(
      observed,
      requestAnnotations.forceOwner,
      encodeOverrideRequest({ who: "admin", node, why: "a test", at, isCertain: true }),
    ),
  "clear faults": (observed) => annotate(observed, requestAnnotations.clearFaults, "all"),
  check: (observed, node, at) => annotate(observed, CHECK_VOLUMES_ANNOTATION, JSON.stringify({ node, at })),
  resize: (observed, _, at) => patchVm(observed, { spec: { hardware: { cpus: 3, restartAt: at } } }),
  "other class": (observed) => patchVm(observed, { spec: { storage: { second: { storageClassName: "other" } } } }),
  "preferred node": (observed, node) => patchVm(observed, { spec: { placement: { preferredNode: node } } }),
  "new hook": ({ settings }) => ({ settings: { ...settings, hookImage: "twinrun/hook:next" } }),
  "lost node": ({ nodes }, node) => ({ nodes: nodes.filter(({ metadata }) => metadata.name !== node) }),
  "other role": (observed, node) => patchReport(observed, node, { role: "starting" }),
  "no content": (observed, node) => patchReport(observed, node, { content: null }),
  "no VirtualMachine": () => ({ virtualMachine: undefined }),
  refusal: () => ({ refusal: "exceeded quota" }),
  "new leader": ({ nowMs }) => ({ nowMs: nowMs + 400_000, leadingSinceMs: nowMs + 399_000 }),
  later: ({ nowMs }) => ({ nowMs: nowMs + 130_000 }),
};

/** Applies one to three changes, which `seed` selects. */
export function varyInput(given: Observed, seed: number): { readonly observed: Observed; readonly name: string } {
  const random = new Random(seed);
  const pick = <Item>(items: readonly Item[]): Item => present(items[random.below(items.length)], "an item");
  const nodes = given.pair?.spec.sides.map(({ node }) => node) ?? ["node-a"];
  const changes = Array.from({ length: 1 + (seed % 3) }, () => pick(Object.entries(CHANGES)));
  const at = new Date(given.nowMs).toISOString();
  return {
    observed: changes.reduce((observed, [, change]) => ({ ...observed, ...change(observed, pick(nodes), at) }), given),
    name: `with ${changes.map(([name]) => name).join(", ")}`,
  };
}

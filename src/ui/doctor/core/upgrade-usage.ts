/** What the upgrade guard retains of each GuestPair and VMI. Thousands of whole objects would exceed its memory limit. */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { NOTES_ANNOTATION } from "../../../cluster/core/objects/guest-notes.ts";
import { planMemoryReserve } from "../../../cluster/core/objects/launcher-memory.ts";
import type { VmiView } from "../../../cluster/core/objects/object-views.ts";
import type { GuestPairView } from "../../../cluster/core/objects/vm-views.ts";
import { parseJsonObject, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";

export type PairUsage = {
  readonly guest: string;
  /** NAMESPACE/NAME of the ProtectedVM. */
  readonly vm: string;
  /** The namespaces of its replicas and of its retired volumes. */
  readonly namespaces: readonly string[];
  /** `vmi` is NAMESPACE/NAME. */
  readonly sides: readonly { readonly vmi: string; readonly tracker: string | undefined }[];
};

export type ReplicaUsage = {
  /** NAMESPACE/NAME. */
  readonly vmi: string;
  /** Undefined for a VMI from before 0.3.0. */
  readonly hookImage: string | undefined;
  /** The bytes that its successor gets in addition. */
  readonly memoryRaise: { readonly limits: number; readonly requests: number };
};

/** Empty for a GuestPair that no operator manages. */
export function readPairUsage({ metadata: { annotations = {} }, spec = {}, status }: GuestPairView): PairUsage[] {
  const { guest = "", sides = [] } = spec;
  const vm = annotations[vmiAnnotations.protectedVm];
  const retired = readObjects(parseJsonObject(annotations[NOTES_ANNOTATION]), "retired");
  const namespaces = [...sides.map(({ vmi }) => vmi), ...retired].flatMap((each) => readText(each, "namespace") ?? []);
  const usages = sides.map(({ node, vmi }) => ({
    vmi: `${vmi.namespace}/${vmi.name}`,
    tracker: status?.sides?.find((report) => report.node === node)?.tracking?.method,
  }));
  return vm === undefined ? [] : [{ guest, vm, namespaces, sides: usages }];
}

/** Empty for a VMI that has ended, or that was started without the hook, as before a live protection. */
export function readReplicaUsage(vmi: VmiView): ReplicaUsage[] {
  const { namespace = "", name, annotations = {} } = vmi.metadata;
  const hasEnded = ["Succeeded", "Failed"].includes(vmi.status?.phase ?? "");
  const hookImage = annotations[vmiAnnotations.hookImage];
  return hasEnded || annotations[vmiAnnotations.startedAs] === undefined
    ? []
    : [{ vmi: `${namespace}/${name}`, hookImage, memoryRaise: measureMemoryRaise(vmi) }];
}

/** KubeVirt creates a VirtualMachine's own VMI, whose limit the operator does not raise. */
function measureMemoryRaise({ metadata, spec = {} }: VmiView): ReplicaUsage["memoryRaise"] {
  const isOwn = metadata.ownerReferences?.some(({ kind }) => kind === "VirtualMachine") === true;
  const patch = isOwn ? undefined : planMemoryReserve(spec);
  const read = (domain: unknown, ...path: string[]): number | undefined => {
    const amount = readPath(domain, ...path);
    return typeof amount === "string" ? parseQuantity(amount) : typeof amount === "number" ? amount : undefined;
  };
  // With dedicated CPUs, KubeVirt derives the limit from the request, and that from the VM's size.
  const before =
    read(spec["domain"], "resources", "limits", "memory") ??
    read(spec["domain"], "resources", "requests", "memory") ??
    read(patch, "memory", "guest");
  const raise = (field: string): number => {
    const after = read(patch, "resources", field, "memory");
    return after === undefined ? 0 : after - (before ?? 0);
  };
  return { limits: raise("limits"), requests: raise("requests") };
}

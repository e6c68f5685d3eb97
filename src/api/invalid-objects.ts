/**
 * The usable parts of stored objects that do not parse. The API server stores such objects if its CRDs are newer than this
 * version, as after a rollback.
 */
import { isJson, type Json, readObjects, readText } from "../lib/json-merge.ts";
import type { CustomResource } from "./custom-resource.ts";
import { type ProtectedVm, protectedVmResource, type ProtectedVmStatus } from "./protected-vm.ts";

/** Losing one of these costs at most a part of the VM's history. The other fields decide where its data is. */
const REPORTED_FIELDS: readonly string[] = [
  ...(["conditions", "guestState", "addresses", "links", "checkpoint", "disks", "resync", "verification"] as const),
  ...(["lastFailover", "history", "group", "hardware", "cpu", "faults", "hardwareFaults", "monitoring"] as const),
  "disasterRecovery",
] satisfies readonly (keyof ProtectedVmStatus)[];

/** Users cannot correct a status, so the operator drops the fields that do not parse, and reports them again. */
export function dropInvalidStatus<Status extends Json>(resource: CustomResource, status: Status): Status {
  const isRecorded = (field: string): boolean => resource === protectedVmResource && !REPORTED_FIELDS.includes(field);
  const entries = Object.entries(status).filter(
    ([field, value]) => isRecorded(field) || resource.status.safeParse({ [field]: value }).success,
  );
  return Object.fromEntries(entries) as Status;
}

/** Settings that have no say in which disks a deletion retains. */
const OPTIONAL_SETTINGS = [
  "storage",
  "checkpoint",
  "failover",
  "start",
  "liveProtection",
  "runStrategy",
  "allowMasquerade",
];

/** The state that the VM is in, so that its deletion neither starts, resumes nor stops it. */
function findPresentRunState(status: Json): ProtectedVm["spec"]["runState"] {
  if (["Stopping", "Stopped"].includes(readText(status, "power", "phase") ?? "")) {
    return "Stopped";
  }
  return readText(status, "guestState") === "Paused" ? "Paused" : "Running";
}

/**
 * A ProtectedVM without the settings that its deletion does not need and that may stop the planner. The source of its disks is
 * never guessed, so the result may still be invalid.
 */
export function reduceForDeletion(stored: { readonly spec?: unknown; readonly status?: unknown }): unknown {
  const status = dropInvalidStatus(protectedVmResource, isJson(stored.status) ? stored.status : {});
  const spec = { ...(isJson(stored.spec) ? stored.spec : {}), hardware: undefined, monitoring: undefined };
  const nodes = readObjects(status, "replicas").map((replica) => readText(replica, "node"));
  const policy = readText(stored.status, "disasterRecovery", "policy");
  const substitutes: Json = {
    ...Object.fromEntries(OPTIONAL_SETTINGS.map((field) => [field, undefined])),
    mode: "FaultTolerant",
    runState: findPresentRunState(status),
    // Without its policy, a VM that a site failover has stopped would resume.
    disasterRecovery: policy === undefined ? undefined : { policyRef: { name: policy } },
    // No node has an empty host name, so no replica is created.
    placement: nodes.length === 2 ? { nodes } : { nodeSelector: { "kubernetes.io/hostname": "" } },
  };
  const invalid = protectedVmResource.spec.safeParse(spec).error?.issues.map(({ path }) => path[0]) ?? [];
  const replaced = Object.entries(substitutes).filter(([field]) => invalid.includes(field));
  return { ...stored, spec: { ...spec, ...Object.fromEntries(replaced) }, status };
}

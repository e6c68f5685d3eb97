/** Lookup of a VM's instance type and preference, and the ControllerRevisions that pin the VM to them. */
import { isJson, type Json, readObject, readPath, readText } from "../../../../src/lib/json-merge.ts";
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import { commonInstancetypes, commonPreferences } from "./common-presets.ts";
import { PresetError, type PresetField, presetFields, type Presets } from "./presets.ts";
import type { Vm } from "./vm-plan.ts";

const apiVersion = "instancetype.kubevirt.io/v1beta1";
const revisionKind = kindOf("apps/v1", "ControllerRevision");

export const commonPresetObjects: readonly KubeObject[] = Object.entries({
  VirtualMachineClusterInstancetype: commonInstancetypes,
  VirtualMachineClusterPreference: commonPreferences,
}).flatMap(([kind, specs]) => [...specs].map(([name, spec]) => ({ apiVersion, kind, metadata: { name }, spec })));

const listReferenced = ({ spec }: Vm): readonly PresetField[] =>
  presetFields.filter((field) => isJson(readPath(spec, field)));

function findRevisionName({ spec, status }: Vm, field: PresetField): string | undefined {
  const ref = readObject(status, `${field}Ref`);
  const isCurrent = ref["name"] === readText(spec, field, "name");
  return (
    readText(spec, field, "revisionName") ?? (isCurrent ? readText(ref, "controllerRevisionRef", "name") : undefined)
  );
}

async function readPreset(cluster: Cluster, vm: Vm, field: PresetField): Promise<KubeObject> {
  const { namespace } = vm.metadata;
  const name = readText(vm.spec, field, "name") ?? "unnamed";
  const kind = (readText(vm.spec, field, "kind") ?? `virtualmachinecluster${field}`).toLowerCase();
  const namespaced = !kind.includes("cluster");
  const ref = {
    kind: { apiVersion, kind, plural: `${kind}s`, namespaced },
    namespace: namespaced ? namespace : undefined,
    name,
  };
  const revision = findRevisionName(vm, field);
  const found =
    revision === undefined
      ? await cluster.read(ref)
      : readPath(await cluster.read({ kind: revisionKind, namespace, name: revision }), "data");
  if (found === undefined) {
    throw new PresetError(`${kind}s.instancetype.kubevirt.io "${revision ?? name}" not found`);
  }
  return found as KubeObject;
}

/** Throws a {@link PresetError} if one is missing. */
export async function readPresets(cluster: Cluster, vm: Vm): Promise<Presets> {
  const read = async (field: PresetField): Promise<[string, Json]> => [
    field,
    readObject(await readPreset(cluster, vm, field), "spec"),
  ];
  return Object.fromEntries(await Promise.all(listReferenced(vm).map(read)));
}

/** Stores the revisions that the VM does not have yet, and returns the status fields that name them. */
export async function storeRevisions(cluster: Cluster, vm: Vm): Promise<Json> {
  const { name: owner, namespace, uid } = vm.metadata;
  const ownerReferences = [{ apiVersion: vm.apiVersion, kind: vm.kind, name: owner, uid, controller: true }];
  const status: Record<string, Json> = {};
  for (const field of listReferenced(vm).filter((each) => findRevisionName(vm, each) === undefined)) {
    const preset = await readPreset(cluster, vm, field);
    const name = [owner, preset.metadata.name, preset.metadata.uid, preset.metadata.generation].join("-");
    if ((await cluster.read({ kind: revisionKind, namespace, name })) === undefined) {
      const metadata = { namespace, name, ownerReferences };
      await cluster.create({ apiVersion: "apps/v1", kind: "ControllerRevision", metadata, revision: 0, data: preset });
    }
    const kind = readText(vm.spec, field, "kind");
    status[`${field}Ref`] = { name: preset.metadata.name, kind, controllerRevisionRef: { name } };
  }
  return status;
}

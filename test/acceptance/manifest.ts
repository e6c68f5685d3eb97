/** The manifest in GUEST, and the objects that the cases derive from its ProtectedVM. */
import { parseAllDocuments } from "yaml";
import { isJson, type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";

const OWN_LABEL = "app.kubernetes.io/created-by";
const OWN_VALUE = "twinrun-acceptance";
/** Marks the Helm release and the objects that the suite has created. It deletes no others. */
export const OWN_SELECTOR = `${OWN_LABEL}=${OWN_VALUE}`;

export const isOwn = (object: Json | undefined): boolean =>
  readText(object, "metadata", "labels", OWN_LABEL) === OWN_VALUE;

export class Manifest {
  readonly name: string;
  readonly namespace: string;
  readonly protectedVm: Json;
  /** The namespace, networks and client pod. */
  readonly others: readonly Json[];
  /** The spec of the VM's template. Empty if the ProtectedVM adopts a VirtualMachine. */
  readonly template: Json;

  constructor(text: string, path: string) {
    const objects = parseAllDocuments(text)
      .map((document) => document.toJS() as unknown)
      .filter(isJson);
    const [vm, ...more] = objects.filter(({ kind }) => kind === "ProtectedVM");
    const name = readText(vm, "metadata", "name");
    if (vm === undefined || name === undefined || more.length > 0) {
      throw new Error(`GUEST must be a manifest with exactly one named ProtectedVM, and ${path} is not`);
    }
    this.name = name;
    this.namespace = readText(vm, "metadata", "namespace") ?? "default";
    // By default, the third fault in an hour isolates a component.
    this.protectedVm = mergeJson({ metadata: this.metadata, spec: { failover: { isolateAfterFaults: 16 } } }, vm);
    this.others = objects.filter((object) => object !== vm);
    this.template = readObject(vm, "spec", "virtualMachineTemplate", "spec");
  }

  /** For every object that the suite creates. */
  get metadata(): Json {
    return { name: this.name, namespace: this.namespace, labels: { [OWN_LABEL]: OWN_VALUE } };
  }

  get nodes(): readonly string[] {
    return (readPath(this.protectedVm, "spec", "placement", "nodes") ?? []) as readonly string[];
  }

  get #nodeSelector(): Json {
    return readObject(this.protectedVm, "spec", "placement", "nodeSelector");
  }

  /** The plugin's flag for this placement. */
  formatPlacement(nodes = this.nodes): string {
    const labels = Object.entries(this.#nodeSelector).map(([key, value]) => `${key}=${String(value)}`);
    return nodes.length > 0
      ? `--nodes ${nodes.join()}`
      : `--selector ${labels.length > 0 ? labels.join() : "kubernetes.io/os=linux"}`;
  }

  get diskName(): string {
    return readText(readObjects(this.template, "template", "spec", "domain", "devices", "disks")[0], "name") ?? "";
  }

  /** The template of the first disk's DataVolume. Any other disk is either not persistent, or not the suite's to change. */
  get dataVolume(): Json | undefined {
    const volume = readObjects(this.template, "template", "spec", "volumes").find(({ name }) => name === this.diskName);
    return readObjects(this.template, "dataVolumeTemplates").find(
      (each) => readText(each, "metadata", "name") === readText(volume, "dataVolume", "name"),
    );
  }

  /** Whether the VM uses a VirtualMachine or a claim that outlives the suite. */
  get hasForeignDisks(): boolean {
    const claims = readObjects(this.template, "template", "spec", "volumes").filter(
      (volume) => "dataVolume" in volume || "persistentVolumeClaim" in volume,
    );
    return !("template" in this.template) || claims.length > readObjects(this.template, "dataVolumeTemplates").length;
  }

  get storageClass(): string | undefined {
    return (
      readText(this.protectedVm, "spec", "storage", "first", "storageClassName") ??
      readText(this.dataVolume, "spec", "storage", "storageClassName") ??
      readText(this.dataVolume, "spec", "pvc", "storageClassName")
    );
  }

  /** The ProtectedVM with a merge patch on its template. */
  withTemplate(patch: Json): Json {
    return mergeJson(this.protectedVm, { spec: { virtualMachineTemplate: { spec: patch } } });
  }

  /** The same VM without Twinrun, on a node that the placement allows. */
  encodeVirtualMachine(): Json {
    const nodeSelectorTerms = this.nodes.map((node) => ({
      matchFields: [{ key: "metadata.name", operator: "In", values: [node] }],
    }));
    const placement =
      this.nodes.length === 0
        ? { nodeSelector: this.#nodeSelector }
        : { affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } } };
    const spec = mergeJson(this.template, { running: null, runStrategy: "Always", template: { spec: placement } });
    return { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: this.metadata, spec };
  }
}

/**
 * The published types of Kubernetes and KubeVirt objects, in two forms: validated by the API server, or unchecked.
 *
 * Only types are imported, and those of Kubernetes one by one: the client's index would give the console's pages Node's globals.
 */
import type { V1LabelSelector } from "@kubernetes/client-node/dist/gen/models/V1LabelSelector.js";
import type { V1NodeSelectorTerm } from "@kubernetes/client-node/dist/gen/models/V1NodeSelectorTerm.js";
import type * as kubevirt from "@kubevirt-ui-ext/kubevirt-api/kubevirt";
import { type UncheckedList, asObjects } from "../lib/json-merge.ts";

/** The packages prefix the names that their generator reserves, such as `default` and `configuration`. */
type JsonName<Field> = Field extends `_${infer Name}` ? Name : Field;

/** The named fields of an object that the API server has validated, as JSON: times are strings. */
export type Validated<T, Name extends keyof T = keyof T> = {
  readonly [Field in keyof Pick<T, Name> as JsonName<Field>]:
    ValidatedValue<T[Field]> | (undefined extends T[Field] ? undefined : never);
};
type ValidatedValue<T> = T extends Date
  ? string | null
  : T extends readonly (infer Item)[]
    ? readonly ValidatedValue<Item>[]
    : T extends object
      ? Validated<T>
      : T;

/**
 * An object in which any value may be missing or of another type. No schema covers the template in a ProtectedVM, the patches in a
 * VirtualMachine's annotations, or a manifest from a file or a vault. The compiler checks the names of the fields, and requires `?.`
 * for objects and `asText` or `asObjects` for the rest. Wrong values are passed on, so that KubeVirt reports them.
 */
export type Unchecked<T> = {
  readonly [Field in keyof T as JsonName<Field>]?: UncheckedValue<NonNullable<T[Field]>> | undefined;
};
type UncheckedValue<T> = T extends readonly (infer Item)[]
  ? UncheckedList<UncheckedValue<Item>>
  : T extends object
    ? Unchecked<T> | null
    : unknown;

/** The spec of a VirtualMachine, or of a ProtectedVM's template of one. */
export type VmSpec = Unchecked<kubevirt.V1VirtualMachineSpec>;
export type InstanceTemplate = Unchecked<kubevirt.V1VirtualMachineInstanceTemplateSpec>;
export type InstanceSpec = Unchecked<kubevirt.V1VirtualMachineInstanceSpec>;
export type InstanceDomain = Unchecked<kubevirt.V1DomainSpec>;
export type InstanceDisk = Unchecked<kubevirt.V1Disk>;
export type InstanceVolume = Unchecked<kubevirt.V1Volume>;
export type InstanceInterface = Unchecked<kubevirt.V1Interface>;
export type InstanceNetwork = Unchecked<kubevirt.V1Network>;
export type DataVolumeTemplate = Unchecked<kubevirt.V1DataVolumeTemplateSpec>;
export type DataVolumeSource = Unchecked<kubevirt.V1beta1DataVolumeSource>;
export type Toleration = Unchecked<kubevirt.K8sIoApiCoreV1Toleration>;
export type PodAffinityTerm = Unchecked<kubevirt.K8sIoApiCoreV1PodAffinityTerm>;
export type SpreadConstraint = Unchecked<kubevirt.K8sIoApiCoreV1TopologySpreadConstraint>;
export type LabelSelector = Unchecked<V1LabelSelector>;
export type NodeSelectorTerm = Unchecked<V1NodeSelectorTerm>;

export const listInstanceDisks = (spec: InstanceSpec): readonly InstanceDisk[] =>
  asObjects(spec.domain?.devices?.disks);
export const listInstanceInterfaces = (spec: InstanceSpec): readonly InstanceInterface[] =>
  asObjects(spec.domain?.devices?.interfaces);

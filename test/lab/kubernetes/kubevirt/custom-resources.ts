/**
 * CRDs of KubeVirt, CDI and Multus that the lab supports. The schemas accept anything. Names, scope, versions and the
 * VMI's missing status subresource match upstream.
 */

type Definition = {
  readonly kind: string;
  readonly plural: string;
  readonly shortNames?: readonly string[];
  readonly hasStatus?: true;
  readonly scope?: "Cluster";
  readonly columns?: Readonly<Record<string, string>>;
};

export const customResourceDefinitions: readonly object[] = [
  ...defineResources(
    "kubevirt.io",
    ["v1", "v1alpha3"],
    [
      {
        kind: "VirtualMachine",
        plural: "virtualmachines",
        shortNames: ["vm", "vms"],
        hasStatus: true,
        columns: { Status: ".status.printableStatus", Ready: ".status.conditions[?(@.type=='Ready')].status" },
      },
      {
        kind: "VirtualMachineInstance",
        plural: "virtualmachineinstances",
        shortNames: ["vmi", "vmis"],
        columns: {
          Phase: ".status.phase",
          IP: ".status.interfaces[0].ipAddress",
          NodeName: ".status.nodeName",
          Ready: ".status.conditions[?(@.type=='Ready')].status",
        },
      },
      {
        kind: "VirtualMachineInstanceMigration",
        plural: "virtualmachineinstancemigrations",
        shortNames: ["vmim", "vmims"],
        hasStatus: true,
        columns: { Phase: ".status.phase", VMI: ".spec.vmiName" },
      },
      {
        kind: "KubeVirt",
        plural: "kubevirts",
        shortNames: ["kv", "kvs"],
        hasStatus: true,
        columns: { Phase: ".status.phase" },
      },
    ],
  ),
  ...defineResources(
    "instancetype.kubevirt.io",
    ["v1beta1"],
    ["Instancetype", "Preference"].flatMap((name): Definition[] => [
      { kind: `VirtualMachine${name}`, plural: `virtualmachine${name.toLowerCase()}s` },
      { kind: `VirtualMachineCluster${name}`, plural: `virtualmachinecluster${name.toLowerCase()}s`, scope: "Cluster" },
    ]),
  ),
  ...defineResources(
    "cdi.kubevirt.io",
    ["v1beta1"],
    [
      {
        kind: "DataVolume",
        plural: "datavolumes",
        shortNames: ["dv", "dvs"],
        hasStatus: true,
        columns: { Phase: ".status.phase", Progress: ".status.progress" },
      },
      { kind: "DataSource", plural: "datasources", hasStatus: true },
    ],
  ),
  ...defineResources(
    "k8s.cni.cncf.io",
    ["v1"],
    [
      {
        kind: "NetworkAttachmentDefinition",
        plural: "network-attachment-definitions",
        shortNames: ["net-attach-def"],
      },
    ],
  ),
];

/** The first version is the stored one. */
export function defineResources(
  group: string,
  versions: readonly string[],
  definitions: readonly Definition[],
): object[] {
  return definitions.map(({ kind, plural, shortNames, hasStatus, scope = "Namespaced", columns = {} }) => ({
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: `${plural}.${group}` },
    spec: {
      group,
      scope,
      names: { kind, plural, singular: kind.toLowerCase(), shortNames, categories: scope === "Cluster" ? [] : ["all"] },
      versions: versions.map((name, index) => ({
        name,
        served: true,
        storage: index === 0,
        schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
        ...(hasStatus === true ? { subresources: { status: {} } } : {}),
        additionalPrinterColumns: [
          { name: "Age", type: "date", jsonPath: ".metadata.creationTimestamp" },
          ...Object.entries(columns).map(([name, jsonPath]) => ({ name, type: "string", jsonPath })),
        ],
      })),
    },
  }));
}

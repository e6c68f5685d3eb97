/** Preflight checks of an import. */
import { expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { buildObject, buildWorkload } from "../../../test/fixtures/ui/doctor-facts.ts";
import { KubeFailure } from "../../platform/kube/kube-failure.ts";
import type { ResourceKind } from "../../platform/kube/kube-object.ts";
import type { Json } from "../../lib/json-merge.ts";
import { parseCommandLine } from "../../ui/cli/command-line.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { TransferSession } from "./transfer-session.ts";
import { assertAcceptable } from "./import-checks.ts";
import { parseImportSpec, planImport } from "./import-plan.ts";

type Case = {
  readonly when: string;
  readonly flags?: readonly string[];
  readonly template?: Json;
  /** Objects beside the usual ones. */
  readonly objects?: readonly KubeObject[];
  /** Kinds that the user may not list. */
  readonly hidden?: readonly string[];
  /** The API server's error for the creation of each kind. */
  readonly refusals?: Readonly<Record<string, KubeFailure>>;
  readonly message: Names;
};

const usual = [
  buildObject("Node", "node-a"),
  buildObject("Node", "node-b"),
  buildObject("NetworkAttachmentDefinition", "lan"),
  buildObject("StorageClass", "local"),
];

const refuse = (code: "Forbidden" | "Refused" | "AlreadyExists", message: string = code): KubeFailure =>
  new KubeFailure({ code } as KubeFailure["detail"], message);

/** "taken", or the message of the refusal. */
async function runChecks({
  flags = [],
  template = {},
  objects = [],
  hidden = [],
  refusals = {},
}: Case): Promise<string> {
  const nodes = flags.includes("--nodes") ? [] : ["--nodes", "node-a,node-b"];
  const invocation = parseCommandLine(["import", "a.qcow2", "--name", "web", "--memory", "1Gi", ...nodes, ...flags]);
  const cluster = {
    list: ({ kind }: ResourceKind) =>
      hidden.includes(kind)
        ? Promise.reject(refuse("Forbidden"))
        : Promise.resolve({ items: [...usual, ...objects].filter((each) => each.kind === kind) }),
    read: ({ kind }: { readonly kind: ResourceKind }) =>
      Promise.resolve(objects.find((each) => each.kind === kind.kind)),
    create: (object: KubeObject, { dryRun }: { readonly dryRun?: boolean }) => {
      const refusal = dryRun === true ? refusals[object.kind] : new Error("a check has made something");
      return refusal === undefined ? Promise.resolve(object) : Promise.reject(refusal);
    },
  };
  const session = { invocation, cluster, call: {}, systemNamespace: "twinrun" } as unknown as TransferSession;
  try {
    const options = parseImportSpec(invocation, { namespace: "shop", machine: undefined, template });
    await assertAcceptable(session, options, planImport(options, [{ virtualBytes: 2 ** 30, identity: "a" }]));
    return "taken";
  } catch (error) {
    return (error as Error).message;
  }
}

const taken = /^taken$/;
const fast = ["--storage-class", "fast"];
const madeByHand = { ...buildObject("PersistentVolume", "one"), spec: { storageClassName: "fast" } };
const onOvn = { ...buildObject("NetworkAttachmentDefinition", "overlay"), spec: { config: '{ "type": "kube-ovn" }' } };
const asBinding = buildWorkload("operator", { args: ["--hook-mode=NetworkBinding"] });
const inOffice = {
  domain: { devices: { interfaces: [{ name: "lan", bridge: {} }] } },
  networks: [{ name: "lan", multus: { networkName: "office" } }],
};
const templateWith = (spec: Json, metadata: Json = {}): Json => ({
  spec: { virtualMachineTemplate: { spec: { template: { metadata, spec: { domain: {} } } } }, ...spec },
});

test.each<Case>([
  { when: "all is there", flags: ["--network", "lan", "--storage-class", "local"], message: taken },
  {
    when: "a node is missing",
    flags: ["--nodes", "node-a,node-x"],
    message: ["node-x", "node-a", "node-b"],
  },
  { when: "nodes cannot be seen", flags: ["--nodes", "node-a,node-x"], hidden: ["Node"], message: taken },
  {
    when: "a network is missing",
    flags: ["--network", "other/office"],
    message: ["NetworkAttachmentDefinition office", "other", "lan"],
  },
  {
    when: "a network of the template is missing",
    template: templateWith({ virtualMachineTemplate: { spec: { template: { spec: inOffice } } } }),
    message: ["NetworkAttachmentDefinition", "office", "shop"],
  },
  {
    when: "networks cannot be seen",
    flags: ["--network", "office"],
    hidden: ["NetworkAttachmentDefinition"],
    message: taken,
  },
  {
    when: "the namespace has a primary user-defined network",
    objects: [
      {
        apiVersion: "v1",
        kind: "Namespace",
        metadata: { name: "shop", labels: { "k8s.ovn.org/primary-user-defined-network": "" } },
      },
    ],
    message: /primary user-defined network/,
  },
  {
    when: "the network is on OVN",
    flags: ["--network", "overlay"],
    objects: [onOvn],
    message: ["shop/overlay", "kube-ovn"],
  },
  { when: "the storage class is missing", flags: fast, message: ["StorageClass fast", "local"] },
  {
    when: "the template's class for the second side is missing",
    template: templateWith({ storage: { second: { storageClassName: "far" } } }),
    message: "StorageClass far",
  },
  { when: "only a volume that was made by hand names the class", flags: fast, objects: [madeByHand], message: taken },
  { when: "classes cannot be seen", flags: fast, hidden: ["StorageClass"], message: taken },
  { when: "volumes cannot be seen", flags: fast, hidden: ["PersistentVolume"], message: taken },
  {
    when: "the hook is a network binding, and the guest gets no bridge",
    objects: [asBinding],
    message: [],
  },
  { when: "the hook is a network binding", flags: ["--network", "lan"], objects: [asBinding], message: taken },
  { when: "the operator cannot be seen", objects: [asBinding], hidden: ["Deployment"], message: taken },
  {
    when: "the template has a hook sidecar with a claim",
    template: templateWith({}, { annotations: { "hooks.kubevirt.io/hookSidecars": '[{"pvc":{}}]' } }),
    message: "PersistentVolumeClaim",
  },
  {
    when: "a quota leaves no room for the claim",
    refusals: { PersistentVolumeClaim: refuse("Forbidden", "exceeded quota") },
    message: /^exceeded quota/,
  },
  {
    when: "an earlier import has made the claim",
    refusals: { PersistentVolumeClaim: refuse("AlreadyExists") },
    message: taken,
  },
  {
    when: "KubeVirt refuses the instance",
    refusals: { VirtualMachineInstance: refuse("Refused", "too many cores") },
    message: "too many cores",
  },
  {
    when: "the user may not make instances",
    refusals: { VirtualMachineInstance: refuse("Forbidden") },
    message: taken,
  },
])("[import-preflight] before a disk is read: $when", async (given) => {
  expect(await runChecks(given)).toEqual(textWith(given.message));
});

/** The labels of a replaced server: stored before its Node is deleted, and restored on request once the new one has joined. */
import { MAINTENANCE_ANNOTATION, REPLICATION_LINKS_ANNOTATION } from "../../api/requests.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { NODE_SETTINGS_CONFIG_MAP, type StoredNodeSettings, parseNodeSettings } from "../api/node-settings.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import type { ServerFacts } from "./server-checks.ts";
import type { ReplacementOffer, ReplacementStep, ServerAction } from "./server-step.ts";

type Entries = readonly (readonly [key: string, value: string])[];

const formatEntries = (entries: Entries): string => entries.map((entry) => entry.join("=")).join(" ");

const findAddress = ({ status }: Node): string | undefined =>
  status?.addresses?.find(({ type }) => type === "InternalIP")?.address;

/** The Node has the only record of these. Kubernetes and KubeVirt set their own again, except for roles. */
function readSettings(node: Node): StoredNodeSettings {
  const { uid = "", labels = {}, annotations = {} } = node.metadata;
  const isAutomatic = (key: string): boolean =>
    /^(?!node-role|topology[.]kub)([^/]*[.])?(kubernetes|kubevirt)[.]io\//.test(key);
  const isSetting = (key: string): boolean => key.startsWith("twinrun.dev/") && key !== MAINTENANCE_ANNOTATION;
  return {
    uid,
    address: findAddress(node),
    labels: Object.fromEntries(Object.entries(labels).filter(([key]) => !isAutomatic(key))),
    annotations: Object.fromEntries(Object.entries(annotations).filter(([key]) => isSetting(key))),
  };
}

const hasAny = (settings: StoredNodeSettings | undefined): boolean =>
  Object.keys({ ...settings?.labels, ...settings?.annotations }).length > 0;

const formatRestoreCommand = ({ name, to }: ServerFacts): string =>
  `kubectl twinrun replace-server ${name}${to === undefined ? "" : ` --to ${to}`} --restore-labels`;

export function explainSettings(facts: ServerFacts, node: Node): readonly string[] {
  const settings = readSettings(node);
  const lines = (["labels", "annotations"] as const).flatMap((kind) => {
    const entries = Object.entries(settings[kind]);
    return entries.length === 0 ? [] : [`The new server may need these ${kind}: ${formatEntries(entries)}`];
  });
  return hasAny(settings) ? [...lines, `They are stored for: ${formatRestoreCommand(facts)}`] : [];
}

/** The end of the last message. */
export const formatRestoreHint = (facts: ServerFacts): string =>
  hasAny(parseNodeSettings(facts.nodeSettings?.[facts.name]))
    ? `; when the new server has joined, give it the old one's labels: ${formatRestoreCommand(facts)}`
    : "";

function patchSettings({ name, systemNamespace: namespace }: ServerFacts, text: string | null): ServerAction {
  const target = { kind: "configMap", namespace, name: NODE_SETTINGS_CONFIG_MAP } as const;
  return { tag: "patch", target, patch: { data: { [name]: text } } };
}

/** Also replaces what an earlier server of this name has left. */
export function planSettingsStorage(facts: ServerFacts, node: Node): readonly ServerAction[] {
  const { name, nodeSettings, systemNamespace: namespace } = facts;
  const settings = readSettings(node);
  const text = hasAny(settings) ? JSON.stringify(settings) : undefined;
  const object = { apiVersion: "v1", kind: "ConfigMap", metadata: { namespace, name: NODE_SETTINGS_CONFIG_MAP } };
  const creation = nodeSettings === undefined ? [{ tag: "create", object } as const] : [];
  return text === nodeSettings?.[name] ? [] : [...creation, patchSettings(facts, text ?? null)];
}

/**
 * False for a label that states what only the new server can know. The power-off rule counts the control plane by its roles, and a
 * storage driver finds the old server's volumes by its name or ID.
 */
function isPortable([key, value]: Entries[number], oldName: string): boolean {
  const isRole = /^node-role[.]kubernetes[.]io\/(control-plane|master|etcd|arbiter)$/.test(key);
  const isIdentity = value === oldName || /\/(nodeid|node|nodename|hostname|internal-ip)$/.test(key);
  return !isRole && !isIdentity;
}

type Restoration = {
  readonly node: Node;
  readonly labels: Entries;
  readonly annotations: Entries;
  readonly omitted: Entries;
};

/** Returns the cause if there is nothing to restore, or nowhere to. What the new server has already is never changed. */
function planRestoration({ name, to = name, nodes, nodeSettings }: ServerFacts): Restoration | string {
  const settings = parseNodeSettings(nodeSettings?.[name]);
  const node = nodes.find(({ metadata }) => metadata.name === to);
  if (settings === undefined) {
    return `no labels of ${name} are stored: they are stored when it is removed, and until they are restored`;
  }
  if (node === undefined || node.metadata.uid === settings.uid) {
    return `the new ${to} has not joined the cluster yet`;
  }
  const [labels = [], annotations = []] = (["labels", "annotations"] as const).map((kind) =>
    Object.entries(settings[kind]).filter(([key]) => node.metadata[kind]?.[key] === undefined),
  );
  // The links have addresses, and the other annotations describe the old hardware.
  const hasSameAddress = settings.address !== undefined && settings.address === findAddress(node);
  const restored = {
    labels: labels.filter((label) => isPortable(label, name)),
    annotations: annotations.filter(([key]) => key === REPLICATION_LINKS_ANNOTATION && hasSameAddress),
  };
  const isRestored = (entry: Entries[number]): boolean => Object.values<Entries>(restored).flat().includes(entry);
  return { node, ...restored, omitted: [...labels, ...annotations].filter((entry) => !isRestored(entry)) };
}

export function offerLabelRestoration(facts: ServerFacts): ReplacementOffer {
  const plan = planRestoration(facts);
  if (typeof plan === "string") {
    return { tag: "refused", message: plan };
  }
  const { name, uid: nodeUid = "" } = plan.node.metadata;
  const restored = [...plan.labels, ...plan.annotations];
  const explains = [
    restored.length === 0 ? `${name} lacks nothing that can be restored.` : `${name} gets: ${formatEntries(restored)}`,
    ...(plan.omitted.length === 0
      ? []
      : [`These describe the old server, so set them yourself if they still apply: ${formatEntries(plan.omitted)}`]),
  ];
  const at = new Date(facts.nowMs).toISOString();
  return {
    tag: "possible",
    confirmation: { explains, asks: `Restore the labels on ${name}?` },
    basis: { nodeUid, retiredUids: [], at, restored: restored.map((entry) => entry.join("=")) },
  };
}

export function decideLabelRestoration(
  facts: ServerFacts,
  { nodeUid, restored = [] }: ReplacementBasis,
): ReplacementStep {
  const plan = planRestoration(facts);
  if (typeof plan === "string") {
    return { tag: "refused", message: plan, actions: [] };
  }
  const { name, uid } = plan.node.metadata;
  if (uid !== nodeUid || ![...plan.labels, ...plan.annotations].every((entry) => restored.includes(entry.join("=")))) {
    return { tag: "refused", message: `${name} or its labels have changed meanwhile: start again`, actions: [] };
  }
  const metadata = { uid, labels: Object.fromEntries(plan.labels), annotations: Object.fromEntries(plan.annotations) };
  const actions = [
    { tag: "patch", target: { kind: "node", name }, patch: { metadata } } as const,
    patchSettings(facts, null),
  ];
  return { tag: "done", message: `the labels are restored on ${name}`, actions };
}

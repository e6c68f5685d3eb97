/** Command session: the parsed command line, the cluster, the terminal, and helpers to read from the cluster. */
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { tryLookup, findObject, kinds, listObjects } from "../../../platform/kube/cluster-reader.ts";
import type { CallOptions, Cluster } from "../../../platform/kube/cluster.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { tryReadPair, readVm } from "../../../cluster/informers/guest-reading.ts";
import type { Invocation } from "./command-line.ts";
import type { Terminal } from "./terminal.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { readOperatorOutage } from "../../../cluster/informers/operator-health.ts";
import { maskVm } from "../../../cluster/core/objects/operator-outage.ts";

export { tryLookup, tryReadPair, findObject, kinds, listObjects, readVm };

export type Session = {
  readonly invocation: Invocation;
  readonly cluster: Cluster;
  readonly terminal: Terminal;
  readonly ownVersion: string;
  readonly systemNamespace: string;
  /** Aborted by ^C. */
  readonly signal: AbortSignal;
  /** Options for every request: the signal, and how long it may take. */
  readonly call: CallOptions;
};

/** The namespace of -n, else that of the context, else `default`. */
export async function readNamespace({ invocation, cluster }: Session): Promise<string> {
  return invocation.texts.get("namespace") ?? (await cluster.readOwnNamespace()) ?? "default";
}

/** The namespace to look in; undefined for all. */
export async function readScope(session: Session): Promise<string | undefined> {
  const { switches, texts, names } = session.invocation;
  if (!switches.has("all-namespaces")) {
    return readNamespace(session);
  }
  if (texts.has("namespace") || names.length > 0) {
    throw usageError(
      `--all-namespaces cannot be combined with ${names.length > 0 ? "names" : "--namespace"}: omit one of them`,
    );
  }
  return undefined;
}

/** The ProtectedVMs that were named, in that order, or all in the namespace, sorted by namespace and name. */
export async function readVms(session: Session, namespace: string | undefined): Promise<readonly ProtectedVmView[]> {
  const { names } = session.invocation;
  if (names.length > 0) {
    return Promise.all(names.map((name) => readVm(session, namespace ?? "default", name)));
  }
  return sortObjects(await listObjects<ProtectedVmView>(session, kinds.protectedVm, { namespace }));
}

/** For commands that show a status: without an operator it is Unknown, and a warning says why. */
export async function readVerifiedVms(
  session: Session,
  namespace: string | undefined,
): Promise<readonly ProtectedVmView[]> {
  const vms = await readVms(session, namespace);
  const outage = await readOperatorOutage(session, vms);
  if (outage !== undefined) {
    session.terminal.log(`Warning: ${outage.message}`);
  }
  return vms.map((vm) => maskVm(vm, outage));
}

export function sortObjects<T extends KubeObject>(objects: readonly T[]): readonly T[] {
  const key = ({ metadata }: T): string => `${metadata.namespace ?? ""}\n${metadata.name}`;
  return objects.toSorted((one, other) => (key(one) < key(other) ? -1 : 1));
}

/** Command session: the parsed command line, the cluster, the terminal, and helpers to read from the cluster. */
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { tryLookup, findObject, kinds, listObjects } from "../../../platform/kube/cluster-reader.ts";
import type { CallOptions, Cluster } from "../../../platform/kube/cluster.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { tryReadPair, readVm } from "../../../cluster/informers/guest-reading.ts";
import type { Invocation, ParsedCommandLine, CommandSpec } from "./command.ts";
import type { Terminal } from "./terminal.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { readOperatorOutage } from "../../../cluster/informers/operator-health.ts";
import { maskVm } from "../../../cluster/core/objects/operator-outage.ts";

export { tryLookup, tryReadPair, findObject, kinds, listObjects, readVm };

type SessionContext = {
  readonly cluster: Cluster;
  readonly terminal: Terminal;
  readonly environment: NodeJS.ProcessEnv;
  readonly ownVersion: string;
  readonly systemNamespace: string;
  /** Aborted by ^C. */
  readonly signal: AbortSignal;
  /** Options for every request: the signal, and how long it may take. */
  readonly call: CallOptions;
};

/** `Own` is the table of the flags that only this command takes. */
export type Session<Own = never> = SessionContext & { readonly invocation: Invocation<Own> };

export type Command = CommandSpec & {
  /** Returns the exit status. */
  readonly run: (session: SessionContext & { readonly invocation: ParsedCommandLine }) => Promise<number>;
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

/** The ProtectedVM of the first argument. */
export async function readNamedVm(session: Session): Promise<ProtectedVmView> {
  return readVm(session, await readNamespace(session), session.invocation.names[0] ?? "");
}

export const CLI_FIELD_MANAGER = "kubectl-twinrun";

export async function patchVm({ cluster, call }: Session, { metadata }: ProtectedVmView, patch: Json): Promise<void> {
  const ref = { kind: kinds.protectedVm, namespace: metadata.namespace ?? "default", name: metadata.name };
  await cluster.patch(ref, patch, { ...call, fieldManager: CLI_FIELD_MANAGER });
}

type SelfReview = KubeObject & { readonly status?: { readonly userInfo?: { readonly username?: string } } };

/** The name of the user, as the API server knows it. */
export async function readUsername({ cluster, call }: Session): Promise<string> {
  const review: SelfReview = {
    apiVersion: "authentication.k8s.io/v1",
    kind: "SelfSubjectReview",
    metadata: { name: "self" },
  };
  const { status } = await cluster.create(review, call);
  return status?.userInfo?.username ?? "unknown user";
}

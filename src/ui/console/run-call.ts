/** Executes a page's API call with the user's own credentials. */
import type { CallRequest } from "../api/console-protocol.ts";
import { API_VERSION } from "../../api/custom-resource.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { tryLookup, listObjects } from "../../platform/kube/cluster-reader.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { refuse } from "./authenticator.ts";
import type { AccessSource } from "../../platform/kube/access.ts";
import { type Known, known } from "../../lib/known.ts";
import { readIncidents } from "../doctor/watchdog-pod.ts";
import { listVaultVms } from "../doctor/vault-vms.ts";
import { removeConfirmed } from "./confirmed-deletion.ts";

const FIELD_MANAGER = "twinrun-console";
const TIMEOUT_MS = 20_000;

const API_VERSIONS = {
  ProtectedVM: API_VERSION,
  Node: "v1",
  PersistentVolumeClaim: "v1",
  StorageClass: "storage.k8s.io/v1",
  VirtualMachine: "kubevirt.io/v1",
  DataVolume: "cdi.kubevirt.io/v1beta1",
  NetworkAttachmentDefinition: "k8s.cni.cncf.io/v1",
  SelfSubjectAccessReview: "authorization.k8s.io/v1",
  SelfSubjectReview: "authentication.k8s.io/v1",
} as const;

/** Throws a ConsoleRefusal with the API server's message. `signal` cancels long diagnostics when the page disconnects. */
export async function runCall(access: AccessSource, request: CallRequest, signal: AbortSignal): Promise<object> {
  const cluster = new Cluster(access);
  try {
    if ("kind" in request) {
      return await send(cluster, request);
    }
    const reader = { cluster, call: { timeoutMs: TIMEOUT_MS, signal } };
    if (request.verb === "vault") {
      return await listVaultVms(reader, request.namespace).then(known, toUnknown);
    }
    if (request.verb === "incidents") {
      const context = { ...reader, systemNamespace: request.systemNamespace };
      return await readIncidents(context).then(known, toUnknown);
    }
    // Loaded lazily to save memory on a server that never runs doctor.
    const options = { timeoutMs: TIMEOUT_MS, signal, fieldManager: FIELD_MANAGER };
    return await (await import("./run-diagnostics.ts")).runDiagnostics(cluster, request, options);
  } catch (error) {
    if (error instanceof KubeFailure) {
      throw refuse(statusOf(error), error.detail.code, apiMessageOf(error));
    }
    throw error instanceof CliFailure ? refuse(409, error.detail.code, error.message) : error;
  } finally {
    cluster.close();
  }
}

/** A missing component is not a request error, and the message explains how to install it. */
function toUnknown(error: unknown): Known<never> {
  if (error instanceof CliFailure || hasKubeCode(error, "Forbidden")) {
    return { tag: "unknown", why: error.message };
  }
  throw error;
}

async function send(cluster: Cluster, request: Extract<CallRequest, { kind: string }>): Promise<object> {
  const options = { timeoutMs: TIMEOUT_MS, fieldManager: FIELD_MANAGER };
  const { namespace } = request;
  const apiVersion = API_VERSIONS[request.kind];
  const kind = kindOf(apiVersion, request.kind);
  if (kind.namespaced !== (namespace !== undefined)) {
    const message =
      namespace === undefined ? `must be given for a ${kind.kind}` : `a ${kind.kind} has none; leave it out`;
    throw refuse(400, "WrongNamespace", `namespace: ${message}`);
  }
  switch (request.verb) {
    case "create": {
      if (request.kind === "SelfSubjectAccessReview") {
        // The API server rejects this kind unless its metadata is empty, and the client requires `name` or `generateName`.
        const metadata = { name: "", generateName: "" };
        return cluster.create({ apiVersion, kind: request.kind, metadata, spec: request.spec } as KubeObject, options);
      }
      const { name = "self", labels, annotations, spec, isDry: dryRun } = request;
      const metadata = { name, namespace, labels, annotations };
      return cluster.create({ apiVersion, kind: kind.kind, metadata, spec } as KubeObject, { ...options, dryRun });
    }
    case "patch": {
      const { name, patch, isDry: dryRun } = request;
      return cluster.patch<KubeObject>({ kind, namespace, name }, patch, { ...options, dryRun });
    }
    case "remove": {
      const { name, uid } = request;
      await removeConfirmed(cluster, { kind, namespace, name }, { ...options, uid });
      return {};
    }
    case "list":
      return tryLookup(listObjects({ cluster, call: { timeoutMs: TIMEOUT_MS } }, kind, { namespace }));
  }
}

function statusOf(error: KubeFailure): number {
  if (hasKubeCode(error, "Unauthorized")) {
    return 401;
  }
  if (hasKubeCode(error, "Forbidden")) {
    return 403;
  }
  return hasKubeCode(error, "Unreachable", "TimedOut", "Untrusted", "ServerTrouble", "AccessUnusable") ? 502 : 409;
}

/** Prefers the API server's own message. */
const apiMessageOf = ({ detail, message }: KubeFailure): string => ("says" in detail ? detail.says : message);

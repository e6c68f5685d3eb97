/**
 * Transfer pod: mounts a volume while it is filled or read. It runs src/main/volume.ts from Twinrun's image, without
 * privileges, token or port. Its name is derived from the volume's, so that an interrupted command finds it again.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { CONTAINER_SECURITY, VOLUME_POD_SECURITY } from "../../cluster/core/objects/security-contexts.ts";
import { readObjects, readPath, readText } from "../../lib/json-merge.ts";
import { sha256 } from "../../lib/sha.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import type { PodStream } from "../../platform/kube/pod-stream.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { PodView, Workload } from "../../cluster/core/objects/pod-views.ts";
import { valueOr } from "../../lib/known.ts";
import { tryLookup, findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { TransferSession } from "./transfer-session.ts";
import type { FirmwareOwner } from "../../platform/linux/firmware-volume.ts";
import { encodeNodeAffinity } from "../../cluster/core/objects/node-affinity.ts";

export type VolumeRef = {
  readonly namespace: string;
  readonly claim: string;
  readonly isBlock: boolean;
  /** Set for a volume with firmware state, which is transferred as a firmware image. Writing needs its owner. */
  readonly firmware?: FirmwareOwner | "any" | undefined;
};

export type TransferPod = {
  readonly volume: VolumeRef;
  readonly access: "read" | "write";
  readonly image: string;
  /** The node on which the volume is provisioned or in use. Undefined allows any node. */
  readonly node?: string | undefined;
};

const CONTAINER = "volume";
const PROGRAM = ["node", "src/main/volume.ts"];
const MOUNT_PATH = "/volume";
const DEVICE_PATH = "/dev/volume";
const START_TIMEOUT_MS = 10 * 60_000;
const POLL_INTERVAL_MS = 500;

const pathInPod = ({ isBlock }: VolumeRef): string => (isBlock ? DEVICE_PATH : `${MOUNT_PATH}/disk.img`);
export const podNameOf = (claim: string): string => `twinrun-volume-${sha256(claim).slice(0, 10)}`;

export function buildTransferPod({ volume, access, image, node }: TransferPod, pullSecret?: string): KubeObject {
  const { namespace, claim, isBlock } = volume;
  const readOnly = access === "read";
  const pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      name: podNameOf(claim),
      namespace,
      labels: { "app.kubernetes.io/managed-by": "kubectl-twinrun" },
      annotations: { "twinrun.dev/volume": claim },
    },
    spec: {
      restartPolicy: "Never",
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      ...(pullSecret === undefined ? {} : { imagePullSecrets: [{ name: pullSecret }] }),
      terminationGracePeriodSeconds: 1,
      ...(node === undefined ? {} : { affinity: encodeNodeAffinity([node]) }),
      securityContext: VOLUME_POD_SECURITY,
      containers: [
        {
          name: CONTAINER,
          image,
          imagePullPolicy: "IfNotPresent",
          command: [...PROGRAM, "hold"],
          resources: { requests: { cpu: "100m", memory: "128Mi" }, limits: { memory: "512Mi" } },
          securityContext: CONTAINER_SECURITY,
          volumeMounts: [
            { name: "scratch", mountPath: "/tmp" },
            ...(isBlock ? [] : [{ name: "volume", mountPath: MOUNT_PATH, readOnly }]),
          ],
          ...(isBlock ? { volumeDevices: [{ name: "volume", devicePath: DEVICE_PATH }] } : {}),
        },
      ],
      volumes: [
        { name: "volume", persistentVolumeClaim: { claimName: claim } },
        { name: "scratch", emptyDir: { medium: "Memory", sizeLimit: "8Mi" } },
      ],
    },
  };
  return pod;
}

/** Returns --image, else the operator's image if it is readable, else `fallback`. */
export async function readTransferImage(session: TransferSession, fallback?: string): Promise<string> {
  const { invocation, systemNamespace: namespace } = session;
  const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=operator";
  const found = await tryLookup(listObjects<Workload>(session, kinds.deployment, { namespace, labelSelector }));
  const operatorImage = valueOr(found, [])[0]?.spec?.template?.spec?.containers?.[0]?.image;
  const image = invocation.texts.get("image") ?? operatorImage ?? fallback;
  if (image === undefined) {
    throw new CliFailure(
      "Failed",
      `cannot determine Twinrun's image (no operator is visible in namespace ${namespace}): name it with --image, as ` +
        "`kubectl get deployments --namespace twinrun --output wide` shows it to an administrator",
    );
  }
  return image;
}

/** Resolves when the pod runs. Reuses the pod of an earlier attempt. */
export async function startTransferPod(session: TransferSession, options: TransferPod): Promise<void> {
  const { cluster, terminal, signal, call } = session;
  const desired = buildTransferPod(options, session.invocation.texts.get("pull-secret"));
  const { namespace = "", name } = desired.metadata;
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  for (;;) {
    signal.throwIfAborted();
    const pod = await findObject<PodView>(session, { kind: kinds.pod, namespace, name });
    const state = decidePodState(pod);
    if (state.tag === "running") {
      return;
    }
    if (pod === undefined) {
      await createIfMissing(cluster, desired, call);
    } else if (state.tag === "ended") {
      await cluster.remove({ kind: kinds.pod, namespace, name }, { ...call, uid: pod.metadata.uid });
    }
    if (performance.now() > deadlineMs) {
      throw new CliFailure("TimedOut", `transfer pod ${name} is not running: ${state.message}`);
    }
    terminal.showProgress(`waiting for pod ${name}: ${state.message}`);
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
  }
}

async function createIfMissing(cluster: Cluster, pod: KubeObject, call: TransferSession["call"]): Promise<void> {
  await cluster.create(pod, call).catch((error: unknown) => {
    if (!hasKubeCode(error, "AlreadyExists")) {
      throw error;
    }
  });
}

type PodState = { readonly tag: "running" | "starting" | "ended"; readonly message: string };

function decidePodState(pod: PodView | undefined): PodState {
  if (pod === undefined) {
    return { tag: "starting", message: "being created" };
  }
  if (pod.metadata.deletionTimestamp !== undefined) {
    return { tag: "starting", message: "an earlier one is being deleted" };
  }
  const phase = readText(pod.status, "phase") ?? "Pending";
  if (phase === "Succeeded" || phase === "Failed") {
    return { tag: "ended", message: `it has ended (${phase})` };
  }
  const state = readPath(readObjects(pod.status, "containerStatuses")[0], "state");
  return phase === "Running" && readPath(state, "running") !== undefined
    ? { tag: "running", message: "runs" }
    : { tag: "starting", message: findWaitingReason(pod, readPath(state, "waiting")) ?? phase };
}

/** Returns the kubelet's or the scheduler's reason why the pod is not running yet. */
function findWaitingReason({ status }: PodView, waiting: unknown): string | undefined {
  const unscheduled = status?.conditions?.find((each) => each.type === "PodScheduled" && each.status === "False");
  return readText(waiting, "message") ?? readText(waiting, "reason") ?? unscheduled?.message;
}

function listServeArguments(volume: VolumeRef, access: TransferPod["access"]): readonly string[] {
  const { firmware } = volume;
  if (firmware === undefined) {
    return ["serve", access, pathInPod(volume)];
  }
  return ["serve-firmware", MOUNT_PATH, ...(firmware === "any" ? [] : [firmware.instance, firmware.uuid])];
}

export function openVolumeStream(
  { cluster, signal }: TransferSession,
  { volume, access }: Pick<TransferPod, "volume" | "access">,
): Promise<PodStream> {
  const command = [...PROGRAM, ...listServeArguments(volume, access)];
  const { namespace, claim } = volume;
  return cluster.openPodStream({ namespace, pod: podNameOf(claim), container: CONTAINER, command }, { signal });
}

/** Resolves when the pod is gone and the volume is free. After ^C it does not wait. */
export async function removeTransferPod(session: TransferSession, { namespace, claim }: VolumeRef): Promise<void> {
  const { cluster, signal } = session;
  const ref = { kind: kinds.pod, namespace, name: podNameOf(claim) };
  await cluster.remove(ref, { gracePeriodSeconds: 1 });
  while (!signal.aborted && (await findObject(session, ref)) !== undefined) {
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
  }
}

/** Whether the same request may succeed a moment later. */
export const isTransient = (error: unknown): boolean =>
  error instanceof KubeFailure &&
  ["Unreachable", "TimedOut", "ServerTrouble", "TooManyRequests", "BadAnswer", "NotFound"].includes(error.detail.code);

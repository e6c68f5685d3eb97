/**
 * Plans the restore of one volume of a recovered guest.
 *
 *   nothing --> claim and pod in Twinrun's namespace --pod succeeds--> the volume moves to a claim in the guest's namespace
 *
 * The pod reads from the vault with the operator's certificate, which can read every guest's points. Tenants must not be able to
 * inspect that pod, so the volume is filled in the namespace of the installation and given to the guest's own claim when it is
 * full.
 */
import { deleteVolume } from "../../../cluster/core/sides/volumes.ts";
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import { GUEST_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { CONTAINER_SECURITY, VOLUME_POD_SECURITY } from "../../../cluster/core/objects/security-contexts.ts";
import type {
  Claim,
  ClusterObject,
  ContainerStatus,
  LauncherPod,
  ObjectName,
} from "../../../cluster/core/objects/cluster-objects.ts";
import { addFileSystemOverhead } from "../../../cluster/core/objects/volume-overhead.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { VaultSite } from "../../../cluster/core/guest/recovery-types.ts";
import { encodeGuestMetadata, type GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import { fillerOf, belongsToRecovery, RECOVERED_ANNOTATION, type RecoveryDisk } from "./recovery-names.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import { FIRMWARE_CLAIM_BYTES } from "../../../api/firmware-settings.ts";
import { STATE_CLAIM_LABEL } from "../../../cluster/core/objects/persistent-state.ts";
import { encodeNodeAffinity } from "../../../cluster/core/objects/node-affinity.ts";
import { asText } from "../../../lib/json-merge.ts";

export type VolumeFillPlan = {
  readonly actions: readonly Action[];
  readonly filledBytes: number;
  readonly waitsFor?: string;
  /** A problem that needs user action. */
  readonly problem?: string;
};

export type FillSpec = {
  readonly identity: GuestIdentity;
  readonly site: VaultSite;
  readonly disk: RecoveryDisk;
  /** The position of the disk among the guest's disks. */
  readonly index: number;
  /** The guest's uid and the point's number. */
  readonly uid: string;
  readonly point: number;
  readonly origin: string;
  /** The nodes that could run the guest; the first is preferred. */
  readonly nodes: readonly string[];
  /** Whether the claim is deleted with the ProtectedVM. */
  readonly isOwned: boolean;
  /** A later point follows, so the volume stays where it is filled. */
  readonly isPrecopy: boolean;
  /** The point that was pre-copied, if any. */
  readonly copiedPoint: number | undefined;
  readonly firmwareUuid?: string | undefined;
  /** The name of the pod and of the claim that it fills. Default: that of a recovery. */
  readonly filler?: ObjectName;
  /** Applies if `spec.storage` names no class. */
  readonly fallbackClass?: string | undefined;
};

/** How long a failed pod stays, so that its log can be read, before the next attempt. */
const RETRY_MS = 30_000;
/** How often the point is pinned at the vault while pods read it. */
export const PIN_RENEWAL_MS = 60_000;

type FillObjects = {
  /** The name of the claim that is filled, and of the pod that fills it. */
  readonly filler: ObjectName;
  readonly target: ObjectName;
  readonly source: Claim | undefined;
  readonly pod: LauncherPod | undefined;
};

export function planVolumeFill(observed: Observed, options: FillSpec): VolumeFillPlan {
  const { identity, disk } = options;
  const filler = chooseFiller(observed, options);
  const pod = observed.launchers.find(({ metadata }) => isNamed(metadata, filler));
  const target = { namespace: identity.namespace, name: disk.claim };
  const objects = { filler, target, source: observed.findClaim(filler), pod };
  const claim = observed.findClaim(target);
  if (claim !== undefined) {
    return evaluateClaim(claim, options, objects);
  }
  if (options.copiedPoint !== undefined && pod !== undefined && !belongsToRecovery(pod, options.origin)) {
    return { actions: [removePod(filler)], filledBytes: 0, waitsFor: `the pod that filled disk ${disk.name} to end` };
  }
  const terminated = readContainer(pod)?.state?.terminated;
  if (terminated === undefined) {
    return planReading(observed, options, objects);
  }
  if (terminated.exitCode !== 0) {
    return planRetry(observed, options, { ...objects, terminated });
  }
  return options.isPrecopy ? { actions: [], filledBytes: disk.bytes } : planMove(observed, options, objects);
}

const chooseFiller = ({ settings }: Observed<"settings">, { filler, identity, disk }: FillSpec): ObjectName =>
  filler ?? fillerOf(identity, settings.namespace, disk);

const readContainer = (pod: LauncherPod | undefined): ContainerStatus | undefined =>
  pod?.status?.containerStatuses?.[0];

function evaluateClaim(
  claim: Claim,
  { disk, origin }: FillSpec,
  { filler, target, source, pod }: FillObjects,
): VolumeFillPlan {
  if (!belongsToRecovery(claim, origin)) {
    const problem =
      `PersistentVolumeClaim ${target.namespace}/${target.name} already exists and does not belong to this recovery: delete it if you do not need its data, or ` +
      "recover the VM with a ProtectedVM of another name";
    return { actions: [], filledBytes: 0, problem };
  }
  return claim.status?.phase === "Bound"
    ? { actions: planFillerRemoval(filler, pod !== undefined, source), filledBytes: disk.bytes }
    : { actions: [], filledBytes: disk.bytes, waitsFor: `PersistentVolumeClaim ${disk.claim} to be bound` };
}

function planReading(observed: Observed, options: FillSpec, { filler, source, pod }: FillObjects): VolumeFillPlan {
  const { disk } = options;
  const claims = source === undefined ? [create(encodeSource(observed, filler, options))] : [];
  const poll: Action = { tag: "recover", step: { tag: "readFilledBytes", pod: filler.name } };
  const filledBytes = (observed.recovery ?? observed.copy)?.restoredBytes.get(filler.name) ?? disk.filledBytes;
  return {
    actions: [...claims, pod === undefined ? create(encodeFiller(filler, options)) : poll],
    filledBytes: Math.min(filledBytes, disk.bytes),
    waitsFor: `disk ${disk.name} to be read from the vault${formatWaitingReason(pod)}`,
  };
}

/** Formats why the pod is waiting, unless it is just being created. */
function formatWaitingReason(pod: LauncherPod | undefined): string {
  const { reason = "", message } = readContainer(pod)?.state?.waiting ?? {};
  return reason === "" || reason === "ContainerCreating" ? "" : ` (${message ?? reason})`;
}

function planMove(observed: Observed, options: FillSpec, { filler, target, source }: FillObjects): VolumeFillPlan {
  const { disk } = options;
  const volume = asText(source?.spec?.volumeName);
  if (source === undefined || volume === undefined) {
    // The claim was deleted, along with its data.
    return { actions: [removePod(filler)], filledBytes: 0, waitsFor: `disk ${disk.name} to be read once more` };
  }
  return {
    actions: [
      { tag: "recover", step: { tag: "moveVolume", volume, from: filler, to: target } },
      create(encodeTarget(observed, source, { ...options, volume, target })),
    ],
    filledBytes: disk.bytes,
    waitsFor: `PersistentVolumeClaim ${disk.claim} to take over its volume`,
  };
}

type Terminated = NonNullable<NonNullable<ContainerStatus["state"]>["terminated"]>;

function planRetry(
  { nowMs }: Observed<"nowMs">,
  { disk }: FillSpec,
  { filler, terminated }: FillObjects & { readonly terminated: Terminated },
): VolumeFillPlan {
  const { exitCode, finishedAt, message = "" } = terminated;
  const isRetryDue = elapsedSince(Date.parse(finishedAt ?? "") || 0, nowMs) >= RETRY_MS;
  const cause = message.trim() === "" ? `its pod exited with status ${exitCode}` : message.trim();
  return {
    actions: isRetryDue ? [removePod(filler)] : [],
    filledBytes: disk.filledBytes,
    problem: `disk ${disk.name} cannot be read from the vault into its volume: ${cause}`,
  };
}

const isNamed = ({ namespace, name }: ClusterObject["metadata"], expected: ObjectName): boolean =>
  namespace === expected.namespace && name === expected.name;

const create = (object: ClusterObject): Action => ({ tag: "createObject", object });
const removePod = ({ name }: ObjectName): Action => ({ tag: "recover", step: { tag: "removePod", name } });

/** Removes the pod first, because a claim in use cannot be deleted. */
export function planFillerRemoval(filler: ObjectName, hasPod: boolean, source: Claim | undefined): readonly Action[] {
  if (hasPod) {
    return [removePod(filler)];
  }
  return source === undefined ? [] : deleteVolume(source, { isUnused: true }, "its volume has moved to the VM's claim");
}

type Storage = ProtectedVmSpec["storage"]["first"];

function encodeSource(
  observed: Observed<"protectedVm">,
  name: ObjectName,
  { identity, disk, origin, fallbackClass }: FillSpec,
): ClusterObject {
  const { storageClassName = fallbackClass, accessModes }: Storage = observed.protectedVm.spec.storage.first;
  const { labels, annotations } = encodeGuestMetadata(identity);
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { ...name, labels, annotations: { ...annotations, [RECOVERED_ANNOTATION]: origin } },
    spec: {
      accessModes,
      volumeMode: "Filesystem",
      resources: {
        requests: {
          storage: String(isFirmwareDisk(disk.name) ? FIRMWARE_CLAIM_BYTES : addFileSystemOverhead(disk.bytes)),
        },
      },
      ...omitUndefined({ storageClassName }),
    },
  };
}

type Target = FillSpec & { readonly volume: string; readonly target: ObjectName };

/** A claim that must be retained omits the guest's label: labeled claims are deleted when no side uses them. */
function encodeTarget({ protectedVm }: Observed<"protectedVm">, { spec }: Claim, options: Target): ClusterObject {
  const { identity, origin, isOwned, target, volume, disk } = options;
  const { labels: guestLabels, annotations } = encodeGuestMetadata(identity);
  const labels = {
    ...(isOwned ? guestLabels : {}),
    ...(isFirmwareDisk(disk.name) ? { [STATE_CLAIM_LABEL]: identity.name } : {}),
  };
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: {
      ...target,
      ...(Object.keys(labels).length === 0 ? {} : { labels }),
      annotations: { ...annotations, [RECOVERED_ANNOTATION]: origin },
    },
    spec: {
      accessModes: protectedVm.spec.storage.first.accessModes,
      volumeMode: spec?.volumeMode ?? "Filesystem",
      resources: spec?.resources ?? {},
      volumeName: volume,
      // A claim without a class would be given the default one, which may not be that of the volume.
      storageClassName: spec?.storageClassName ?? "",
    },
  };
}

const listFillCommand = ({
  site,
  disk,
  index,
  uid,
  point,
  copiedPoint,
  identity,
  firmwareUuid = "",
}: FillSpec): readonly string[] => [
  ...["node", "src/main/volume.ts", "fill"],
  ...(isFirmwareDisk(disk.name)
    ? ["/volume", "--instance", identity.name, "--uuid", firmwareUuid]
    : ["/volume/disk.img"]),
  ...["--vault-host", site.host, "--vault-port", String(site.port), "--tls", "/etc/twinrun/tls"],
  ...["--guest", uid, "--point", String(point), "--disk", String(index), "--bytes", String(disk.bytes)],
  ...(copiedPoint === undefined ? [] : ["--since", String(copiedPoint)]),
];

function encodeFiller(name: ObjectName, options: FillSpec): ClusterObject {
  const { identity, site, nodes, origin } = options;
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      ...name,
      labels: {
        [GUEST_LABEL]: identity.guest,
        "app.kubernetes.io/name": "twinrun",
        "app.kubernetes.io/component": "recovery",
      },
      annotations: {
        [vmiAnnotations.protectedVm]: `${identity.namespace}/${identity.name}`,
        [RECOVERED_ANNOTATION]: origin,
      },
    },
    spec: {
      restartPolicy: "Never",
      automountServiceAccountToken: false,
      terminationGracePeriodSeconds: 1,
      imagePullSecrets: site.pullSecrets.map((secret) => ({ name: secret })),
      securityContext: VOLUME_POD_SECURITY,
      affinity: encodeNodeAffinity(nodes),
      containers: [
        {
          name: "volume",
          image: site.image,
          imagePullPolicy: "IfNotPresent",
          command: listFillCommand(options),
          terminationMessagePolicy: "FallbackToLogsOnError",
          resources: { requests: { cpu: "100m", memory: "128Mi" }, limits: { memory: "512Mi" } },
          securityContext: CONTAINER_SECURITY,
          volumeMounts: [
            { name: "volume", mountPath: "/volume" },
            { name: "tls", mountPath: "/etc/twinrun/tls", readOnly: true },
          ],
        },
      ],
      volumes: [
        { name: "volume", persistentVolumeClaim: { claimName: name.name } },
        { name: "tls", secret: { secretName: site.tlsSecret, defaultMode: 0o440 } },
      ],
    },
  };
}

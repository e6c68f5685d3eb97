/**
 * Plans the restore of one volume of a recovered guest.
 *
 *   nothing --> claim and pod in Twinrun's namespace --pod succeeds--> the volume moves to a claim in the guest's namespace
 *
 * The pod reads from the vault with the operator's certificate, which can read every guest's points. Tenants must not be able to
 * inspect that pod, so the volume is filled in the namespace of the installation and given to the guest's own claim when it is
 * full.
 */
import { type ProtectedVmSpec } from "../../../api/protected-vm.ts";
import { GUEST_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { CONTAINER_SECURITY, VOLUME_POD_SECURITY } from "../../../cluster/core/objects/security-contexts.ts";
import { readText } from "../../../lib/json-merge.ts";
import {
  type Claim,
  type ClusterObject,
  type ContainerStatus,
  type LauncherPod,
  type ObjectName,
} from "../../../cluster/core/objects/cluster-objects.ts";
import { addRoom } from "../../../cluster/core/objects/volume-overhead.ts";
import { type Action, type Observed } from "../../../cluster/core/guest/plan-types.ts";
import { type VaultSite } from "../../../cluster/core/guest/recovery-facts.ts";
import { encodeMarks, type GuestIdentity } from "../../../cluster/core/guest/twin-template.ts";
import { fillerOf, isOfRecovery, RECOVERED_ANNOTATION, type RecoveryDisk } from "./recovery-names.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type Filling = {
  readonly actions: readonly Action[];
  readonly filledBytes: number;
  readonly waitsFor?: string;
  /** A problem that needs user action. */
  readonly trouble?: string;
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
  /** Labels kubernetes.io/hostname of nodes that could run the guest; the first is preferred. */
  readonly hostnames: readonly string[];
  /** Whether the claim is deleted with the ProtectedVM. */
  readonly isOurs: boolean;
  /** A later point follows, so the volume stays where it is filled. */
  readonly isAhead: boolean;
  /** The point that was pre-copied, if any. */
  readonly copiedPoint: number | undefined;
};

/** How long a failed pod stays, so that its log can be read, before the next attempt. */
const RETRY_MS = 30_000;

type Seen = {
  /** The name of the claim that is filled, and of the pod that fills it. */
  readonly filler: ObjectName;
  readonly target: ObjectName;
  readonly source: Claim | undefined;
  readonly pod: LauncherPod | undefined;
};

export function planFilling(observed: Observed, wish: FillSpec): Filling {
  const { identity, disk } = wish;
  const filler = fillerOf(identity, observed.settings.namespace, disk);
  const pod = observed.launchers.find(({ metadata }) => isNamed(metadata, filler));
  const target = { namespace: identity.namespace, name: disk.claim };
  const seen = { filler, target, source: observed.findClaim(filler), pod };
  const claim = observed.findClaim(target);
  if (claim !== undefined) {
    return judgeClaim(claim, wish, seen);
  }
  if (wish.copiedPoint !== undefined && pod !== undefined && !isOfRecovery(pod, wish.origin)) {
    return { actions: [removePod(filler)], filledBytes: 0, waitsFor: `the pod that filled disk ${disk.name} to end` };
  }
  const ended = readContainer(pod)?.state?.terminated;
  if (ended === undefined) {
    return planReading(observed, wish, seen);
  }
  if (ended.exitCode !== 0) {
    return planRetry(observed, wish, { ...seen, ended });
  }
  return wish.isAhead ? { actions: [], filledBytes: disk.bytes } : planMove(observed, wish, seen);
}

const readContainer = (pod: LauncherPod | undefined): ContainerStatus | undefined =>
  pod?.status?.containerStatuses?.[0];

function judgeClaim(claim: Claim, { disk, origin }: FillSpec, { filler, target, source, pod }: Seen): Filling {
  if (!isOfRecovery(claim, origin)) {
    const trouble =
      `PersistentVolumeClaim ${target.namespace}/${target.name} already exists and does not belong to this recovery: delete it if you do not need its data, or ` +
      "recover the VM with a ProtectedVM of another name";
    return { actions: [], filledBytes: 0, trouble };
  }
  return claim.status?.phase === "Bound"
    ? { actions: planFillerRemoval(filler, pod !== undefined, source), filledBytes: disk.bytes }
    : { actions: [], filledBytes: disk.bytes, waitsFor: `PersistentVolumeClaim ${disk.claim} to be bound` };
}

function planReading(observed: Observed, wish: FillSpec, { filler, source, pod }: Seen): Filling {
  const { disk } = wish;
  const claims = source === undefined ? [create(encodeSource(observed, filler, wish))] : [];
  const look: Action = { tag: "recover", step: { tag: "readFilledBytes", pod: filler.name } };
  const filledBytes = observed.recovery?.filledBytes.get(filler.name) ?? disk.filledBytes;
  return {
    actions: [...claims, pod === undefined ? create(encodeFiller(filler, wish)) : look],
    filledBytes: Math.min(filledBytes, disk.bytes),
    waitsFor: `disk ${disk.name} to be read from the vault${sayStuck(pod)}`,
  };
}

/** Formats why the pod is waiting, unless it is just being created. */
function sayStuck(pod: LauncherPod | undefined): string {
  const { reason = "", message } = readContainer(pod)?.state?.waiting ?? {};
  return reason === "" || reason === "ContainerCreating" ? "" : ` (${message ?? reason})`;
}

function planMove(observed: Observed, wish: FillSpec, { filler, target, source }: Seen): Filling {
  const { disk } = wish;
  const volume = readText(source?.spec, "volumeName");
  if (source === undefined || volume === undefined) {
    // The claim was deleted, along with its data.
    return { actions: [removePod(filler)], filledBytes: 0, waitsFor: `disk ${disk.name} to be read once more` };
  }
  return {
    actions: [
      { tag: "recover", step: { tag: "moveVolume", volume, from: filler, to: target } },
      create(encodeTarget(observed, source, { ...wish, volume, target })),
    ],
    filledBytes: disk.bytes,
    waitsFor: `PersistentVolumeClaim ${disk.claim} to take over its volume`,
  };
}

type Ended = NonNullable<NonNullable<ContainerStatus["state"]>["terminated"]>;

function planRetry(
  { nowMs }: Observed,
  { disk }: FillSpec,
  { filler, ended }: Seen & { readonly ended: Ended },
): Filling {
  const { exitCode, finishedAt, message = "" } = ended;
  const isOver = elapsedSince(Date.parse(finishedAt ?? "") || 0, nowMs) >= RETRY_MS;
  const why = message.trim() === "" ? `its pod exited with status ${exitCode}` : message.trim();
  return {
    actions: isOver ? [removePod(filler)] : [],
    filledBytes: disk.filledBytes,
    trouble: `disk ${disk.name} cannot be read from the vault into its volume: ${why}`,
  };
}

const isNamed = ({ namespace, name }: ClusterObject["metadata"], wanted: ObjectName): boolean =>
  namespace === wanted.namespace && name === wanted.name;

const create = (object: ClusterObject): Action => ({ tag: "createObject", object });
const removePod = ({ name }: ObjectName): Action => ({ tag: "recover", step: { tag: "removePod", name } });

/** Removes the pod first, because a claim in use cannot be deleted. */
export function planFillerRemoval(filler: ObjectName, hasPod: boolean, source: Claim | undefined): readonly Action[] {
  if (hasPod) {
    return [removePod(filler)];
  }
  return source === undefined || source.metadata.deletionTimestamp !== undefined
    ? []
    : [
        {
          tag: "deleteObject",
          kind: "PersistentVolumeClaim",
          name: filler,
          uid: source.metadata.uid,
          why: "its volume has moved to the VM's claim",
        },
      ];
}

type Storage = ProtectedVmSpec["storage"]["first"];

function encodeSource(observed: Observed, name: ObjectName, { identity, disk, origin }: FillSpec): ClusterObject {
  const { storageClassName, accessModes }: Storage = observed.protectedVm.spec.storage.first;
  const { labels, annotations } = encodeMarks(identity);
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { ...name, labels, annotations: { ...annotations, [RECOVERED_ANNOTATION]: origin } },
    spec: {
      accessModes,
      volumeMode: "Filesystem",
      resources: { requests: { storage: String(addRoom(disk.bytes)) } },
      ...(storageClassName === undefined ? {} : { storageClassName }),
    },
  };
}

type Target = FillSpec & { readonly volume: string; readonly target: ObjectName };

/** A claim that must be retained omits the guest's label: labeled claims are deleted when no side uses them. */
function encodeTarget({ protectedVm }: Observed, { spec }: Claim, wish: Target): ClusterObject {
  const { identity, origin, isOurs, target, volume } = wish;
  const { labels, annotations } = encodeMarks(identity);
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: {
      ...target,
      ...(isOurs ? { labels } : {}),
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

const listFillCommand = ({ site, disk, index, uid, point, copiedPoint }: FillSpec): readonly string[] => [
  ...["node", "src/main/volume.ts", "fill", "/volume/disk.img"],
  ...["--vault-host", site.host, "--vault-port", String(site.port), "--tls", "/etc/twinrun/tls"],
  ...["--guest", uid, "--point", String(point), "--disk", String(index), "--bytes", String(disk.bytes)],
  ...(copiedPoint === undefined ? [] : ["--since", String(copiedPoint)]),
];

function encodeFiller(name: ObjectName, wish: FillSpec): ClusterObject {
  const { identity, site, hostnames, origin } = wish;
  const requirement = (values: readonly string[]): object => ({
    matchExpressions: [{ key: "kubernetes.io/hostname", operator: "In", values }],
  });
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
      affinity: {
        nodeAffinity: {
          requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [requirement(hostnames)] },
          preferredDuringSchedulingIgnoredDuringExecution: [
            { weight: 100, preference: requirement(hostnames.slice(0, 1)) },
          ],
        },
      },
      containers: [
        {
          name: "volume",
          image: site.image,
          imagePullPolicy: "IfNotPresent",
          command: listFillCommand(wish),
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

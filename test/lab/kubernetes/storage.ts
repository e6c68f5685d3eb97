/**
 * The storage classes of a lab, which are alike: a claim becomes a directory on the disk of the node that the scheduler chose for the
 * first pod that uses it, bound to that node. Deleting the claim deletes the directory.
 *
 * A Block volume is a loop device on a file there, as large as it was claimed. It stays when the node loses power, as a disk
 * does. A Filesystem volume has no size limit and can use all of the host's free space. Both kinds can be expanded while in use.
 *
 * As with a local CSI driver, a snapshot stays on its volume's node, and a claim with it as its source is provisioned only there.
 */
import { randomUUID } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import type { ApiClient } from "./api-client.ts";
import type { FaultyVolumes } from "./faulty-volumes.ts";
import { parseQuantity } from "./kubevirt/vmi.ts";
import { detachLoops, runCommand } from "../hosts.ts";

export const storageClass = "lab-local";
export const otherStorageClass = "lab-other";
/** As in k3s: it has local-path's provisioner name, and the API server refuses to expand its claims. */
export const unsizedStorageClass = "lab-unsized";
export const k3sStorageClass = "local-path";
const unsizedClasses = [unsizedStorageClass, k3sStorageClass];
const classes = [storageClass, otherStorageClass, ...unsizedClasses];

/** The default class, and where a node has its volumes. */
type StorageDefaults = { readonly className: string; readonly directory: string };
const labDefaults: StorageDefaults = { className: storageClass, directory: "/var/lib/lab-volumes" };

const provisioner = "twinrun.dev/lab";
/** Path of a claim's volume on its node. */
export const volumePathOf = (claimUid: string, directory = labDefaults.directory): string =>
  `${directory}/pvc-${claimUid}`;
const claimsPath = "/api/v1/persistentvolumeclaims";
const volumesPath = "/api/v1/persistentvolumes";
const retryMs = 500;

type Claim = {
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly uid: string;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec: {
    readonly storageClassName?: string;
    readonly volumeName?: string;
    readonly volumeMode?: string;
    readonly dataSource?: { readonly name: string };
    readonly accessModes: readonly string[];
    readonly resources: { readonly requests: { readonly storage: string } };
  };
  readonly status?: { readonly capacity?: { readonly storage: string } };
};
type Volume = {
  readonly metadata: { readonly name: string; readonly annotations?: Readonly<Record<string, string>> };
  readonly spec: { readonly local?: { readonly path: string }; readonly persistentVolumeReclaimPolicy?: string };
  readonly status?: { readonly phase?: string };
};

export class LabStorage {
  /** If set, new volumes support fault injection. Otherwise they are plain directories. */
  faulty: FaultyVolumes | undefined;
  readonly #admin: ApiClient;
  readonly #diskPath: (node: string, path: string) => string | undefined;
  readonly #defaults: StorageDefaults;
  readonly #abort = new AbortController();

  /** `diskPath` maps a node's path to the host, or returns undefined for an unknown node. */
  constructor(admin: ApiClient, diskPath: (node: string, path: string) => string | undefined, defaults = labDefaults) {
    this.#defaults = defaults;
    this.#admin = admin;
    this.#diskPath = diskPath;
  }

  async start(): Promise<void> {
    await this.addClass(this.#defaults.className);
    void this.#serve();
  }

  async addClass(name: (typeof classes)[number]): Promise<void> {
    await this.#admin.send("POST", "/apis/storage.k8s.io/v1/storageclasses", {
      body: {
        metadata: {
          name,
          annotations: { "storageclass.kubernetes.io/is-default-class": String(name === this.#defaults.className) },
        },
        provisioner: unsizedClasses.includes(name) ? "rancher.io/local-path" : provisioner,
        allowVolumeExpansion: !unsizedClasses.includes(name),
        volumeBindingMode: "WaitForFirstConsumer",
      },
    });
  }

  /** Copies a volume, in use or not. Returns the name of the snapshot. */
  async takeSnapshot(volumeName: string): Promise<string> {
    const { metadata, spec } = (await this.#admin.send("GET", `${volumesPath}/${volumeName}`)).body as Volume;
    const path = present(
      this.#diskPath(metadata.annotations?.[nodeAnnotation] ?? "", spec.local?.path ?? ""),
      "a node",
    );
    const name = `snapshot-${randomUUID()}`;
    copyVolume(path, join(dirname(path), name));
    return name;
  }

  stop(): void {
    this.#abort.abort();
  }

  async #serve(): Promise<void> {
    while (!this.#abort.signal.aborted) {
      // The API server may be down; the next pass retries.
      await this.#serveOnce().catch(() => sleep(retryMs));
    }
  }

  async #serveOnce(): Promise<void> {
    const [claims, volumes] = await Promise.all([this.#list(claimsPath), this.#list(volumesPath)]);
    for (const claim of (claims.items as Claim[]).filter(isWaiting)) {
      await this.#provision(claim);
    }
    for (const claim of (claims.items as Claim[]).filter(needsExpansion)) {
      await this.#expand(
        claim,
        (volumes.items as Volume[]).find(({ metadata }) => metadata.name === claim.spec.volumeName),
      );
    }
    for (const volume of (volumes.items as Volume[]).filter(isReleased)) {
      await this.#remove(volume);
    }
    const round = new AbortController();
    const signal = AbortSignal.any([round.signal, this.#abort.signal]);
    const changes = [
      this.#admin.waitForChange(claimsPath, claims.version, signal),
      this.#admin.waitForChange(volumesPath, volumes.version, signal),
    ];
    await Promise.race(changes);
    round.abort();
    await Promise.allSettled(changes);
  }

  async #list(path: string): Promise<{ items: unknown[]; version: string }> {
    const { body } = await this.#admin.send("GET", path);
    const { items, metadata } = body as { items: unknown[]; metadata: { resourceVersion: string } };
    return { items, version: metadata.resourceVersion };
  }

  async #provision(claim: Claim): Promise<void> {
    const { name, namespace, uid } = claim.metadata;
    const node = claim.metadata.annotations?.[selectedNode] ?? "";
    const path = volumePathOf(uid, this.#defaults.directory);
    const directory = this.#diskPath(node, path);
    const snapshot = claim.spec.dataSource && join(dirname(directory ?? ""), claim.spec.dataSource.name);
    if (directory === undefined || (snapshot !== undefined && !existsSync(snapshot))) {
      return;
    }
    const bytes = parseQuantity(claim.spec.resources.requests.storage);
    if (claim.spec.volumeMode === "Block") {
      createDevice(directory, bytes, snapshot);
    } else if (snapshot !== undefined) {
      if (!existsSync(directory)) {
        copyVolume(snapshot, directory);
      }
    } else {
      mkdirSync(directory, { recursive: true });
      // Like many drivers. Pods can change ownership with fsGroup.
      chmodSync(directory, 0o777);
      await this.faulty?.create(node, path, bytes);
    }
    await this.#admin.send("POST", volumesPath, {
      body: {
        metadata: {
          name: `pvc-${uid}`,
          annotations: { "pv.kubernetes.io/provisioned-by": provisioner, [nodeAnnotation]: node },
        },
        spec: {
          storageClassName: claim.spec.storageClassName,
          volumeMode: claim.spec.volumeMode,
          capacity: { storage: claim.spec.resources.requests.storage },
          accessModes: claim.spec.accessModes,
          persistentVolumeReclaimPolicy: "Delete",
          claimRef: { apiVersion: "v1", kind: "PersistentVolumeClaim", name, namespace, uid },
          local: { path },
          nodeAffinity: {
            required: {
              nodeSelectorTerms: [
                { matchExpressions: [{ key: "kubernetes.io/hostname", operator: "In", values: [node] }] },
              ],
            },
          },
        },
      },
    });
  }

  /** Does the work of a CSI resizer and of the kubelet. The claim reports the capacity last. */
  async #expand({ metadata: { namespace, name }, spec }: Claim, volume: Volume | undefined): Promise<void> {
    const path = this.#diskPath(volume?.metadata.annotations?.[nodeAnnotation] ?? "", volume?.spec.local?.path ?? "");
    if (volume === undefined || path === undefined) {
      return;
    }
    const capacity = spec.resources.requests;
    if (spec.volumeMode === "Block") {
      truncateSync(imageOf(path), parseQuantity(capacity.storage));
      const loop = runCommand(["losetup", "--noheadings", "--output", "NAME", "--associated", imageOf(path)]).trim();
      runCommand(["losetup", "--set-capacity", loop]);
    }
    const type = "application/merge-patch+json";
    const statusPath = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/${name}/status`;
    await this.#admin.send("PATCH", `${volumesPath}/${volume.metadata.name}`, { type, body: { spec: { capacity } } });
    await this.#admin.send("PATCH", statusPath, { type, body: { status: { capacity } } });
  }

  async #remove({ metadata, spec }: Volume): Promise<void> {
    const node = metadata.annotations?.[nodeAnnotation] ?? "";
    const directory = this.#diskPath(node, spec.local?.path ?? "");
    if (directory !== undefined) {
      detachLoops([directory, imageOf(directory)]);
      rmSync(directory, { recursive: true, force: true });
      rmSync(imageOf(directory), { force: true });
    }
    await this.#admin.send("DELETE", `${volumesPath}/${metadata.name}`);
  }
}

const imageOf = (device: string): string => `${device}.image`;

/** Copies a directory, or the content of a device into a file. */
function copyVolume(from: string, to: string): void {
  const flag = statSync(from).isDirectory() ? "--archive" : "--copy-contents";
  runCommand(["cp", flag, "--sparse=always", from, to]);
}

/** Creates a loop device with its device node at the volume's path. Idempotent. */
function createDevice(path: string, bytes: number, snapshot: string | undefined): void {
  if (existsSync(path)) {
    return;
  }
  mkdirSync(dirname(path), { recursive: true });
  if (snapshot === undefined) {
    writeFileSync(imageOf(path), "");
  } else {
    copyVolume(snapshot, imageOf(path));
  }
  truncateSync(imageOf(path), bytes);
  const loop = runCommand(["losetup", "--find", "--show", imageOf(path)]).trim();
  runCommand(["mknod", path, "b", "7", loop.replace("/dev/loop", "")]);
}

/** The scheduler's annotation for the node on which to provision a claim. */
export const selectedNode = "volume.kubernetes.io/selected-node";
const nodeAnnotation = `${provisioner}-node`;

const isWaiting = ({ metadata, spec }: Claim): boolean =>
  classes.includes(spec.storageClassName ?? "") &&
  (spec.volumeName ?? "") === "" &&
  metadata.annotations?.[selectedNode] !== undefined;

const needsExpansion = ({ spec, status }: Claim): boolean =>
  classes.includes(spec.storageClassName ?? "") &&
  status?.capacity !== undefined &&
  parseQuantity(spec.resources.requests.storage) > parseQuantity(status.capacity.storage);

const isReleased = ({ metadata, spec, status }: Volume): boolean =>
  status?.phase === "Released" &&
  spec.persistentVolumeReclaimPolicy !== "Retain" &&
  metadata.annotations?.["pv.kubernetes.io/provisioned-by"] === provisioner;

/**
 * CDI stand-in: a DataVolume becomes a claim of its name, with content.
 *
 *   source blank                      an empty disk
 *   source pvc                        an empty disk of the size of that claim: content is not cloned
 *   source http, url lab://NAME       the file that the lab knows by this name, copied when the first launcher has the volume
 *   source http, url WEB_IMAGES/NAME  the same, for forms that take only addresses of web servers
 *
 * A size under `storage` is the disk's, and the claim gets a file system's overhead on top. One under `pvc` is the claim's.
 * Only the lab's own class has a StorageProfile; CDI has none for local-path and OpenEBS. Admission is in cdi-admission.ts.
 *
 * A DataVolume that is marked as populated, as one from a backup is, gets no claim and no content. It adopts a claim that names it.
 *
 * In CDI a pod of its own imports before a VMI may start; here the launcher waits, because the volume's path is unknown before.
 */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { storageClass } from "../storage.ts";
import { diskPathOf, type ObjectMeta, parseQuantity } from "./vmi.ts";

const run = promisify(execFile);

export type ClaimSpec = {
  readonly accessModes?: readonly string[];
  readonly storageClassName?: string;
  readonly volumeMode?: string;
  readonly resources: { readonly requests: { readonly storage: string } };
};

export type DataVolume = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec: {
    readonly source?: {
      readonly http?: { readonly url: string };
      readonly blank?: object;
      readonly pvc?: { readonly namespace: string; readonly name: string };
    };
    readonly pvc?: ClaimSpec;
    readonly storage?: Partial<ClaimSpec>;
  };
  readonly status?: { readonly phase?: string };
};

export type Claim = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec: ClaimSpec;
  readonly status?: { readonly phase?: string };
};

/** CDI's annotation that marks a populated claim. */
export const importedAnnotation = "cdi.kubevirt.io/storage.pod.phase";

const isPopulated = ({ metadata }: DataVolume): boolean =>
  metadata.annotations?.["cdi.kubevirt.io/storage.prePopulated"] !== undefined;

/** Returns the owner references of a claim that the DataVolume adopts. */
export function planAdoption(dataVolume: DataVolume, { metadata }: Claim): readonly object[] | undefined {
  const isMeant = metadata.annotations?.["cdi.kubevirt.io/storage.populatedFor"] === dataVolume.metadata.name;
  return isMeant && metadata.ownerReferences === undefined ? encodeOwners(dataVolume) : undefined;
}

const encodeOwners = ({ apiVersion, kind, metadata: { name, uid } }: DataVolume): readonly object[] => [
  { apiVersion, kind, name, uid, controller: true, blockOwnerDeletion: true },
];

const scheme = "lab://";
/** Placeholder origin that is never resolved. */
export const WEB_IMAGES = "https://images.lab.invalid";

const MIB = 2 ** 20;
const OVERHEAD_FACTOR = 1.06;

/** CDI's GetUsableSpace: the length of the image that it creates in a claim of this size. */
export const usableBytesOf = (size: string): number =>
  Math.floor(Math.ceil(parseQuantity(size) / OVERHEAD_FACTOR) / MIB) * MIB;

/** CDI's renderPvcSpec. Undefined if neither the DataVolume nor a StorageProfile has an access mode. */
export function renderClaimSpec({ pvc, storage }: DataVolume["spec"]): Partial<ClaimSpec> | undefined {
  if (storage === undefined) {
    return pvc;
  }
  if (storage.accessModes === undefined && (storage.storageClassName ?? storageClass) !== storageClass) {
    return undefined;
  }
  const completed = { accessModes: ["ReadWriteOnce"], ...storage };
  if (storage.resources === undefined || storage.volumeMode === "Block") {
    return completed;
  }
  const alignedBytes = Math.ceil(parseQuantity(storage.resources.requests.storage) / MIB) * MIB;
  return { ...completed, resources: { requests: { storage: String(Math.ceil(alignedBytes * OVERHEAD_FACTOR)) } } };
}

/** `original` is the claim that is cloned, if one is. */
export function planClaim(dataVolume: DataVolume, original: Claim | undefined): object | undefined {
  const { name, namespace, labels } = dataVolume.metadata;
  const given = renderClaimSpec(dataVolume.spec);
  if (given === undefined || isPopulated(dataVolume)) {
    return undefined;
  }
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: {
      name,
      namespace,
      labels: { ...labels, "app.kubernetes.io/managed-by": "cdi-controller" },
      annotations: { "cdi.kubevirt.io/storage.contentType": "kubevirt" },
      ownerReferences: encodeOwners(dataVolume),
    },
    spec: { resources: original?.spec.resources, ...given },
  };
}

export function decideVolumePhase(dataVolume: DataVolume, claim: Claim | undefined): string {
  if (claim?.status?.phase === undefined) {
    return "Pending";
  }
  if (claim.status.phase !== "Bound") {
    return "WaitForFirstConsumer";
  }
  const isImported =
    isPopulated(dataVolume) ||
    dataVolume.spec.source?.http === undefined ||
    claim.metadata.annotations?.[importedAnnotation] === "Succeeded";
  return isImported ? "Succeeded" : "ImportInProgress";
}

/** Populates an empty volume through the launcher's file system. */
export async function fillVolume(
  volumeName: string,
  dataVolume: DataVolume,
  launcherRoot: string,
  images: Readonly<Record<string, string>>,
): Promise<void> {
  const { spec } = dataVolume;
  const url = spec.source?.http?.url;
  const path = `${launcherRoot}${diskPathOf(volumeName)}`;
  // Block and hotplug volumes have no directory in the launcher.
  const isBlankFile = spec.source?.blank !== undefined && existsSync(dirname(path));
  if ((url === undefined && !isBlankFile) || isPopulated(dataVolume) || existsSync(path)) {
    return;
  }
  const bytes = usableBytesOf(renderClaimSpec(spec)?.resources?.requests.storage ?? "");
  if (url !== undefined) {
    mkdirSync(dirname(path), { recursive: true });
    await run("cp", ["--sparse=always", findImage(url, images), `${path}.part`]);
  }
  // An image may be smaller than its volume, and never the other way round.
  await run("truncate", ["--size", `>${bytes}`, `${path}.part`]);
  await run("chown", ["107:107", `${path}.part`]);
  await run("mv", [`${path}.part`, path]);
}

function findImage(url: string, images: Readonly<Record<string, string>>): string {
  const prefix = [scheme, `${WEB_IMAGES}/`].find((each) => url.startsWith(each));
  const image = prefix === undefined ? undefined : images[url.slice(prefix.length)];
  if (image === undefined) {
    throw new Error(`${url} is not a lab image: ${scheme}{${Object.keys(images).join(",")}}`);
  }
  return image;
}

/**
 * CD-ROMs and read-only disks that the other side imports itself. That keeps them out of the
 * replication link and the recovery points. The engines copy all others; see cluster/core/guest/fetch-notes.ts.
 *
 * Only plain URLs are imported. Claims are not cloned: CDI waits until no pod uses the original, so a running guest would
 * stay unprotected. Nor are they shared, because the loss of one storage would then end both replicas.
 */
import { isWritableDisk } from "../../../api/writable-disk.ts";
import { type Json, readObject, readText, asText, asObjects, asObject } from "../../../lib/json-merge.ts";
import {
  type InstanceSpec,
  type DataVolumeTemplate,
  type DataVolumeSource,
  listInstanceDisks,
} from "../../../api/kube-types.ts";

/**
 * DataVolume sources and their fields that reference nothing namespaced. `pullMethod` is excluded: if the node cannot
 * pull an image, the DataVolume reports no failure and the import would never be abandoned.
 */
const PLAIN_SOURCES: Readonly<Record<string, readonly string[]>> = {
  http: ["url", "checksum", "extraHeaders"],
  registry: ["url", "platform"],
};

type VmTemplate = { readonly spec: InstanceSpec; readonly dataVolumeTemplates: readonly DataVolumeTemplate[] };

/** The `source` of a DataVolume for each disk that is fetched, by the name of the disk. */
export function listFetchedDisks({ spec, dataVolumeTemplates }: VmTemplate): ReadonlyMap<string, DataVolumeSource> {
  const readOnlyDisks = listInstanceDisks(spec)
    .filter((disk) => !isWritableDisk(disk))
    .map((disk) => asText(disk.name));
  return new Map(
    asObjects(spec.volumes).flatMap((volume) => {
      const name = asText(volume.name) ?? "";
      const claim = asText(volume.dataVolume?.name) ?? asText(volume.persistentVolumeClaim?.claimName);
      const template = dataVolumeTemplates.find((each) => asText(each.metadata?.name) === claim);
      const source = asObject(template?.spec?.source);
      // CDI unpacks an archive into files. Fetched as an image, the same address would give another disk.
      const isImage = template?.spec?.contentType !== "archive";
      return readOnlyDisks.includes(name) && isImage && isPlain(source) ? [[name, source] as const] : [];
    }),
  );
}

/** True if a checksum or digest guarantees that every import gets the same content. The published type lacks `checksum`. */
export const isContentPinned = (source: DataVolumeSource): boolean =>
  readText(source, "http", "checksum") !== undefined || (asText(source.registry?.url) ?? "").includes("@sha256:");

function isPlain(source: Json): boolean {
  const [kind = "", ...others] = Object.keys(source);
  const allowed = Object.hasOwn(PLAIN_SOURCES, kind) ? PLAIN_SOURCES[kind] : undefined;
  const fields = Object.keys(readObject(source, kind));
  return others.length === 0 && fields.includes("url") && fields.every((field) => allowed?.includes(field) === true);
}

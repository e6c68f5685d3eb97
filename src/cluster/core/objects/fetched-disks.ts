/**
 * CDs and read-only disks that the other side fetches for itself. Engines copy only what the guest may write to; if they copied
 * these, too, a side with an empty one would overwrite the user's image.
 *
 * Only a plain address is fetched. A replica of an earlier release is in a shared namespace, where the name of a Secret or a claim in
 * a template would mean somebody else's, so nothing of the template is passed on but the address. A claim is not cloned: CDI waits
 * until no pod uses the original, and the guest would be unprotected for as long as it runs. Nor is it shared, whatever its access
 * modes: a pod mounts only claims of its own namespace.
 */
import { isWrittenDisk } from "../../../api/written-disk.ts";
import { type Json, readObject, readObjects, readText } from "../../../lib/json-merge.ts";

/**
 * The kinds of a DataVolume's source that need nothing of a namespace, as long as they have only these fields. `pullMethod` is not
 * among them: if the node cannot pull an image, the DataVolume counts no failure and would never be given up.
 */
const PLAIN_SOURCES: Readonly<Record<string, readonly string[]>> = {
  http: ["url", "checksum", "extraHeaders"],
  registry: ["url", "platform"],
};

/** `spec` is that of an instance. */
type Machine = { readonly spec: Json; readonly dataVolumeTemplates: readonly Json[] };

/** The `source` of a DataVolume for each disk that is fetched, by the name of the disk. */
export function listFetchedDisks({ spec, dataVolumeTemplates }: Machine): ReadonlyMap<string, Json> {
  const unwritten = readObjects(spec, "domain", "devices", "disks")
    .filter((disk) => !isWrittenDisk(disk))
    .map((disk) => readText(disk, "name"));
  return new Map(
    readObjects(spec, "volumes").flatMap((volume) => {
      const name = readText(volume, "name") ?? "";
      const claim = readText(volume, "dataVolume", "name") ?? readText(volume, "persistentVolumeClaim", "claimName");
      const template = dataVolumeTemplates.find((each) => readText(each, "metadata", "name") === claim);
      const source = readObject(template, "spec", "source");
      // CDI unpacks an archive into files. Fetched as an image, the same address would give another disk.
      const isImage = readText(template, "spec", "contentType") !== "archive";
      return unwritten.includes(name) && isImage && isPlain(source) ? [[name, source] as const] : [];
    }),
  );
}

/** Whether the source says what its content is, so that whoever fetches it gets the same or nothing. */
export const isContentPinned = (source: Json): boolean =>
  (readText(source, "http", "checksum") ?? "") !== "" ||
  (readText(source, "registry", "url") ?? "").includes("@sha256:");

function isPlain(source: Json): boolean {
  const [kind = "", ...others] = Object.keys(source);
  const allowed = Object.hasOwn(PLAIN_SOURCES, kind) ? PLAIN_SOURCES[kind] : undefined;
  const fields = Object.keys(readObject(source, kind));
  return others.length === 0 && fields.includes("url") && fields.every((field) => allowed?.includes(field) === true);
}

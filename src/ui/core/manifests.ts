/** Manifests for Git: objects without server-set fields and one-off request annotations. */
import { RECOVERY_REQUESTER_ANNOTATION } from "../../api/recover-from.ts";
import {
  DISCARD_DISKS_ANNOTATION,
  FULL_RESYNC_ANNOTATION,
  LAST_OVERRIDE_ANNOTATION,
  lastRequestAnnotations,
  locationAnnotations,
  POWER_ERROR_ANNOTATION,
  powerAnnotations,
  requestAnnotations,
  VERIFY_ANNOTATION,
} from "../../api/requests.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import { ORIGINAL_ANNOTATION, readOriginalSpec } from "../../cluster/core/guest/original-spec.ts";
import { ID_ANNOTATION, SUMMARY_ANNOTATION } from "../../cluster/core/objects/vm-identity.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { RELEASE_VOLUMES_ANNOTATION } from "../../api/retired-volumes.ts";
import { SNAPSHOT_REQUEST_ANNOTATION } from "../../api/snapshot-request.ts";
import { ALLOW_DELETE_LABEL } from "../../api/unprotect-options.ts";

const OMITTED_KEYS = new Set<string>([
  "kubectl.kubernetes.io/last-applied-configuration",
  "kubevirt.io/latest-observed-api-version",
  "kubevirt.io/storage-observed-api-version",
  ...Object.values(requestAnnotations),
  ...Object.values(powerAnnotations),
  ...Object.values(lastRequestAnnotations),
  ...Object.values(locationAnnotations),
  ALLOW_DELETE_LABEL,
  DISCARD_DISKS_ANNOTATION,
  FULL_RESYNC_ANNOTATION,
  ID_ANNOTATION,
  LAST_OVERRIDE_ANNOTATION,
  ORIGINAL_ANNOTATION,
  POWER_ERROR_ANNOTATION,
  RECOVERY_REQUESTER_ANNOTATION,
  RELEASE_VOLUMES_ANNOTATION,
  SNAPSHOT_REQUEST_ANNOTATION,
  SUMMARY_ANNOTATION,
  VERIFY_ANNOTATION,
]);

type Texts = Readonly<Record<string, string>>;

const omitSystemKeys = (entries: Texts = {}): Texts =>
  Object.fromEntries(Object.entries(entries).filter(([key]) => !OMITTED_KEYS.has(key)));

/** A protected VirtualMachine is shown as its owner wrote it, and not as Twinrun has changed it. */
export function encodeManifest(object: ClusterObject): Json {
  const { apiVersion, kind, metadata } = object;
  const entries = Object.entries({
    labels: omitSystemKeys(metadata.labels),
    annotations: omitSystemKeys(metadata.annotations),
  });
  return {
    apiVersion,
    kind,
    metadata: {
      name: metadata.name,
      ...omitUndefined({ namespace: metadata.namespace }),
      ...Object.fromEntries(entries.filter(([, texts]) => Object.keys(texts).length > 0)),
    },
    spec: kind === "VirtualMachine" ? readOriginalSpec(object) : object.spec,
  };
}

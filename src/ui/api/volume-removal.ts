/**
 * The annotation that `replace-server` puts on a PersistentVolume before it deletes the claim. The volume goes last, so this is what
 * an interrupted run finds, even after a new server has taken the name.
 */
import { z } from "zod";
import type { ObjectMeta } from "../../api/object-meta.ts";
import { parseJsonObject } from "../../lib/json-merge.ts";

export const REMOVAL_ANNOTATION = "twinrun.dev/removed-with-server";

const textMap = z.record(z.string(), z.string());

const volumeRemoval = z.object({
  node: z.string(),
  /** Empty if the Node was deleted before. */
  nodeUid: z.string(),
  claim: z.object({ namespace: z.string(), name: z.string() }).optional(),
  /** The empty claim that takes the place of one that nobody else would create again. */
  successor: z
    .object({
      isDataVolume: z.boolean(),
      labels: textMap,
      annotations: textMap,
      spec: z.record(z.string(), z.unknown()),
    })
    .optional(),
});

export type VolumeRemoval = z.output<typeof volumeRemoval>;

export function readVolumeRemoval({ metadata }: { readonly metadata: ObjectMeta }): VolumeRemoval | undefined {
  const text = metadata.annotations?.[REMOVAL_ANNOTATION];
  return text === undefined ? undefined : volumeRemoval.safeParse(parseJsonObject(text)).data;
}

/** The request to check the volumes of a stopped VM's replica, and its result; see operator/core/power/volume-check.ts. */
import { z } from "zod";
import { parseJsonObject } from "../lib/json-merge.ts";

/** One-time ProtectedVM annotation, with a VolumeCheckRequest as JSON. The operator removes it when the check has ended. */
export const CHECK_VOLUMES_ANNOTATION = "twinrun.dev/check-volumes";

/** `at` is by the requester's clock. `bootId` is that of the node, so that no result outlives a reinstallation. */
const volumeCheckRequest = z.object({ node: z.string(), at: z.string(), bootId: z.string().optional() });

export type VolumeCheckRequest = Readonly<z.output<typeof volumeCheckRequest>>;

export const parseVolumeCheckRequest = (text: string | undefined): VolumeCheckRequest | undefined =>
  volumeCheckRequest.safeParse(parseJsonObject(text)).data;

export const volumeCheckNote = z.object({
  request: volumeCheckRequest,
  /** The power cycle of the check. The result is void in any other. */
  cycle: z.number(),
  /** What the engine has found; absent until then, and if it could not check. */
  state: z.enum(["Empty", "Inconsistent", "Consistent"]).optional(),
});

export type VolumeCheckNote = Readonly<z.output<typeof volumeCheckNote>>;

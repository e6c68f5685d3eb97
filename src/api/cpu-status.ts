/** Schema of `status.cpu` of a ProtectedVM. */
import type { z } from "zod";
import { atomicList, struct, text } from "./fields.ts";

export const LOST_CPU_FEATURES_MAX = 256;

export const cpuStatus = struct({
  model: text(256).describe("The CPU model of both replicas."),
  lostModel: text(256)
    .optional()
    .describe(
      "The model that the VM would have without protection, on the node of its start; absent if it is the same.",
    ),
  lostFeatures: atomicList(text(63), { max: LOST_CPU_FEATURES_MAX })
    .optional()
    .describe("The features of that node which the VM does not have, because its other node lacks them."),
}).describe("The VM's CPU; absent if KubeVirt's node labels name no model.");

export type CpuStatus = z.infer<typeof cpuStatus>;

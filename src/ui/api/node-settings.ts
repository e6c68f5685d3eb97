/** The ConfigMap in which `replace-server` stores the settings of a Node before it deletes it. Its keys are the nodes' names. */
import { z } from "zod";
import { parseJsonObject } from "../../lib/json-merge.ts";

export const NODE_SETTINGS_CONFIG_MAP = "twinrun-node-settings";

const textMap = z.record(z.string(), z.string());

const nodeSettings = z.object({
  uid: z.string(),
  /** Its InternalIP. */
  address: z.string().optional(),
  labels: textMap,
  annotations: textMap,
});

export type StoredNodeSettings = z.output<typeof nodeSettings>;

export const parseNodeSettings = (text: string | undefined): StoredNodeSettings | undefined =>
  nodeSettings.safeParse(parseJsonObject(text)).data;

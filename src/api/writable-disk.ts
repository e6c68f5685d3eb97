import { isJson, type Json, readPath } from "../lib/json-merge.ts";

/** Whether the guest may write to this item of `domain.devices.disks`. Only such disks are copied from a claim to the other side. */
export const isWritableDisk = (disk: Json): boolean =>
  !isJson(disk["cdrom"]) && readPath(disk, "disk", "readonly") !== true;

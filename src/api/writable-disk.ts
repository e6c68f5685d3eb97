import { isJson } from "../lib/json-merge.ts";
import type { InstanceDisk } from "./kube-types.ts";

/** Whether the guest may write to this item of `domain.devices.disks`. Only such disks are copied from a claim to the other side. */
export const isWritableDisk = (disk: InstanceDisk): boolean => !isJson(disk.cdrom) && disk.disk?.readonly !== true;

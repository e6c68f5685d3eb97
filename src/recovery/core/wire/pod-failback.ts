/** Additional failback parameters for a guest whose QEMU runs in a pod. */
import type { FailbackTarget } from "../../../replication/core/journal/recovery-spec.ts";

/** The files of a plain host, or the pod's QEMU whose files they are. */
export type FirmwareTarget =
  | { readonly files: { readonly variables?: string | undefined; readonly tpm?: string | undefined } }
  | { readonly qemu: { readonly pid: number; readonly startTime: string; readonly qemuRoot: string } };

export type PodFailbackSpec = FailbackTarget & {
  readonly firmware?: FirmwareTarget | undefined;
  /** The disks that are not restored: the pod's ephemeral disks, which every boot recreates, and CDs. */
  readonly afresh?: readonly string[] | undefined;
};

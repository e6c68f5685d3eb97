/** What an import or an export gets from the command line, or from the web console, whose fields have the names of the flags. */
import { type ClusterReading } from "../../platform/kube/cluster-reading.ts";

type TextFlag =
  | "name"
  | "nodes"
  | "memory"
  | "network"
  | "firmware"
  | "disk-bus"
  | "nic-model"
  | "storage-class"
  | "size"
  | "disk"
  | "image"
  | "pull-secret";

export type TransferFlags = {
  readonly texts: { get(flag: TextFlag): string | undefined };
  readonly numbers: { get(flag: "cpus"): number | undefined };
  readonly switches: { has(flag: "dry-run" | "overwrite" | "live"): boolean };
};

export type TransferSession = ClusterReading & {
  readonly invocation: TransferFlags;
  readonly terminal: {
    say(line: string): void;
    /** Shows what goes on now. `share` is from 0 to 1, where it is known how far that is. */
    showProgress(line: string, share?: number): void;
  };
  readonly systemNamespace: string;
  /** Aborted by ^C, or when the page has gone. */
  readonly signal: AbortSignal;
};

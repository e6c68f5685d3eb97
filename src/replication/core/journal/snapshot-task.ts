/** Snapshot tasks, as agents and couriers exchange them. src/api/snapshot-schemas.ts describes the fields. */
export type SnapshotTask = {
  readonly id: string;
  readonly action: "Take" | "Delete" | "Restore";
  readonly target: string;
  readonly step: "Vault" | "Disks";
  readonly point?: number | undefined;
  readonly savedAs?: string | undefined;
};

export type SnapshotProgress = {
  readonly state: "Working" | "Done" | "Failed";
  readonly message: string;
  readonly point?: number | undefined;
  readonly savedAs?: string | undefined;
};

/** The step `Disks`, for a courier. The pod's QEMU has the disks open, and has never run. */
export type RestoreJob = {
  readonly task: SnapshotTask;
  readonly term: number;
  readonly disks: readonly { readonly id: string; readonly path: string }[];
  /** The pod's ephemeral disks, which are recreated at every boot. */
  readonly afresh?: readonly string[] | undefined;
  readonly qemu: { readonly pid: number; readonly qemuRoot: string };
  readonly qmpPath?: string | undefined;
  readonly recordPath: string;
  /** The VM ran here until this task stopped it, so nobody has modified its disks offline. */
  readonly wasRunning: boolean;
};

/** Snapshot tasks, as agents and couriers exchange them. src/api/snapshot-schemas.ts describes the fields. */
export type SnapshotTask = {
  readonly id: string;
  readonly action: "Take" | "Delete" | "Restore";
  readonly target: string;
  readonly step: "Vault" | "Disks";
  readonly point?: number | undefined;
  readonly savedAs?: string | undefined;
  readonly isLastResort?: boolean | undefined;
  readonly grant?: string | undefined;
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
  /** `node` is the disk's block node in QEMU. */
  readonly disks: readonly { readonly id: string; readonly path: string; readonly node?: string | undefined }[];
  /** The pod's ephemeral disks, which are recreated at every boot. */
  readonly afresh?: readonly string[] | undefined;
  readonly qemu: { readonly pid: number; readonly qemuRoot: string };
  readonly qmpPath?: string | undefined;
  readonly recordPath: string;
  /** Finds the record of the volumes: the node's copy, and the ones beside the images, which the pod's own paths lead to. */
  readonly replica: {
    readonly guest: string;
    readonly stateDirectory: string;
    readonly volumeSet: string;
    readonly disks: readonly { readonly id: string; readonly path: string }[];
  };
};

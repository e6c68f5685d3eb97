/**
 * Types of the QMP commands that Twinrun uses, limited to the fields that it reads.
 *
 * They cover what both QEMU 7.2 and 10 accept. Check a command that is missing in either with QmpClient.hasCommand first.
 */

/** QEMU's run state. `save-vm` is a checkpoint of ours; `inmigrate` a standby. */
export type RunState =
  | "running"
  | "paused"
  | "prelaunch"
  | "inmigrate"
  | "postmigrate"
  | "finish-migrate"
  | "restore-vm"
  | "save-vm"
  | "io-error"
  | "internal-error"
  | "shutdown"
  | "suspended"
  | "watchdog"
  | "guest-panicked"
  | "colo"
  | "debug"
  | "preconfig";

export type BlockImage = {
  readonly filename: string;
  readonly format: string;
  readonly "virtual-size": number;
  readonly "actual-size"?: number;
};
export type BlockNode = {
  readonly "node-name"?: string;
  readonly drv: string;
  readonly ro: boolean;
  readonly file: string;
  readonly image: BlockImage;
  readonly cache?: { readonly writeback: boolean; readonly direct: boolean; readonly "no-flush": boolean };
  readonly "dirty-bitmaps"?: readonly DirtyBitmap[];
};
export type DirtyBitmap = {
  readonly name?: string;
  readonly count: number;
  readonly granularity: number;
  readonly recording: boolean;
  readonly busy: boolean;
  readonly persistent: boolean;
};
export type BlockDevice = {
  readonly device: string;
  readonly qdev?: string;
  readonly type: string;
  readonly removable: boolean;
  readonly locked: boolean;
  readonly tray_open?: boolean;
  readonly "io-status"?: "ok" | "failed" | "nospace";
  readonly inserted?: BlockNode;
};
export type BlockStatistics = {
  readonly device?: string;
  readonly "node-name"?: string;
  /** The node of the file below a format. */
  readonly parent?: { readonly "node-name"?: string };
  readonly stats: {
    readonly rd_operations: number;
    readonly wr_operations: number;
    readonly flush_operations: number;
    readonly unmap_operations: number;
    readonly rd_total_time_ns: number;
    readonly wr_total_time_ns: number;
    readonly flush_total_time_ns: number;
  };
};
export type BlockJob = {
  readonly device: string;
  readonly type: string;
  readonly len: number;
  readonly offset: number;
  readonly busy: boolean;
  readonly paused: boolean;
  readonly ready: boolean;
  readonly status: string;
  readonly "io-status": "ok" | "failed" | "nospace";
  readonly "actively-synced"?: boolean;
  readonly error?: string;
};
/** The result of query-migrate. */
export type MigrationInfo = {
  readonly status?:
    | "none"
    | "setup"
    | "cancelling"
    | "cancelled"
    | "active"
    | "completed"
    | "failed"
    | "colo"
    | "pre-switchover"
    | "device"
    | "wait-unplug"
    | "postcopy-active"
    | "postcopy-paused"
    | "postcopy-recover";
  readonly "error-desc"?: string;
  /** The reasons why the VM cannot be migrated or saved. */
  readonly "blocked-reasons"?: readonly string[];
  /** The memory of an outgoing migration, in bytes; each pass over it counts one more `dirty-sync-count`. */
  readonly ram?: { readonly transferred: number; readonly remaining: number; readonly "dirty-sync-count": number };
  /** The listen addresses of an incoming migration. */
  readonly "socket-address"?: readonly { readonly type: string; readonly path?: string }[];
};
export type ObjectProperty = { readonly name: string; readonly type: string };
export type YankInstance =
  | { readonly type: "block-node"; readonly "node-name": string }
  | { readonly type: "chardev"; readonly id: string }
  | { readonly type: "migration" };

type None = Readonly<Record<string, never>>;
/** A command that takes or returns nothing. */
type Command<Arguments = None, Returns = None> = { readonly args: Arguments; readonly returns: Returns };

export type QmpCommands = {
  readonly qmp_capabilities: Command<{ readonly enable?: readonly string[] }>;
  readonly "query-commands": Command<None, readonly { readonly name: string }[]>;
  readonly "query-status": Command<None, { readonly status: RunState; readonly running: boolean }>;
  readonly "query-name": Command<None, { readonly name?: string }>;
  readonly "query-cpus-fast": Command<
    None,
    readonly { readonly "cpu-index": number; readonly "thread-id": number; readonly "qom-path": string }[]
  >;
  readonly "x-query-virtio-status": Command<
    { readonly path: string },
    {
      readonly "vhost-started"?: boolean;
      /** Each text begins with the name of a flag. */
      readonly status?: { readonly statuses: readonly string[] };
      readonly "guest-features"?: { readonly "dev-features"?: readonly string[] };
    }
  >;
  readonly "human-monitor-command": Command<{ readonly "command-line": string }, string>;
  readonly stop: Command;
  readonly cont: Command;
  readonly quit: Command;
  readonly system_reset: Command;
  readonly system_powerdown: Command;
  /** Writes a picture of the first display into a file on this host. */
  readonly screendump: Command<{ readonly filename: string; readonly format?: "ppm" | "png" }>;
  readonly "xen-save-devices-state": Command<{ readonly filename: string; readonly live: boolean }>;
  readonly "migrate-set-capabilities": Command<{
    readonly capabilities: readonly { readonly capability: string; readonly state: boolean }[];
  }>;
  readonly "migrate-set-parameters": Command<{ readonly "downtime-limit": number; readonly "max-bandwidth": number }>;
  readonly migrate: Command<{ readonly uri: string }>;
  readonly "migrate-continue": Command<{ readonly state: "pre-switchover" }>;
  readonly migrate_cancel: Command;
  readonly "query-memory-size-summary": Command<None, { readonly "base-memory": number }>;
  readonly "migrate-incoming": Command<{ readonly uri: string }>;
  readonly "query-version": Command<None, { readonly qemu: { readonly major: number; readonly minor: number } }>;
  readonly "query-migrate": Command<None, MigrationInfo>;
  readonly "announce-self": Command<{
    readonly initial: number;
    readonly max: number;
    readonly rounds: number;
    readonly step: number;
  }>;
  readonly "query-block": Command<None, readonly BlockDevice[]>;
  readonly "query-named-block-nodes": Command<{ readonly flat?: boolean }, readonly BlockNode[]>;
  readonly "query-blockstats": Command<{ readonly "query-nodes"?: boolean }, readonly BlockStatistics[]>;
  readonly "query-block-jobs": Command<None, readonly BlockJob[]>;
  readonly "blockdev-add": Command<{
    readonly "node-name": string;
    readonly driver: string;
    readonly [option: string]: unknown;
  }>;
  /** Options that are left out get their defaults. */
  readonly "blockdev-reopen": Command<{
    readonly options: readonly {
      readonly "node-name": string;
      readonly driver: string;
      readonly [option: string]: unknown;
    }[];
  }>;
  readonly "blockdev-open-tray": Command<{ readonly id: string }>;
  readonly "blockdev-close-tray": Command<{ readonly id: string }>;
  readonly "blockdev-change-medium": Command<{
    readonly id: string;
    readonly filename: string;
    readonly format: "raw";
    readonly "read-only-mode": "read-only";
  }>;
  readonly eject: Command<{ readonly id: string }>;
  readonly "blockdev-del": Command<{ readonly "node-name": string }>;
  readonly "blockdev-mirror": Command<{
    readonly "job-id": string;
    readonly device: string;
    readonly target: string;
    readonly sync: "none" | "full" | "top";
    readonly "copy-mode"?: "background" | "write-blocking";
    readonly "on-source-error"?: "report" | "ignore" | "enospc" | "stop";
    readonly "on-target-error"?: "report" | "ignore" | "enospc" | "stop";
    /** In bytes a second; 0 is no limit. */
    readonly speed?: number;
    readonly granularity?: number;
    readonly "buf-size"?: number;
    readonly "filter-node-name"?: string;
    readonly "auto-dismiss"?: boolean;
    readonly "auto-finalize"?: boolean;
  }>;
  readonly "change-backing-file": Command<{
    readonly device: string;
    readonly "image-node-name": string;
    readonly "backing-file": string;
  }>;
  readonly "block-export-add": Command<{
    readonly id: string;
    readonly type: "nbd";
    readonly "node-name": string;
    readonly name: string;
    readonly writable?: boolean;
    readonly "allocation-depth"?: boolean;
    readonly bitmaps?: readonly string[];
  }>;
  readonly "block-export-del": Command<{ readonly id: string; readonly mode: "safe" | "hard" }>;
  readonly "nbd-server-start": Command<{
    readonly addr: { readonly type: "unix"; readonly data: { readonly path: string } };
    readonly "max-connections": number;
  }>;
  readonly transaction: Command<{
    readonly actions: readonly {
      readonly type: "blockdev-snapshot";
      readonly data: { readonly node: string; readonly overlay: string };
    }[];
  }>;
  readonly "block-job-cancel": Command<{ readonly device: string; readonly force?: boolean }>;
  readonly "block-job-set-speed": Command<{ readonly device: string; readonly speed: number }>;
  readonly "job-complete": Command<{ readonly id: string }>;
  readonly block_resize: Command<{ readonly "node-name": string; readonly size: number }>;
  readonly yank: Command<{ readonly instances: readonly YankInstance[] }>;
  readonly "block-dirty-bitmap-add": Command<{
    readonly node: string;
    readonly name: string;
    readonly granularity?: number;
    readonly persistent?: boolean;
    readonly disabled?: boolean;
  }>;
  readonly "block-dirty-bitmap-remove": Command<{ readonly node: string; readonly name: string }>;
  readonly "block-dirty-bitmap-disable": Command<{ readonly node: string; readonly name: string }>;
  readonly "nbd-server-stop": Command;
  readonly "query-block-exports": Command<None, readonly { readonly id: string; readonly type: string }[]>;
  readonly "object-add": Command<{
    readonly "qom-type": string;
    readonly id: string;
    readonly [option: string]: unknown;
  }>;
  readonly "object-del": Command<{ readonly id: string }>;
  readonly "qom-list": Command<{ readonly path: string }, readonly ObjectProperty[]>;
  readonly "qom-get": Command<{ readonly path: string; readonly property: string }, unknown>;
  readonly "qom-set": Command<{ readonly path: string; readonly property: string; readonly value: unknown }>;
};
export type QmpCommandName = keyof QmpCommands;

/** A QMP command executor: our own monitor, or libvirt's. */
export type QmpCommander = {
  execute<Name extends QmpCommandName>(
    command: Name,
    args: QmpCommands[Name]["args"],
  ): Promise<QmpCommands[Name]["returns"]>;
};

/** One command of a batch. */
export type QmpRequest = {
  readonly [Name in QmpCommandName]: { readonly command: Name; readonly args: QmpCommands[Name]["args"] };
}[QmpCommandName];

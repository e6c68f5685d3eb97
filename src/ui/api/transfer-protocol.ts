/**
 * The web console's import and export protocol, between a page and the server over the WebSocket /api/transfer.
 *
 * The page opens the images and writes the exported files. The server runs the steps of `kubectl twinrun import` and `export` with
 * the user's credentials, and reads raw disk blocks from the page or sends them to it. It stores no file and opens no image.
 *
 *   1. The page sends a TransferRequest.
 *   2. The server sends TransferMessages. The page answers each TransferBlockRequest with `{ "tag": "answer" }`, in order.
 *   3. The server ends with `done` or `failed`.
 *
 * Messages are JSON. Content goes before the message that it belongs to, as binary messages of at most CONTENT_PART_BYTES and
 * together at most a block: hashes or a block before a response, a block before `write`. So a slow link does not look dead.
 *
 * Closing the socket is equivalent to ^C in the CLI. The same request on a new socket, to any replica, resumes the transfer.
 */
import { z } from "zod";
import type { ConsoleError } from "./console-protocol.ts";

export const TRANSFER_PATH = "/api/transfer";
export const TRANSFER_PROTOCOL = "transfer.twinrun.dev";
export const CONTENT_PART_BYTES = 256 * 1024;

const text = z.string("a text of at most 1,024 characters").max(1_024, "a text of at most 1,024 characters");
const NAMESPACE = 'the name of a namespace: at most 63 lower-case letters, digits and "-"';
const namespace = z.string(NAMESPACE).regex(/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/, NAMESPACE);
const count = z.int("a whole number above 0").min(1, "a whole number above 0");
const booleanField = z.boolean("true or false");

const FLAGS = [
  "name",
  "nodes",
  "memory",
  "network",
  "firmware",
  "disk-bus",
  "nic-model",
  "storage-class",
  "size",
  "disk",
  "retired",
  "image",
  "pull-secret",
] as const;
/** The form fields, keyed by the corresponding CLI flag. */
const texts = z.partialRecord(z.enum(FLAGS), text);

/** The VM description that the page parsed from an OVF. The user could also enter all of it manually. */
const machine = z.strictObject({
  name: text.optional(),
  cores: count.optional(),
  memoryBytes: z.number("a number").positive("a number above 0").optional(),
  isEfi: booleanField,
  isBios: booleanField.optional(),
  isWindows: booleanField,
  diskController: z.enum(["sata", "virtio-scsi", "another"], "sata, virtio-scsi or another").optional(),
  networks: z.array(text, "a list").max(64, "at most 64 networks"),
  extras: z
    .array(z.enum(["tpm", "secureBoot", "firmwareState", "cdImage", "properties", "macAddresses"]), "a list")
    .max(16, "a short list"),
  identity: z
    .strictObject({
      macAddresses: z.array(text, "a list").max(64, "at most 64 addresses"),
      uuid: text.optional(),
      serial: text.optional(),
    })
    .optional(),
  configuration: z
    .strictObject({ chosen: text, all: z.array(text, "a list").max(256, "at most 256 sizes") })
    .optional(),
});

const disk = z.strictObject({
  virtualBytes: count,
  identity: z.string("16 hexadecimal digits").regex(/^[0-9a-f]{16}$/, "16 hexadecimal digits"),
  isBlank: booleanField,
  traits: z
    .strictObject({
      needsEfi: booleanField,
      mayBoot: booleanField,
      isWindows: booleanField,
      sectorBytes: z.literal([512, 4096], "512 or 4096"),
    })
    .optional(),
});

const importRequest = z.strictObject({
  tag: z.literal("import"),
  /**
   * Each step includes the previous ones: `check` is a dry run, `copy` fills the volumes, `protect` creates the ProtectedVM.
   */
  step: z.enum(["check", "copy", "protect"], "check, copy or protect"),
  cluster: text,
  namespace,
  texts,
  cpus: count.optional(),
  mode: text.optional(),
  isOverwriting: booleanField,
  keepsIdentity: booleanField.optional(),
  /** Creates one volume and no VM, for example for an ISO. */
  isVolumeOnly: booleanField,
  template: z.strictObject({ name: text, content: z.unknown() }).optional(),
  machine: machine.optional(),
  disks: z.array(disk, "a list of disks").min(1, "at least one disk").max(9, "at most 8 disks and the firmware state"),
});

const exportRequest = z.strictObject({
  tag: z.literal("export"),
  step: z.enum(["check", "copy"], "check or copy"),
  cluster: text,
  namespace,
  name: z.string("a name").regex(/^[a-z0-9][-.a-z0-9]{0,252}$/, "a name"),
  texts,
  isOva: booleanField,
  /** The user has confirmed pausing a running VM. */
  isLive: booleanField,
  /** The connection broke while this export had the guest paused, perhaps because the server died. */
  wasPaused: booleanField,
});

export const transferRequest = z.discriminatedUnion("tag", [importRequest, exportRequest], "import or export");
export type ImportRequest = z.output<typeof importRequest>;
export type ExportRequest = z.output<typeof exportRequest>;
export type TransferRequest = ImportRequest | ExportRequest;

/** `disk` is the disk's index in the list of an import, or its name in an export. */
export type TransferBlockRequest = { readonly disk: string; readonly diskBytes: number; readonly offset: number } & (
  | { readonly tag: "hash"; readonly count: number }
  | { readonly tag: "read"; readonly bytes: number }
  | { readonly tag: "write" }
);

export type ImportResult = {
  /** The name of the ProtectedVM, or of the only volume. */
  readonly name: string;
  /** All objects that the import creates. */
  readonly objects: readonly object[];
  readonly notes: readonly string[];
};

export type ExportResult = {
  /** `bytes` is known after the copy. */
  readonly disks: readonly { readonly disk: string; readonly bytes: number }[];
  /** The confirmation that is required if the VM is running: its prompt (`asks`) and details (`explains`). */
  readonly question?: { readonly asks: string; readonly explains: readonly string[] };
  /** The description of the VM for the OVF. */
  readonly machine: {
    readonly name: string;
    readonly cores: number;
    readonly memoryBytes: number;
    readonly isEfi: boolean;
    readonly hasSecureBoot?: boolean;
    readonly hasTpm?: boolean;
    readonly hasFirmwareState?: boolean;
    readonly networks: readonly string[];
  };
};

export type TransferUpdate =
  | { readonly tag: "beat" }
  | { readonly tag: "said"; readonly line: string }
  | { readonly tag: "progress"; readonly line: string; readonly share?: number | undefined }
  | { readonly tag: "paused"; readonly isPaused: boolean };

export type TransferMessage =
  | TransferUpdate
  | TransferBlockRequest
  | { readonly tag: "done"; readonly result: ImportResult | ExportResult }
  /** `isPassing` marks a transient error: a retry may succeed. */
  | ({ readonly tag: "failed"; readonly isPassing: boolean } & ConsoleError);

/** A message from the page after its request. "beat" is a heartbeat, sent while no response is ready. */
export type PageMessage = { readonly tag: "answer" | "beat" };

/** `export`: src/transfer/steps/disk-reading.ts copies a guest's disks into raw files, which qemu-img converts. */
import type { TransferSession } from "../../../transfer/steps/transfer-session.ts";
import { access, constants, open, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { copyDisks, type DiskSink, findExport } from "../../../transfer/steps/disk-reading.ts";
import { buildPauseConfirmation, type ExportFormat, parseExportFormat } from "../../../transfer/steps/export-plan.ts";
import { readTransferImage } from "../../../transfer/steps/transfer-pod.ts";
import { confirm } from "../shell/confirm.ts";
import { readNamespace, type Session, type Command } from "../shell/session.ts";
import { LocalVolume } from "../../../transfer/local/local-volume.ts";
import { writeOva } from "../../../transfer/local/ova-export.ts";
import {
  assertQemuImg,
  encodeNode,
  parseProgress,
  READ_MEMORY_BYTES,
  readSecondsMax,
  roundPercent,
  runQemuImg,
} from "../../../transfer/local/qemu-img.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { ONE_VM, pickFlags, SHARED_FLAGS } from "../shell/command.ts";

const FLAGS = {
  ...pickFlags("file"),
  format: { ...SHARED_FLAGS.format, help: "the file format (default: that of the file's extension)" },
  ...pickFlags("disk", "retired"),
  live: { help: "export while the VM runs; it is paused for the last part of the copy" },
  ...pickFlags("image", "pull-secret", "yes"),
} as const;

type ExportSession = Session<typeof FLAGS> & TransferSession;

export const EXPORT_COMMAND: Command = {
  summary: "write a protected VM's disk to a file (raw, qcow2, vmdk) or all of them to an OVA",
  usage: "NAME",
  arguments: ONE_VM,
  flags: FLAGS,
  details: [
    "The VM must be shut down, so that the disk is consistent. With --live the VM may keep running: the " +
      "disk is copied, then the VM is paused, the changes are copied, and the VM resumes. " +
      "The file is crash-consistent. The pause lasts as long as it takes to read the disk from end " +
      "to end.",
    "--retired exports a volume that `retired` lists, or as an OVA all volumes of its former replica. The VM is not paused.",
    "You can interrupt an export at any time: repeat the command to resume it.",
  ],
  examples: [
    { line: "export web -f web.qcow2", summary: "the only disk of a VM that was shut down" },
    { line: "export web --disk data --live -f data.raw", summary: "one of several disks, while the VM runs" },
  ],
  run: runExport,
};

type ExportedDisk = { readonly disk: string; readonly rawPath: string };

async function runExport(session: ExportSession): Promise<number> {
  const { invocation, terminal, signal } = session;
  const { texts, names } = invocation;
  const outputPath = texts.get("file");
  if (outputPath === undefined || outputPath === "-") {
    throw usageError("export needs --file FILE, as in -f web.qcow2");
  }
  const format = parseExportFormat(outputPath, texts.get("format"));
  await assertWritable(outputPath, format, signal);
  const vmName = { namespace: await readNamespace(session), name: names[0] ?? "" };
  const found = await findExport(session, vmName, format === "ova");
  const { vm, side, machine, disks } = found;
  if (side.isRunning) {
    await confirm(session, buildPauseConfirmation(vm.metadata.name, side));
  }
  const path = resolve(outputPath);
  const rawPathOf = (disk: string): string => `${path}.${disk}.part`;
  const image = await readTransferImage(session);
  await copyDisks(session, { ...found, image, sink: storeInFiles(rawPathOf) }).catch((error: unknown) => {
    terminal.log("the transferred data is kept: repeat the command to resume");
    throw error;
  });
  const copies = disks.map(({ disk }) => ({ disk, rawPath: rawPathOf(disk) }));
  await writeFiles(session, { vm, machine, format, path, copies });
  for (const { rawPath } of copies) {
    await rm(rawPath, { force: true });
  }
  terminal.print([`${outputPath} written (${format}, ${copies.map(({ disk }) => disk).join(", ")})`]);
  return 0;
}

/** Checks the output path first, because copying may take hours. */
async function assertWritable(outputPath: string, format: ExportFormat, signal: AbortSignal): Promise<void> {
  const directory = dirname(resolve(outputPath));
  await access(directory, constants.W_OK | constants.X_OK).catch((cause: unknown) => {
    const { code = "" } = cause as NodeJS.ErrnoException;
    throw new CliFailure(
      "Failed",
      `${outputPath} cannot be written: ${directory} does not exist or is not writable (${code})`,
      {
        cause,
      },
    );
  });
  if ((await stat(outputPath).catch(() => undefined))?.isDirectory() === true) {
    throw new CliFailure("Failed", `${outputPath} cannot be written: it is a directory; name a file in it`);
  }
  if (format !== "raw") {
    await assertQemuImg(signal);
  }
}

function storeInFiles(rawPathOf: (disk: string) => string): DiskSink {
  return async (disk, bytes, copy) => {
    await prepareFile(rawPathOf(disk), bytes);
    const target = await LocalVolume.open(rawPathOf(disk), "write", bytes);
    try {
      return await copy(target);
    } finally {
      await target.close();
    }
  };
}

/**
 * The file is readable for its owner only, because a disk contains secrets. A file of an earlier attempt may be longer than the
 * disk.
 */
async function prepareFile(path: string, bytesMax: number): Promise<void> {
  const file = await open(path, "a", 0o600);
  try {
    const { size } = await file.stat();
    if (size > bytesMax) {
      await file.truncate(bytesMax);
    }
  } finally {
    await file.close();
  }
}

type WriteOptions = {
  readonly vm: ProtectedVmView;
  readonly machine: Json;
  readonly format: ExportFormat;
  readonly path: string;
  readonly copies: readonly ExportedDisk[];
};

/** Writes to a temporary name, and renames the file when it is complete. */
async function writeFiles(session: ExportSession, { vm, machine, format, path, copies }: WriteOptions): Promise<void> {
  const { terminal, signal } = session;
  const [first] = copies;
  if (first === undefined) {
    return;
  }
  const part = `${path}.part`;
  const convert = async (from: ExportedDisk, to: string, options: readonly string[]): Promise<void> => {
    await prepareFile(to, 0);
    await runQemuImg({
      cpuSeconds: readSecondsMax(2 ** 40),
      memoryBytes: READ_MEMORY_BYTES,
      signal,
      args: ["convert", "-p", ...options, encodeNode({ path: from.rawPath }, "raw"), to],
      onOutput: (text) => {
        const percent = parseProgress(text);
        if (percent !== undefined) {
          terminal.showProgress(`writing ${basename(to)}: ${roundPercent(percent)}%`);
        }
      },
    });
  };
  switch (format) {
    case "raw":
      await rename(first.rawPath, part);
      break;
    case "qcow2":
      await convert(first, part, ["-O", "qcow2"]);
      break;
    case "vmdk":
      await convert(first, part, ["-O", "vmdk", "-o", "subformat=streamOptimized"]);
      break;
    case "ova":
      await writeOva({ name: vm.metadata.name, machine, path: part, directory: dirname(path), copies, convert });
      break;
  }
  await rename(part, path);
}

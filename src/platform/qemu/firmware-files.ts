/**
 * Firmware state files: a VM's UEFI variable store, and the permanent state of its TPM. Both hold keys, so their content must never
 * reach a log or an error message.
 */
import { closeSync, constants, fstatSync, openSync, readSync } from "node:fs";
import { open, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { hasErrorCode } from "../../lib/failure.ts";
import { parseQemuValues, type QemuValues } from "../../lib/qemu-options.ts";
import { syncPath, TEMPORARY_SUFFIX } from "../linux/atomic-file.ts";
import { listProcesses, readLink, readProcText, readUser } from "../linux/linux-process.ts";
import { findPodPid, pinEntry, pinFile, resolveInRoot } from "../linux/pinned-path.ts";
import { pinDisk } from "../linux/pod-descriptors.ts";

export const FIRMWARE_PARTS = ["variables", "tpm"] as const;
export type FirmwarePart = (typeof FIRMWARE_PARTS)[number];

/** Paths for this process. In a pod they have to be pinned for each use. */
export type FirmwareFiles = { readonly [Part in FirmwarePart]?: string | undefined };
/** The content of the files. An array is never modified, and is replaced only if the content differs. */
export type FirmwareState = { readonly [Part in FirmwarePart]?: Uint8Array | undefined };

type QemuProcess = { readonly pid: number; readonly qemuRoot: string };

const TPM_FILE = "tpm2-00.permall";
/** QEMU's limit for all flash of a PC. */
const FILE_BYTES_MAX = 16 * 1024 * 1024;

const readArguments = (pid: number): readonly string[] => (readProcText(`/proc/${pid}/cmdline`) ?? "").split("\0");

const listOptions = (args: readonly string[], ...names: readonly string[]): readonly QemuValues[] =>
  args
    .filter((_, index) => names.includes(/^--?(.+)/.exec(args[index - 1] ?? "")?.[1] ?? ""))
    .map((text) => parseQemuValues(text, "driver"));

/** The writable flash, if it is a raw file. */
function findVariablesPath(args: readonly string[]): string | undefined {
  const node = listOptions(args, "machine", "M").findLast((machine) => "pflash1" in machine)?.["pflash1"];
  const drive = listOptions(args, "drive").findLast((each) =>
    node === undefined ? each["if"] === "pflash" && (each["readonly"] ?? "off") === "off" : each["id"] === node,
  );
  if (drive === undefined) {
    return findNodePath(listOptions(args, "blockdev"), node);
  }
  return drive["format"] === "raw" ? drive["file"] : undefined;
}

function findNodePath(nodes: readonly QemuValues[], name: string | undefined): string | undefined {
  const find = (wanted: string | undefined): QemuValues =>
    nodes.find((node) => wanted !== undefined && node["node-name"] === wanted) ?? {};
  const top = find(name);
  return top["driver"] === "raw" ? (top["file.filename"] ?? find(top["file"])["filename"]) : top["filename"];
}

/** Any process can claim to be swtpm, and would then be given the VM's keys. */
function isTrusted(pid: number, qemu: QemuProcess): boolean {
  if (qemu.qemuRoot !== "/") {
    return readLink(`/proc/${pid}/ns/mnt`) === readLink(`/proc/${qemu.pid}/ns/mnt`);
  }
  const uid = readUser(pid)?.uid;
  return uid === 0 || uid === readUser(qemu.pid)?.uid;
}

/** The state directory of an swtpm that listens on `socket`. Encrypted state is useless to the other replica. */
function findStateDirectory(args: readonly string[], socket: string): string | undefined {
  const isSupported = args.includes("--tpm2") && !args.includes("--key");
  const { dir, "backend-uri": uri = "" } = listOptions(args, "tpmstate")[0] ?? {};
  const isListening = listOptions(args, "ctrl")[0]?.["path"] === socket;
  return isSupported && isListening ? (dir ?? /^dir:\/\/(.+)/.exec(uri)?.[1]) : undefined;
}

function findSwtpm(qemu: QemuProcess, args: readonly string[]): { pid: number; directory: string } | undefined {
  const chardev = listOptions(args, "tpmdev")[0]?.["chardev"];
  const socket = listOptions(args, "chardev").find(({ id }) => id === chardev)?.["path"];
  if (socket === undefined) {
    return undefined;
  }
  // The name comes first, because reading the arguments of a process that is stuck in the kernel can block.
  const candidates = listProcesses().filter((pid) => readProcText(`/proc/${pid}/comm`) === "swtpm\n");
  return candidates
    .filter((pid) => isTrusted(pid, qemu))
    .flatMap((pid) => {
      const directory = findStateDirectory(readArguments(pid), socket);
      return directory?.startsWith("/") === true ? [{ pid, directory: resolveInRoot(qemu.qemuRoot, directory) }] : [];
    })[0];
}

/** Finds the files of a live QEMU by its arguments and those of its swtpm. The TPM's file exists once the TPM has started. */
export function findFirmwareFiles(qemu: QemuProcess): FirmwareFiles & { readonly swtpmPid?: number | undefined } {
  const args = readArguments(qemu.pid);
  const variables = findVariablesPath(args);
  const swtpm = findSwtpm(qemu, args);
  return {
    variables: variables === undefined ? undefined : resolveInRoot(qemu.qemuRoot, join("/", variables)),
    tpm: swtpm && join(swtpm.directory, TPM_FILE),
    swtpmPid: swtpm?.pid,
  };
}

/** The files of a VM on a plain host, whether it runs or not. */
export function listAssignedFirmwareFiles(qemu: {
  readonly args: readonly string[];
  readonly tpmDirectory?: string | undefined;
}): FirmwareFiles {
  const tpm = qemu.tpmDirectory === undefined ? undefined : join(qemu.tpmDirectory, TPM_FILE);
  return { variables: findVariablesPath(qemu.args), tpm };
}

/** Undefined if the file is missing or empty. */
export function readFirmwareFile(name: string): Buffer | undefined {
  try {
    return pinFile(name).use((path) => {
      // swtpm replaces its file at any time, so the size has to be that of the descriptor.
      const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
      try {
        const found = fstatSync(fd);
        if (!found.isFile() || found.size > FILE_BYTES_MAX) {
          throw new Error(`${path} is not a regular file of at most ${FILE_BYTES_MAX} bytes`);
        }
        const content = Buffer.alloc(found.size);
        return found.size === 0 ? undefined : content.subarray(0, readSync(fd, content));
      } finally {
        closeSync(fd);
      }
    });
  } catch (error) {
    if (hasErrorCode(error, "ENOENT")) {
      return undefined;
    }
    throw error;
  }
}

/** Writes the parts that both arguments have, and resolves when they are durable. */
export async function writeFirmwareState(files: FirmwareFiles, { variables, tpm }: FirmwareState): Promise<void> {
  if (files.variables !== undefined && variables !== undefined) {
    await pinDisk(files.variables).useUntilSettled((path) => overwriteVariables(path, variables));
  }
  if (files.tpm !== undefined && tpm !== undefined) {
    const podPid = findPodPid(files.tpm);
    const isConfined = podPid !== undefined && readUser(podPid)?.uid !== 0;
    await pinEntry(files.tpm).useUntilSettled((path) => replaceTpmFile(path, tpm, isConfined));
  }
}

/** Makes durable what QEMU and swtpm have written. Both files may be new, so their directories are synced too. */
export async function syncFirmwareFiles({ variables, tpm }: FirmwareFiles): Promise<void> {
  const sync = async (name: string): Promise<void> => {
    try {
      const file = await pinFile(name).useUntilSettled((path) => open(path, constants.O_RDONLY | constants.O_NONBLOCK));
      await file.sync().finally(() => file.close());
    } catch (error) {
      if (!hasErrorCode(error, "ENOENT")) {
        throw error;
      }
    }
  };
  await Promise.all([variables, tpm].flatMap((name) => (name === undefined ? [] : [sync(name), sync(dirname(name))])));
}

/** In place, because QEMU has the file open, and would continue to write to one that was replaced. */
async function overwriteVariables(path: string, content: Uint8Array): Promise<void> {
  const found = await stat(path);
  if (!found.isFile() || found.size !== content.length) {
    throw new Error(`${path} is not a UEFI variable store of ${content.length} bytes`);
  }
  await writeFile(path, content, { flag: "r+", flush: true });
}

/** `isConfined`: an unprivileged pod has named the directory, and must not get a file into one that only root may write to. */
async function replaceTpmFile(path: string, content: Uint8Array, isConfined: boolean): Promise<void> {
  const { uid, gid } = await stat(dirname(path));
  if (isConfined && uid === 0) {
    throw new Error(`the directory of ${path} belongs to root instead of swtpm's user`);
  }
  const temporary = path + TEMPORARY_SUFFIX;
  await rm(temporary, { force: true });
  const file = await open(temporary, "wx", 0o600);
  try {
    await file.chown(uid, gid);
    await file.writeFile(content);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  await syncPath(dirname(path));
}

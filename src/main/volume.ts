/**
 * Volume helper for import, export and recovery; see transfer/volume/volume-flags.ts.
 *
 * The pod opens no port, so access requires permission to `exec` into it.
 */
import { stat, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../lib/failure.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import { VaultReader } from "../recovery/client/vault-reader.ts";
import { updateToPoint } from "../recovery/client/point-change.ts";
import { fillFromPoint } from "../recovery/client/point-fill.ts";
import { serveVolume, type VolumeServerOptions } from "../transfer/volume/volume-server.ts";
import { createKeyUpdater } from "../platform/memory/tls-key-update.ts";
import { setKeyUpdater } from "../platform/net/key-limit.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";
import { elapsedSince } from "../lib/elapsed.ts";
import { formatProgramUsage } from "../lib/usage-text.ts";
import { parseSubcommand } from "../platform/linux/flag-parser.ts";
import { assert } from "../lib/assert.ts";
import { VOLUME_PROGRAM } from "../transfer/volume/volume-flags.ts";
import { unpackFirmwareVolume } from "../platform/linux/firmware-volume.ts";
import { downloadFirmwareImage } from "../recovery/client/firmware-download.ts";
import { serveFirmwareVolume } from "../transfer/volume/firmware-server.ts";

/** This file is touched at every request; it is in the pod's own memory. */
const LAST_USED_PATH = "/tmp/used";
const FIRMWARE_IMAGE_PATH = "/tmp/firmware";
/** The pod exits after this idle time. Until then, a repeated command resumes the transfer. */
const IDLE_TIMEOUT_MS = 15 * 60_000;

async function waitUntilIdle(): Promise<void> {
  process.once("SIGTERM", () => {
    process.exit(0);
  });
  await writeFile(LAST_USED_PATH, "");
  for (;;) {
    const { mtimeMs } = await stat(LAST_USED_PATH);
    const leftMs = mtimeMs + IDLE_TIMEOUT_MS - Date.now();
    if (leftMs <= 0) {
      return;
    }
    await sleep(Math.min(IDLE_TIMEOUT_MS, Math.max(1_000, leftMs)));
  }
}

function onStandardStreams(path: string): Omit<VolumeServerOptions, "access"> {
  let touchedAtMs = 0;
  return {
    path,
    input: process.stdin,
    output: process.stdout,
    onRequest: () => {
      const nowMs = Date.now();
      if (elapsedSince(touchedAtMs, nowMs) > 10_000) {
        touchedAtMs = nowMs;
        void utimes(LAST_USED_PATH, new Date(), new Date()).catch(() => undefined);
      }
    },
  };
}

/** Restores a recovery point into the volume. The operator reads the progress and errors (`trouble`) from the pod's log. */
async function fill(argv: readonly string[]): Promise<void> {
  const { command, args, flags } = parseSubcommand(VOLUME_PROGRAM, argv);
  assert(command === "fill", "the caller has checked the command");
  const { tls, since, guest, point, disk, bytes, "vault-host": host, "vault-port": port } = flags;
  const files = { certPath: join(tls, "tls.crt"), keyPath: join(tls, "tls.key"), caPath: join(tls, "ca.crt") };
  const credentials = await TlsCredentials.open(files);
  const report = (line: object): void => {
    process.stdout.write(`${JSON.stringify(line)}\n`);
  };
  const options = {
    path: args[0] ?? "",
    disk: { guest, point, disk, bytes },
    connect: () => VaultReader.open({ target: { host, port }, credentials }),
    onProgress: (filledBytes: number) => report({ filledBytes }),
    onError: ({ message }: Error) => report({ trouble: message }),
  };
  const { instance, uuid = "" } = flags;
  if (instance === undefined) {
    await (since === undefined ? fillFromPoint(options) : updateToPoint(options, since));
  } else {
    const vault = await options.connect();
    const image = await downloadFirmwareImage(vault, options.disk).finally(() => vault.close());
    await unpackFirmwareVolume(options.path, image, { instance, uuid });
  }
  credentials.close();
}

const USAGE = formatProgramUsage(VOLUME_PROGRAM);
exitIfHelpRequested(USAGE);
const [subcommand, access = "", path = ""] = process.argv.slice(2);
if (subcommand === "hold") {
  await waitUntilIdle();
} else if (subcommand === "serve" && (access === "read" || access === "write") && path !== "") {
  process.exitCode = (await serveVolume({ ...onStandardStreams(path), access })) ? 0 : 1;
} else if (subcommand === "serve-firmware" && [4, 6].includes(process.argv.length)) {
  const [root = "", instance, uuid = ""] = process.argv.slice(3);
  const owner = instance === undefined ? undefined : { instance, uuid };
  process.exitCode = (await serveFirmwareVolume(root, owner, onStandardStreams(FIRMWARE_IMAGE_PATH))) ? 0 : 1;
} else if (subcommand === "fill") {
  setKeyUpdater(createKeyUpdater());
  await fill(process.argv.slice(2)).catch(async (error: unknown) => {
    const message = messageOf(error);
    process.stderr.write(`${message}\n`);
    // Without this file Kubernetes would show the log's earlier lines, too.
    await writeFile("/dev/termination-log", message.slice(0, 4_000)).catch(() => undefined);
    process.exitCode = 1;
  });
} else {
  process.stderr.write(`${USAGE}\n`);
  process.exitCode = 2;
}

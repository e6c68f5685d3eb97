/**
 * What runs in the pod that holds a guest's volume, for `kubectl twinrun import` and `export`, and for a guest that is recovered.
 *
 *   node src/main/volume.ts hold                         keeps the pod until nobody has used the volume for a while
 *   node src/main/volume.ts serve read|write PATH        speaks src/transfer/core/volume-frames.ts on standard input and output
 *   node src/main/volume.ts fill PATH --vault-host HOST --vault-port PORT --tls DIRECTORY --guest UID --point NUMBER --disk INDEX
 *     --bytes BYTES [--since NUMBER]                     makes the file of what the disk held at a recovery point; a file that has
 *                                                        an earlier one gets what has changed since
 *
 * The pod does not listen: who may `exec` into it may talk to it, and nobody else.
 */
import { stat, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { messageOf } from "../lib/failure.ts";
import { type Target } from "../platform/net/net-failure.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import { VaultReader } from "../recovery/client/vault-reader.ts";
import { bringToPoint } from "../recovery/client/point-change.ts";
import { fillFromPoint, type PointFilling } from "../recovery/client/point-fill.ts";
import { serveVolume } from "../transfer/volume/volume-server.ts";
import { exitIfHelpRequested } from "../platform/linux/help-flag.ts";
import { elapsedSince } from "../lib/elapsed.ts";

const USAGE = `usage: node src/main/volume.ts hold
       node src/main/volume.ts serve read|write PATH
       node src/main/volume.ts fill PATH --vault-host HOST --vault-port PORT --tls DIRECTORY
           --guest UID --point NUMBER --disk INDEX --bytes BYTES [--since NUMBER]`;

/** This file is touched at every request; it is in the pod's own memory. */
const USED_PATH = "/tmp/used";
/** The pod ends after this time without a request. A user who starts the command again within it finds what was sent. */
const UNUSED_MS_MAX = 15 * 60_000;

async function hold(): Promise<void> {
  process.once("SIGTERM", () => {
    process.exit(0);
  });
  await writeFile(USED_PATH, "");
  for (;;) {
    const { mtimeMs } = await stat(USED_PATH);
    const leftMs = mtimeMs + UNUSED_MS_MAX - Date.now();
    if (leftMs <= 0) {
      return;
    }
    await sleep(Math.min(UNUSED_MS_MAX, Math.max(1_000, leftMs)));
  }
}

async function serve(access: string, path: string): Promise<boolean> {
  let touchedAtMs = 0;
  return serveVolume({
    path,
    access: access === "read" ? "read" : "write",
    input: process.stdin,
    output: process.stdout,
    onQuestion: () => {
      const nowMs = Date.now();
      if (elapsedSince(touchedAtMs, nowMs) > 10_000) {
        touchedAtMs = nowMs;
        void utimes(USED_PATH, new Date(), new Date()).catch(() => undefined);
      }
    },
  });
}

const TEXT = { type: "string" } as const;
const FILL_OPTIONS = {
  "vault-host": TEXT,
  "vault-port": TEXT,
  tls: TEXT,
  guest: TEXT,
  point: TEXT,
  disk: TEXT,
  bytes: TEXT,
  since: TEXT,
};

type FillSpec = Pick<PointFilling, "path" | "disk"> & {
  readonly vault: Target;
  readonly tls: string;
  readonly since: number | undefined;
};

function parseFill(args: readonly string[]): FillSpec {
  const { values, positionals } = parseArgs({ args: [...args], options: FILL_OPTIONS, allowPositionals: true });
  const [path = ""] = positionals;
  const read = (name: keyof typeof FILL_OPTIONS): string => {
    const value = values[name] ?? "";
    if (value === "" || path === "") {
      throw new Error(`fill needs a path and --${name}`);
    }
    return value;
  };
  const count = (name: keyof typeof FILL_OPTIONS): number => {
    const value = Number(read(name));
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new Error(`--${name} must be a whole number, not ${read(name)}`);
    }
    return value;
  };
  return {
    path,
    disk: { guest: read("guest"), point: count("point"), disk: count("disk"), bytes: count("bytes") },
    vault: { host: read("vault-host"), port: count("vault-port") },
    tls: read("tls"),
    since: values.since === undefined ? undefined : count("since"),
  };
}

/** The operator reads the lines in the pod's log. */
async function fill(args: readonly string[]): Promise<void> {
  const { path, disk, vault, tls, since } = parseFill(args);
  const files = { certPath: join(tls, "tls.crt"), keyPath: join(tls, "tls.key"), caPath: join(tls, "ca.crt") };
  const credentials = await TlsCredentials.open(files);
  const tell = (line: object): void => {
    process.stdout.write(`${JSON.stringify(line)}\n`);
  };
  const filling = {
    path,
    disk,
    connect: () => VaultReader.open({ target: vault, credentials }),
    onProgress: (filledBytes: number) => {
      tell({ filledBytes });
    },
    onTrouble: ({ message }: Error) => {
      tell({ trouble: message });
    },
  };
  await (since === undefined ? fillFromPoint(filling) : bringToPoint(filling, since));
  credentials.close();
}

exitIfHelpRequested(USAGE);
const [verb, access = "", path = ""] = process.argv.slice(2);
if (verb === "hold") {
  await hold();
} else if (verb === "serve" && ["read", "write"].includes(access) && path !== "") {
  process.exitCode = (await serve(access, path)) ? 0 : 1;
} else if (verb === "fill") {
  await fill(process.argv.slice(3)).catch(async (error: unknown) => {
    const says = messageOf(error);
    process.stderr.write(`${says}\n`);
    // Without this file Kubernetes would show the log's earlier lines, too.
    await writeFile("/dev/termination-log", says.slice(0, 4_000)).catch(() => undefined);
    process.exitCode = 1;
  });
} else {
  process.stderr.write(`${USAGE}\n`);
  process.exitCode = 2;
}

/**
 * The primary's firmware state. QEMU and swtpm write their files before the guest sees a change complete, so the files are read
 * whenever inotify reports one. Neither program syncs its file; that is done here.
 */
import { constants, openSync } from "node:fs";
import { open } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { hasErrorCode } from "../../../lib/failure.ts";
import { O_PATH, Pin, pinFile } from "../../../platform/linux/pinned-path.ts";
import { pinDisk } from "../../../platform/linux/pod-descriptors.ts";
import { Inotify } from "../../../platform/memory/inotify.ts";
import {
  type FirmwareFiles,
  type FirmwarePart,
  type FirmwareState,
  readFirmwareFile,
} from "../../../platform/qemu/firmware-files.ts";
import type { Log } from "../../../platform/telemetry/log.ts";

/** Pins the file, or the directory of `entry`. A pod's paths end with its QEMU, before the final recovery point is read. */
type Source = { readonly part: FirmwarePart; readonly pin: Pin; readonly entry?: string };

/** Firmware writes a variable byte by byte. */
const COALESCE_MS = 10;
/** The polling interval on a host that has run out of inotify instances. */
const POLL_MS = 100;

export class PrimaryFirmware {
  readonly #sources: Source[] = [];
  readonly #log: Log;
  readonly #unread: Set<Source>;
  #inotify: Inotify | undefined;
  #state: FirmwareState = {};
  #synced: FirmwareState = {};
  #timer: NodeJS.Timeout | undefined;
  #isSyncing = false;
  #isClosed = false;
  /** Called soon after the state may have changed. */
  onChanged: () => void = () => undefined;

  constructor({ variables, tpm }: FirmwareFiles, log: Log) {
    this.#log = log;
    if (variables !== undefined) {
      this.#sources.push({ part: "variables", pin: pinDisk(variables) });
    }
    if (tpm !== undefined) {
      this.#sources.push({ part: "tpm", pin: pinFile(dirname(tpm)), entry: basename(tpm) });
    }
    this.#unread = new Set(this.#sources);
    this.#watch();
    this.#schedule();
  }

  /** Returns the state as of now, for one system call if it is unchanged. Throws if a file cannot be read. */
  read(): FirmwareState {
    this.#inotify?.poll();
    for (const source of this.#inotify === undefined ? this.#sources : this.#unread) {
      const content = pinSource(source)?.use(readFirmwareFile);
      if (content !== undefined && !content.equals(this.#state[source.part] ?? new Uint8Array())) {
        this.#state = { ...this.#state, [source.part]: content };
      }
      this.#unread.delete(source);
    }
    return this.#state;
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#unwatch();
    this.#sources.splice(0).forEach(({ pin }) => pin.close());
  }

  #watch(): void {
    try {
      this.#inotify = new Inotify();
      for (const source of this.#sources) {
        const onChanged = (): void => {
          this.#unread.add(source);
          this.#schedule();
        };
        this.#inotify.add({ path: source.pin.path, entry: source.entry, onChanged });
      }
    } catch (error) {
      this.#unwatch();
      this.#log.warn({ error }, "the firmware state cannot be watched, which slows checkpoints and disk writes");
    }
  }

  #unwatch(): void {
    this.#inotify?.close();
    this.#inotify = undefined;
  }

  #schedule(): void {
    const isPolling = this.#inotify === undefined;
    const onTimer = (): void => {
      this.#timer = undefined;
      if (isPolling) {
        this.#schedule();
      }
      this.onChanged();
      void this.#sync();
    };
    this.#timer ??= setTimeout(onTimer, isPolling ? POLL_MS : COALESCE_MS).unref();
  }

  async #sync(): Promise<void> {
    if (this.#isSyncing) {
      this.#schedule();
      return;
    }
    this.#isSyncing = true;
    try {
      const state = this.read();
      await Promise.all(this.#sources.filter(({ part }) => state[part] !== this.#synced[part]).map(syncSource));
      this.#synced = state;
    } catch (error) {
      if (!this.#isClosed) {
        this.#log.warn({ error }, "cannot sync the firmware state: check the volume of the TPM and the UEFI variables");
      }
    } finally {
      this.#isSyncing = false;
    }
  }
}

/** Undefined if the file is missing. A pod may have put a symlink in its place, which is not followed. */
function pinSource({ pin, entry }: Source): Pin | undefined {
  if (entry === undefined) {
    return new Pin(pin.name, pin.path);
  }
  try {
    const fd = openSync(`${pin.path}/${entry}`, O_PATH | constants.O_NOFOLLOW);
    return new Pin(`${pin.name}/${entry}`, `/proc/self/fd/${fd}`, fd);
  } catch (error) {
    if (hasErrorCode(error, "ENOENT")) {
      return undefined;
    }
    throw pin.annotateError(error);
  }
}

async function syncSource(source: Source): Promise<void> {
  const sync = async (path: string): Promise<void> => {
    const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    await file.sync().finally(() => file.close());
  };
  await pinSource(source)?.useUntilSettled(sync);
  if (source.entry !== undefined) {
    await sync(source.pin.path);
  }
}

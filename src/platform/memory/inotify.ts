/** inotify that can be polled synchronously. Unlike `fs.watch`, it proves that a file has not changed up to this instant. */
import { closeSync, constants } from "node:fs";
import { check, inotifyAddWatch, inotifyInit, readNonblocking, watchReadable } from "./libc.ts";

const IN_MODIFY = 0x2;
const IN_MOVED_TO = 0x80;
const O_CLOEXEC = 0o2_000_000;
const EVENT_BYTES = 16;
const OVERFLOW_WATCH = -1;

/** A file, or with `entry` a file in the directory `path`, which may also be replaced. */
type Watched = { readonly path: string; readonly entry?: string | undefined; readonly onChanged: () => void };

export class Inotify {
  readonly #fd = check(
    inotifyInit(constants.O_NONBLOCK | O_CLOEXEC),
    "inotify_init1",
    "raise fs.inotify.max_user_instances",
  );
  readonly #watched = new Map<number, Watched>();
  readonly #events = Buffer.alloc(4096);
  readonly #watcher = watchReadable(this.#fd, () => this.poll());

  add(watched: Watched): void {
    // SAFETY: the path is copied for the call.
    const watch = inotifyAddWatch(this.#fd, watched.path, IN_MODIFY | IN_MOVED_TO);
    this.#watched.set(check(watch, "inotify_add_watch", "raise fs.inotify.max_user_watches"), watched);
  }

  /** Reports the changes that the event loop has not reported yet. */
  poll(): void {
    const events = this.#events;
    // SAFETY: the buffer has that length, and outlives the call.
    const bytes = readNonblocking(this.#fd, events, events.length);
    for (let at = 0; at < bytes;) {
      const end = at + EVENT_BYTES + events.readUInt32LE(at + 12);
      this.#report(events.readInt32LE(at), events.toString("utf8", at + EVENT_BYTES, end).replaceAll("\0", ""));
      at = end;
    }
    if (bytes > events.length / 2) {
      this.#report(OVERFLOW_WATCH, ""); // More may be queued, and a busy writer would never let a loop end.
    }
  }

  #report(watch: number, name: string): void {
    for (const [id, { entry = "", onChanged }] of this.#watched) {
      if (watch === OVERFLOW_WATCH || (watch === id && name === entry)) {
        onChanged();
      }
    }
  }

  close(): void {
    this.#watcher.close();
    closeSync(this.#fd);
  }
}

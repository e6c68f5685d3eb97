/**
 * Typed VM lifecycle events from QMP, excluding those of our own checkpoints.
 *
 * Our own STOP and RESUME events (own-stops.ts) are filtered out, unless the shim has already hidden them. All others
 * are reported; query the run state for the cause.
 *
 * Our own pause starts and ends while its command is in flight, but an external one can overlap with it. A STOP without
 * a RESUME by the time of the response is external, and so is a RESUME without a preceding STOP.
 */
import { hasOwnStop, waitForOwnStops } from "./own-stops.ts";
import type { QmpClient, QmpEvent } from "./qmp-client.ts";

export type GuestEvent =
  /** swtpm has exited. QEMU does not report that, and fails every later TPM command. */
  | { readonly tag: "tpmLost" }
  /** Another client, or QEMU itself, paused the VM. */
  | { readonly tag: "stopped" }
  | { readonly tag: "resumed" }
  /** The guest was suspended to memory. Suspending to disk is reported as a shutdown. */
  | { readonly tag: "fellAsleep" }
  | { readonly tag: "wokeUp" }
  /** The ACPI power button was pressed. */
  | { readonly tag: "powerButtonPressed" }
  /** `byGuest` is true for a shutdown by the guest OS, and false for a quit or a signal. `reason` comes from QEMU. */
  | { readonly tag: "shutDown"; readonly byGuest: boolean; readonly reason: string }
  | { readonly tag: "reset"; readonly byGuest: boolean; readonly reason: string }
  /** `stopped`: QEMU stopped the guest because of it (werror=stop); else the guest saw the error, or it was ignored. */
  | {
      readonly tag: "diskFailed";
      readonly device: string;
      readonly node: string | undefined;
      readonly operation: "read" | "write";
      readonly noSpace: boolean;
      readonly stopped: boolean;
      readonly reason: string;
    }
  | { readonly tag: "panicked"; readonly action: string }
  | { readonly tag: "watchdogFired"; readonly action: string }
  /** A device was unplugged or memory resized: the machine's layout is to be read again. */
  | { readonly tag: "devicesChanged"; readonly what: string };

/** Calls the listener with each event; returns a function that unsubscribes. */
export function watchGuest(qmp: QmpClient, listener: (event: GuestEvent) => void): () => void {
  /** A STOP that has had no RESUME yet and may turn out to be our own. */
  let pendingStop: QmpEvent | undefined;
  const unwatch = qmp.onEvent((event) => {
    if (event.event === "STOP" && hasOwnStop(qmp)) {
      pendingStop = event;
      void waitForOwnStops(qmp).then(() => {
        if (pendingStop === event) {
          pendingStop = undefined;
          listener({ tag: "stopped" });
        }
      });
      return;
    }
    if (event.event === "RESUME" && pendingStop !== undefined) {
      pendingStop = undefined;
      return;
    }
    const guestEvent = parseGuestEvent(event);
    if (guestEvent !== undefined) {
      listener(guestEvent);
    }
  });
  return () => {
    pendingStop = undefined;
    unwatch();
  };
}

/** Parsers for the events that concern the VM. Others, such as job events, are ignored. */
const PARSERS: Readonly<Record<string, (data: QmpEvent["data"]) => GuestEvent>> = {
  STOP: () => ({ tag: "stopped" }),
  RESUME: () => ({ tag: "resumed" }),
  SUSPEND: () => ({ tag: "fellAsleep" }),
  WAKEUP: () => ({ tag: "wokeUp" }),
  POWERDOWN: () => ({ tag: "powerButtonPressed" }),
  SHUTDOWN: (data) => ({ tag: "shutDown", byGuest: data["guest"] === true, reason: textOf(data["reason"]) }),
  RESET: (data) => ({ tag: "reset", byGuest: data["guest"] === true, reason: textOf(data["reason"]) }),
  BLOCK_IO_ERROR: parseDiskFailed,
  GUEST_PANICKED: (data) => ({ tag: "panicked", action: textOf(data["action"]) }),
  WATCHDOG: (data) => ({ tag: "watchdogFired", action: textOf(data["action"]) }),
  DEVICE_DELETED: () => ({ tag: "devicesChanged", what: "DEVICE_DELETED" }),
  MEMORY_DEVICE_SIZE_CHANGE: () => ({ tag: "devicesChanged", what: "MEMORY_DEVICE_SIZE_CHANGE" }),
};

export const parseGuestEvent = ({ event, data }: QmpEvent): GuestEvent | undefined => PARSERS[event]?.(data);

function parseDiskFailed(data: QmpEvent["data"]): GuestEvent {
  const node = data["node-name"];
  return {
    tag: "diskFailed",
    device: textOf(data["device"]),
    node: typeof node === "string" ? node : undefined,
    operation: data["operation"] === "read" ? "read" : "write",
    noSpace: data["nospace"] === true,
    stopped: data["action"] === "stop",
    reason: textOf(data["reason"]),
  };
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value : "";
}

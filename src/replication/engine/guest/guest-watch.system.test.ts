import { afterEach, expect, jest, test } from "@jest/globals";
import type { SideEvent } from "../../core/side-state.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GuestWatch, type GuestWatchOptions } from "./guest-watch.ts";

afterEach(() => {
  jest.restoreAllMocks();
});

test.each([
  ["shutdown", 10, "guestShutDown"],
  ["shutdown", 301, "guestDied"],
  ["poweroff", 301, "guestShutDown"],
  ["reset", 0, "guestDied"],
])("after a watchdog's %s, a QEMU that is lost %i s later is reported as %s", (action, seconds, tag) => {
  const posted: SideEvent[] = [];
  const guest = { pause: { onGuestEvent: async () => undefined }, process: { sendSignal: () => true } };
  const watch = new GuestWatch({
    log: silentLog,
    guest: () => guest,
    isOver: () => false,
    faultReporter: { report: () => undefined },
    post: (event: SideEvent) => posted.push(event),
  } as unknown as GuestWatchOptions);
  watch.onGuestEvent({ tag: "watchdogFired", action });
  const laterMs = performance.now() + 1_000 * seconds;
  jest.spyOn(performance, "now").mockReturnValue(laterMs);
  watch.onQemuLost("killed");
  expect(posted).toEqual([{ tag }]);
});

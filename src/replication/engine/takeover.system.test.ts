import { expect, test } from "@jest/globals";
import type { SideEvent } from "../core/side-state.ts";
import { processTime } from "../../platform/telemetry/clock.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { GuestTakeover, type GuestTakeoverOptions } from "./takeover.ts";

type Received = { readonly isBootOnly: boolean; readonly isTorn: boolean };

test.each([
  [false, "activated"],
  [true, "activateFailed"],
])("memory that is torn (%s) between two epochs: %s", async (isTorn, tag) => {
  const posted = Promise.withResolvers<SideEvent>();
  const done = async (): Promise<boolean> => true;
  const attached = { completeDisks: done, activate: done, closeStandbyDisks: done, becomePrimary: done };
  const takeover = new GuestTakeover<Received>({
    attached: { ...attached, isWaiting: true, keepInput: done, notifyDiskSizes: done },
    disks: {},
    received: () => ({ isBootOnly: false, isTorn }),
    flushGeneration: done,
    onActivated: () => undefined,
    post: posted.resolve,
    time: processTime,
    log: silentLog,
  } as unknown as GuestTakeoverOptions<Received>);
  takeover.performers.activate({ tag: "activate", epoch: 7 } as Parameters<typeof takeover.performers.activate>[0]);
  expect(await posted.promise).toEqual({ tag });
});

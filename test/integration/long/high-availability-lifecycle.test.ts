/** Guest-initiated reboots and shutdowns in HighAvailability mode. */
import { expect, test, jest } from "@jest/globals";
import { readFileSync } from "node:fs";
import { sendGuestCommand } from "../../lab/guest-commands.ts";
import {
  expectEnd,
  waitTimeoutMs,
  pressPowerButton,
  waitForBoots,
  countBoots,
  waitUntilOn,
} from "../guest-scenario.ts";
import { sharePair } from "../shared-pair.ts";

jest.setTimeout(3 * waitTimeoutMs);

const withPair = sharePair({ mode: "HighAvailability", options: { secondMonitor: true } });

test("its power button lets it shut down, and it boots at the other side", () =>
  withPair(async (pair) => {
    const { guest, primary, standby } = pair;
    const bootsCount = countBoots(guest);
    await pressPowerButton(guest, primary);
    await waitUntilOn(pair, standby);
    await waitForBoots(guest, bootsCount + 1);
    // The last line of Linux: its QEMU was not killed before it had shut down.
    expect(readFileSync(guest.specs[primary].serialLog, "latin1")).toContain("reboot: Power down");
  }));

test("it reboots where it is, and ends on both sides when it switches itself off", () =>
  withPair(
    async (pair) => {
      const { lab, cluster, guest, primary } = pair;
      const bootsCount = countBoots(guest) + 1;
      await sendGuestCommand(lab, guest, "reboot");
      await waitForBoots(guest, bootsCount);
      const [view] = await cluster.waitUntilProtected(waitTimeoutMs);
      expect(view?.primary).toBe(primary);
      await sendGuestCommand(lab, guest, "poweroff");
      await expectEnd(pair, bootsCount);
    },
    { consumes: true },
  ));

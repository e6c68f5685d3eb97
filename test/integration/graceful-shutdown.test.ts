/**
 * Graceful termination of one side, as by KubeVirt: QEMU is terminated, or the guest is asked to shut down. The standby
 * takes over as after kill -9, from a checkpoint before the request.
 */
import { expect, test, jest } from "@jest/globals";
import { waitForReplies } from "../lab/load.ts";
import { otherHost } from "../lab/placement.ts";
import { waitTimeoutMs, pressPowerButton, expectUnnoticed, waitUntilOn } from "./guest-scenario.ts";
import { sharePair } from "./shared-pair.ts";

jest.setTimeout(3 * waitTimeoutMs);

const withPair = sharePair({ options: { secondMonitor: true } });

test("[qemu-terminated] clients lose nothing when QEMU is terminated", () =>
  withPair((pair) =>
    expectUnnoticed(pair, async () => {
      const { cluster, guest, primary, standby } = pair;
      const endedAtMs = await cluster.terminateQemu(primary, guest.name);
      await waitUntilOn(pair, standby);
      expect(await cluster.awaitTakeover(standby, guest.name, endedAtMs, waitTimeoutMs)).toBeDefined();
    }),
  ));

test("[power-button] the power button costs a protected guest's clients nothing, and shuts down an unprotected guest", () =>
  withPair(
    async (pair) => {
      const { cluster, guest, primary, standby } = pair;
      await expectUnnoticed(
        pair,
        async (witnesses) => {
          // Repeated, to hit different phases of a checkpoint.
          for (const host of [primary, standby, primary, standby]) {
            await pressPowerButton(guest, host);
            await waitUntilOn(pair, otherHost(host));
            await waitForReplies(witnesses, 20, waitTimeoutMs);
          }
        },
        { thinkMs: 5 },
      );

      await cluster.powerOff(standby);
      await cluster.waitFor(
        "the guest is alone",
        ([view]) => view?.sides[primary]?.report?.state === "alone",
        waitTimeoutMs,
      );
      await pressPowerButton(guest, primary);
      await cluster.waitFor(
        "the guest has shut itself down",
        ([view]) => view?.sides[primary]?.supervision === "ended",
        waitTimeoutMs,
      );
    },
    { consumes: true },
  ));

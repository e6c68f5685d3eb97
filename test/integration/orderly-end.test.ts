/**
 * One side is ended in order, as KubeVirt does it: QEMU is told to end, or the guest to shut down. The standby goes on as after
 * kill -9, from a moment at which nobody had asked anything of the guest.
 */
import { expect, test, jest } from "@jest/globals";
import { waitForReplies } from "../lab/load.ts";
import { otherHost } from "../lab/placement.ts";
import { patienceMs, pressPowerButton, expectUnnoticed, waitUntilOn } from "./guest-story.ts";
import { sharePair } from "./shared-pair.ts";

jest.setTimeout(3 * patienceMs);

const withPair = sharePair({ options: { secondMonitor: true } });

test("[qemu-terminated] a QEMU that is told to end loses its clients nothing", () =>
  withPair((pair) =>
    expectUnnoticed(pair, async () => {
      const { cluster, guest, primary, standby } = pair;
      const endedAtMs = await cluster.endQemu(primary, guest.name);
      await waitUntilOn(pair, standby);
      expect(await cluster.awaitTakeover(standby, guest.name, endedAtMs, patienceMs)).toBeDefined();
    }),
  ));

test("[power-button] a power button that is pressed on a protected guest loses its clients nothing; on one that is alone it shuts the guest down", () =>
  withPair(
    async (pair) => {
      const { cluster, guest, primary, standby } = pair;
      await expectUnnoticed(
        pair,
        async (witnesses) => {
          // Several times: each meets another moment of a checkpoint.
          for (const host of [primary, standby, primary, standby]) {
            await pressPowerButton(guest, host);
            await waitUntilOn(pair, otherHost(host));
            await waitForReplies(witnesses, 20, patienceMs);
          }
        },
        { thinkMs: 5 },
      );

      await cluster.powerOff(standby);
      await cluster.waitFor(
        "the guest is alone",
        ([view]) => view?.sides[primary]?.report?.state === "alone",
        patienceMs,
      );
      await pressPowerButton(guest, primary);
      await cluster.waitFor(
        "the guest has shut itself down",
        ([view]) => view?.sides[primary]?.supervision === "ended",
        patienceMs,
      );
    },
    { consumes: true },
  ));

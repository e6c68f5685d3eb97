/** Guests with other hardware than those of the soak: each survives the death of its QEMU, and its clients notice nothing. */
import { expect, test } from "@jest/globals";
import { existsSync, readFileSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import { createCluster, type ClusterOptions } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { placeGuest, type GuestRequest, type PairHost, type PlacedGuest } from "../lab/placement.ts";

const waitTimeoutMs = 300_000;
/**
 * Only the kill may move the guest: after a takeover while the firmware runs, A's variables stay half written. A full comparison
 * keeps an engine from its heartbeats, too. A QEMU that dies is noticed at once, whatever this timeout is.
 */
const failover = { detectionTimeoutMs: 10_000 };

type Variant = {
  readonly name: string;
  readonly request?: Partial<GuestRequest>;
  readonly options?: Partial<ClusterOptions>;
  /** An additional final check. */
  readonly check?: (guest: PlacedGuest) => void;
};

const firmware = ["_4M", ""]
  .map((size) => `/usr/share/OVMF/OVMF_CODE${size}.fd`)
  .filter((code) => existsSync(code))
  .map((code) => ({ code, variables: code.replace("CODE", "VARS") }));

const variants: readonly Variant[] = [
  { name: "full comparison as its tracker", options: { tracker: "comparison" } },
  {
    name: "UEFI and its variables",
    request: { firmware: present(firmware[0], "OVMF") },
    check: expectSameVariables,
  },
];

test.each(variants)(
  "a guest with $name survives a kill of its QEMU",
  async ({ request = {}, options = {}, check }) => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0, ...request }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a", failover, ...options });
      cluster.start();
      await waitForGuest(guest, waitTimeoutMs);
      await cluster.waitUntilProtected(waitTimeoutMs);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);

      expect(await cluster.waitUntilProtected(waitTimeoutMs)).toMatchObject([{ primary: "a" }]);
      await cluster.killQemu("a", guest.name);
      await cluster.waitFor("the guest runs on B", ([view]) => view?.primary === "b", waitTimeoutMs);
      await cluster.waitUntilProtected(waitTimeoutMs);
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);

      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
      expect(isFlawless(verdict)).toBe(true);
      check?.(guest);
    });
  },
  waitTimeoutMs,
);

/** The firmware wrote them at the guest's first start, and QEMU wrote them out on the host that took over. */
function expectSameVariables({ specs }: PlacedGuest): void {
  const read = (host: PairHost): Buffer =>
    readFileSync(present(specs[host].options.firmware, "firmware of the guest").variables);
  expect(read("b").equals(read("a"))).toBe(true);
  expect(read("b").equals(readFileSync(present(firmware[0], "OVMF").variables))).toBe(false);
}

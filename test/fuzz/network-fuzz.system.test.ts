/** Fuzz tests of the code that reads a VM's frames: it accepts any bytes, and what it stores and sends is limited. */
import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { AddressAnnouncer } from "../../src/replication/engine/network/address-announcer.ts";
import { encodeAddressAnnouncement } from "../../src/replication/engine/network/address-frames.ts";
import { ConnectionReset } from "../../src/replication/engine/network/connection-reset.ts";
import { encodeEthernet, encodeIpFrame } from "../../src/replication/engine/network/ethernet.ts";
import { HintSet } from "../../src/replication/engine/network/hint-set.ts";

const [MAC, QUERIER_MAC, QUERIER_IP] = ["525400000001", "027477696e00", `fe80${"0".repeat(12)}${"f".repeat(16)}`];
const [IPV4, IPV6] = ["0a000001", `fd77${"0".repeat(27)}1`];
const header = { from: MAC, to: QUERIER_MAC, vlan: 0 };

const validFrames = [
  ...["", IPV4, IPV6].map((ip) => encodeAddressAnnouncement({ vlan: 0, mac: MAC, ip })),
  encodeEthernet(header, 0x0806, `0001080006040002${MAC}${IPV4}${QUERIER_MAC}00000000`),
  encodeIpFrame(header, { from: IPV6, to: QUERIER_IP, protocol: 58, payload: `8800000060000000${IPV6}` }),
  ...[IPV4, IPV6].map((ip) =>
    encodeIpFrame(header, { from: ip, to: ip, protocol: 6, payload: `00500050${"10".repeat(16)}` }),
  ),
];

const mutatedFrame = fc
  .tuple(fc.constantFrom(...validFrames), fc.array(fc.tuple(fc.nat(90), fc.nat(255)), { maxLength: 3 }), fc.nat(200))
  .map(([valid, changes, length]) => {
    const bytes = Buffer.from(valid.subarray(0, length));
    changes.forEach(([at, value]) => (bytes[at] = value));
    return bytes;
  });
const anyFrames = fc.array(
  fc.record({
    bytes: fc.oneof(
      { weight: 9, arbitrary: mutatedFrame },
      fc.uint8Array({ maxLength: 128 }).map((bytes) => Buffer.from(bytes)),
    ),
    vlan: fc.constantFrom(0, 0, 1, 4095),
  }),
  { maxLength: 40, size: "max" },
);
const anyHints = fc.array(fc.string({ unit: fc.constantFrom("0", "a", "?"), maxLength: 72, size: "max" }), {
  maxLength: 3,
});

test("announcements come only from the unicast MAC addresses that the VM has used", async () => {
  await fc.assert(
    fc.property(anyFrames, (frames) => {
      const hints = new HintSet(8, () => undefined);
      const announced: Buffer[] = [];
      const socket = { setFilter: () => undefined, sendToGuest: () => undefined };
      const announcer = new AddressAnnouncer({
        mac: MAC,
        hints,
        socket,
        sendAsGuest: (sent) => announced.push(...sent),
      });
      for (let round = 0; round < 2; round += 1) {
        announcer.announce();
        frames.forEach((frame) => announcer.receive(frame));
        announcer.flush();
      }
      const senders = frames.map(({ bytes }) => bytes.toString("hex", 6, 12)).filter((mac) => /^.[02468ace]/.test(mac));
      expect(announced.filter((frame) => !senders.includes(frame.toString("hex", 6, 12)))).toEqual([]);
      expect(announced.length).toBeLessThanOrEqual(8 + 2 * frames.length);
      expect([...hints].filter((hint) => ![16, 24, 48].includes(hint.length))).toEqual([]);
    }),
    { numRuns: 300 },
  );
});

test("each frame causes at most one reset, and the probes end", async () => {
  await fc.assert(
    fc.property(anyFrames, anyHints, (frames, others) => {
      let sentCount = 0;
      const connections = [...[IPV4, IPV6].map((ip) => `${ip}${ip}00500050`), ...others];
      const reset = new ConnectionReset(connections, header, () => (sentCount += 1));
      frames.forEach((frame) => reset.receive(frame));
      expect(sentCount).toBeLessThanOrEqual(frames.length);
      expect(Array.from({ length: 400 }, () => reset.step()).at(-1)).toBe(false);
    }),
    { numRuns: 200 },
  );
});

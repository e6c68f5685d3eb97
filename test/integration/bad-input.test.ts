/** Misconfigured pairs: the guest runs unprotected, and the status reports the problem and the fix. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { readFileSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { createCluster, type Cluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import type { GuestSpec } from "../lab/guests.ts";
import { createLab, type Lab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { placeGuest, type PlacedGuest } from "../lab/placement.ts";

const waitTimeoutMs = 300_000;

let lab: Lab;
let cluster: Cluster;

beforeAll(async () => {
  lab = await createLab();
  const image = await provideImage("busybox", () => undefined);
  const place = (name: string, index: number): PlacedGuest =>
    placeGuest(lab, { name, kind: "busybox", image, index }, "a");
  const small = place("small-disk", 2);
  truncateSync(diskPath(small), 64 * 1024 * 1024);
  const guests = [
    changeStandby(place("ram", 0), (spec) => ({ options: { ...spec.options, memoryMiB: 160 } })),
    // Another kind of guest is another machine type: q35 instead of pc.
    changeStandby(place("machine", 1), () => ({ kind: "debian" })),
    small,
  ];
  cluster = await createCluster(lab, { guests, firstPrimary: "a" });
  cluster.start();
}, waitTimeoutMs);

afterAll(async () => {
  await lab.destroy();
}, waitTimeoutMs);

test.each([
  ["ram", "RamMismatch", ["134217728", "167772160"]],
  ["machine", "MachineMismatch", ["i440fx", "q35"]],
  ["small-disk", "DiskTooSmall", ["disk0", "134217728", "67108864"]],
])(
  "%s: the guest serves unprotected, and the status names the problem",
  async (name, code, names) => {
    await waitForGuest(find(name), waitTimeoutMs);
    const refused = await cluster.waitForProblem("a", name, { type: "InSync", names }, waitTimeoutMs / 3);
    expect(refused).toMatchObject({ primary: "a", isProtected: false });
    await expectService(find(name));
    expect(readFileSync(join(lab.logDirectory, "agent-a.log"), "utf8")).toContain(`"code":"${code}"`);
    expect((await cluster.readGuest(name)).isProtected).toBe(false);
  },
  waitTimeoutMs,
);

function changeStandby(guest: PlacedGuest, change: (spec: GuestSpec) => Partial<GuestSpec>): PlacedGuest {
  return { ...guest, specs: { a: guest.specs.a, b: { ...guest.specs.b, ...change(guest.specs.b) } } };
}

const diskPath = ({ specs }: PlacedGuest): string => present(specs.b.disks[0], "a disk on B").path;

const find = (name: string): PlacedGuest =>
  present(
    cluster.guests.find((guest) => guest.name === name),
    name,
  );

async function expectService(guest: PlacedGuest): Promise<void> {
  const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });
  await waitForReplies(witnesses, 20, waitTimeoutMs / 4);
  const verdict = sumVerdicts(await stopWitnesses(witnesses));
  expect(verdict).toMatchObject({ lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
}

/** Common setup of both kinds of recording: protected busybox guests on the two hosts, each running the shop service. */
import { assert } from "../../../src/lib/assert.ts";
import { type Cluster, createCluster } from "../../lab/cluster.ts";
import { queryGuest } from "../../lab/guest-commands.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { guestNetworkBits } from "../../lab/guests.ts";
import type { Lab } from "../../lab/hosts.ts";
import type { PlacedGuest } from "../../lab/placement.ts";
import type { RecordedGuest } from "./recording.ts";

export const TIMEOUT_MS = 300_000;
/** Host A, which runs the guests, in the guest network. It stands for the prober on that node. */
export const NODE_ADDRESS = "10.77.0.1";

/** No injected cause may lead to a takeover. */
const DETECTION_TIMEOUT_MS = 10_000;

export type MonitoredGuest = RecordedGuest & { readonly placed: PlacedGuest };

/** Runs an action of images/busybox/serve-acts.sh in a guest; throws if it fails. */
export async function runGuestAction(lab: Lab, guest: PlacedGuest, action: string): Promise<void> {
  const response = await queryGuest(lab, guest, action, 60_000);
  assert(response === "done", `guest ${guest.name} answered "${response}" to "${action}"`);
}

export async function startPairs(lab: Lab, guests: readonly MonitoredGuest[]): Promise<Cluster> {
  lab.run("a", ["ip", "address", "add", `${NODE_ADDRESS}/${guestNetworkBits}`, "dev", "br-guest"]);
  const cluster = await createCluster(lab, {
    guests: guests.map(({ placed }) => placed),
    firstPrimary: "a",
    failover: { detectionTimeoutMs: DETECTION_TIMEOUT_MS },
  });
  guests.forEach(({ mode, name }) => {
    cluster.setMode(mode, name);
  });
  cluster.start();
  for (const { placed } of guests) {
    await waitForGuest(placed, TIMEOUT_MS);
    await runGuestAction(lab, placed, "shop");
  }
  await cluster.waitUntilProtected(TIMEOUT_MS);
  return cluster;
}

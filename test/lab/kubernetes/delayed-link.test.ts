/** Tests a remote node: its traffic is delayed, also after a power cycle, and link cuts apply to it as usual. */
import { spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { type LabRecord, removeLeftovers, writeLabRecord } from "../hosts.ts";
import { LabNetwork } from "./network.ts";

const id = `tr${process.pid.toString(36)}-far`;
const nodes = ["near", "far"];
let record: LabRecord;
let network: LabNetwork;

beforeAll(() => {
  record = writeLabRecord(id, { namespaces: LabNetwork.listNamespaces(id, nodes), directories: [] });
  network = LabNetwork.create(id, nodes);
  nodes.forEach((node) => {
    network.addNode(node);
  });
});

afterAll(async () => {
  network.close();
  await removeLeftovers(record);
});

/** Returns the fastest of five refused connections in milliseconds, or undefined if the target is unreachable. */
function measure(to: string): number | undefined {
  const program = `
    const { connect } = await import("node:net");
    const once = () => new Promise((resolve) => {
      const startedMs = performance.now();
      const socket = connect({ host: process.argv[1], port: 9, timeout: 1000 });
      socket.on("error", ({ code }) => resolve(code === "ECONNREFUSED" ? performance.now() - startedMs : Infinity));
      socket.on("timeout", () => { socket.destroy(); resolve(Infinity); });
    });
    let best = Infinity;
    for (let turn = 0; turn < 5; turn += 1) best = Math.min(best, await once());
    console.log(best);
  `;
  const from = network.addressingOf("near").namespace;
  const args = ["netns", "exec", from, process.execPath, "--input-type=module", "--eval", program, "--", to];
  const { stdout } = spawnSync("ip", args, { encoding: "utf8" });
  return Number.isFinite(Number(stdout)) ? Number(stdout) : undefined;
}

test("a node's latency can be added, raised and removed on both replication networks", async () => {
  const { address, replicationAddress } = network.addressingOf("far");
  for (const distanceMs of [20, 40]) {
    await network.setLatency("far", distanceMs);
    for (const host of [address, replicationAddress]) {
      expect(measure(host)).toBeGreaterThanOrEqual(distanceMs);
    }
  }
  await network.setLatency("far", 0);
  // A busy machine delays some measurements. If the latency had stayed, the test would time out.
  while ((measure(address) ?? Infinity) >= 40) {
    await sleep(100);
  }
}, 120_000);

test("a remote node can be cut from a peer, and keeps its latency across a power cycle", async () => {
  const { address, replicationAddress, namespace } = network.addressingOf("far");
  await network.setLatency("far", 20);
  network.cutLink("near", "management", "far");
  expect(measure(address)).toBeUndefined();
  expect(measure(replicationAddress)).toBeGreaterThanOrEqual(20);
  network.restoreLink("near", "management", "far");
  network.dropCarrier("far");
  spawnSync("ip", ["netns", "delete", namespace]);
  network.addNode("far");
  expect(measure(address)).toBeGreaterThanOrEqual(20);
}, 120_000);

import { expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { type ShopOptions, viewShop } from "../../../../test/fixtures/monitoring/probed-shop.ts";

const known = { network: "lan", address: "192.0.2.10" };
const onPodNetwork = [{ name: "lan", pod: {} }];
const other = { ipAddress: "192.0.2.11" };

test.each<[string, ShopOptions, string | undefined]>([
  ["the running instance has another one", { interfaces: { "node-a": other } }, "192.0.2.11"],
  ["no instance has one after a takeover", { primary: "node-b", interfaces: {} }, "192.0.2.10"],
  ["the instance that took over shows its pod's", { primary: "node-b", interfaces: { "node-b": other } }, "192.0.2.10"],
  [
    "the guest agent reports another one after a takeover",
    { primary: "node-b", interfaces: { "node-b": { ...other, infoSource: "domain, guest-agent" } } },
    "192.0.2.11",
  ],
  [
    "the guest has booted on its other side",
    { primary: "node-b", spec: { mode: "HighAvailability" }, interfaces: { "node-b": other } },
    "192.0.2.11",
  ],
  ["the pod that had it is left behind", { primary: "node-b", networks: onPodNetwork }, undefined],
  ["another network is to be probed", { networks: [{ name: "dmz", multus: { networkName: "dmz" } }] }, undefined],
])("the address of a guest when %s", (_when, options, address) => {
  expect(viewShop(options, known).target?.address).toBe(address);
});

test("a guest has durable commits if its standby has all commits", () => {
  const content = { state: "Consistent", hasAllCommits: true, volumes: [] };
  const on = (node: string): ShopOptions => ({ status: { replicas: [{ node, content }] } });
  expect([on("node-b"), on("node-a"), {}].map((each) => viewShop(each).hasDurableCommits)).toEqual([
    true,
    false,
    false,
  ]);
});

test("addresses that no guest can have are ignored", () => {
  const none = [
    "127.0.0.1",
    "169.254.0.9",
    "0.0.0.0",
    "224.0.0.1",
    "::1",
    "::ffff:127.0.0.1",
    "fe80::1",
    "2001:db8::1%a",
    "web",
  ];
  const view = (ipAddresses: readonly string[]) => viewShop({ interfaces: { "node-a": { ipAddresses } } });
  expect(view(none).problem).toEqual(textWith("lan", "qemu-guest-agent"));
  expect(view([...none, "2001:db8::1"]).target?.address).toBe("2001:db8::1");
});

test("probers are in the same network whichever side runs the guest, or in the one that the spec names", () => {
  expect([viewShop(), viewShop({ primary: "node-b" })].map(({ network }) => network?.attachment)).toEqual([
    "shop/lan",
    "shop/lan",
  ]);
  expect(viewShop({ monitoring: { network: { attachment: "probers" } } }).network?.attachment).toBe("shop/probers");
});

const recoveryTest = { virtualMachineRef: undefined, recoverFrom: { guest: "shop/web", use: "Test" } };

test.each<[string, ShopOptions, Names, number]>([
  ["is paused", { status: { guestState: "Paused" } }, [], 2],
  ["does not run", { status: { primary: undefined } }, [], 2],
  ["has no such network", { monitoring: { network: { name: "dmz" } } }, ["dmz", "monitoring.network.name"], 2],
  ["is being deleted", { metadata: { deletionTimestamp: "2026-01-31T08:30:00Z" } }, [], 0],
  ["is a recovery test", { spec: recoveryTest }, [], 0],
])("a guest that %s is not probed", (_when, options, message, nodesCount) => {
  const { problem, nodes } = viewShop(options, known);
  expect([problem, nodes.length]).toEqual([textWith(message), nodesCount]);
});

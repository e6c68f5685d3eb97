/** An adopted VM with `runStrategy: Always` and a liveness probe comes back by itself, on either replica. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { mergeJson } from "../../../src/lib/json-merge.ts";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { queryGuest, sendGuestCommand } from "../../lab/guest-commands.ts";
import { guestPorts } from "../../lab/guests.ts";
import { buildMachine, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { isReady, type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

/** With panic=0 a kernel panic is a hang. The second address is that of the masquerade binding. */
const guest = {
  name: "gate",
  kind: "busybox",
  address: "10.77.0.97",
  role: "panic=0 twinrun.ip1=10.0.2.2/24",
} as const;
const { name } = guest;

const withProbe = {
  networks: [
    { name: "lan", multus: { networkName: "lan" } },
    { name: "default", pod: {} },
  ],
  domain: {
    devices: {
      interfaces: [
        { name: "lan", bridge: {} },
        { name: "default", masquerade: {} },
      ],
    },
  },
  livenessProbe: { tcpSocket: { port: guestPorts.echo }, initialDelaySeconds: 60, periodSeconds: 2, timeoutSeconds: 5 },
};

describeOnCluster(import.meta.filename)("a VM with runStrategy Always and a liveness probe", () => {
  let platform: Platform;

  const get = (...args: readonly string[]): Promise<string> => kubectl(platform, "get", "-n", tenantNamespace, ...args);
  const listResets = (): Promise<string> => get("events", "--field-selector=reason=LivenessProbeFailed", "-o", "name");
  const waitUntilProtected = (node: string): Promise<ProtectedVm> =>
    platform.waitForProtectedVm(
      name,
      (vm) => isReady(vm) && vm.status?.power === undefined && vm.status?.primary?.node === node,
    );

  async function expectBooted(node: string): Promise<void> {
    expect(await queryGuest(platform.lab, guest, "devices", faultMsMax / 2)).toContain("vda");
    await waitUntilProtected(node);
  }

  beforeAll(async () => {
    platform = await sharePlatform({ log });
    const machine = mergeJson(buildMachine(guest), { spec: { runStrategy: "Halted", template: { spec: withProbe } } });
    await platform.apply(machine as unknown as KubeObject);
    const protection = buildProtection({
      name,
      placement: { nodes: ["node-a", "node-b"] },
      detectionTimeoutMs: 10_000,
    });
    await platform.apply(mergeJson(protection, { spec: { runStrategy: "Always" } }) as unknown as KubeObject);
    await waitUntilProtected("node-a");
    await expectBooted("node-a");
  }, setUpMsMax);

  afterAll(() => platform.stop(), faultMsMax);

  test(
    "starts again after it has powered itself off",
    async () => {
      await sendGuestCommand(platform.lab, guest, "poweroff");
      await platform.waitForProtectedVm(name, ({ status }) => status?.power !== undefined);
      await expectBooted("node-a");
      expect(await listResets()).toBe("");
    },
    faultMsMax,
  );

  test(
    "is reset in its pods when it hangs on the second replica",
    async () => {
      await twinrun(platform, "switchover", name, "-n", tenantNamespace, "--timeout=3m");
      await waitUntilProtected("node-b");
      const readInstances = (): Promise<string> => get("vmi", "--output=jsonpath={.items[*].metadata.uid}");
      const before = await readInstances();
      expect(await listResets()).toBe("");
      await sendGuestCommand(platform.lab, guest, "panic");
      await expectBooted("node-b");
      expect((await listResets()).trim().split("\n")).toEqual([expect.stringContaining(name)]);
      expect(await readInstances()).toBe(before);
    },
    faultMsMax,
  );
});

import { expect, test } from "@jest/globals";
import type { ProtectedVmStatus } from "../../api/protected-vm.ts";
import { vmiAnnotations } from "../../api/vmi-contract.ts";
import type { Observed } from "../../cluster/core/guest/plan-types.ts";
import { type RawObject, trimVmi } from "../../cluster/informers/cache-transforms.ts";
import { encodeInventory } from "./inventory-status.ts";

const observe = (previous?: ProtectedVmStatus): Observed =>
  ({
    protectedVm: { spec: { mode: "FaultTolerant" } },
    previous,
    findClaim: () => ({ status: { capacity: { storage: "2Ti" } } }),
  }) as unknown as Observed;

const buildVmi = (startedAs: string, host: number, infoSource = "domain") =>
  trimVmi({
    metadata: {
      name: "db",
      labels: { "twinrun.dev/guest": "db" },
      annotations: { [vmiAnnotations.startedAs]: startedAs },
    },
    spec: {
      domain: { cpu: { sockets: 2, cores: 4 }, resources: { requests: { memory: "64Gi" } } },
      networks: [
        { name: "default", pod: {} },
        { name: "lan", multus: { networkName: "lan" } },
      ],
      volumes: [
        { name: "data", dataVolume: { name: "data" } },
        { name: "init", cloudInitNoCloud: {} },
      ],
    },
    status: {
      interfaces: [
        { name: "default", ipAddress: `10.244.0.${host}` },
        { name: "lan", ipAddress: `10.1.0.${host}`, infoSource },
      ],
    },
  } as unknown as RawObject);

test("the size comes from the primary's VMI and claims", () => {
  expect(encodeInventory(observe(), buildVmi("primary", 1)).size).toEqual({
    cpus: 8,
    memoryBytes: 2 ** 36,
    storageBytes: 2 ** 41,
  });
});

test.each([
  ["domain", "10.1.0.1"],
  ["domain, guest-agent", "10.1.0.2"],
])("after a failover with addresses from %s, the VM has the new pod's address and %s", (source, expected) => {
  const during = encodeInventory(observe(encodeInventory(observe(), buildVmi("primary", 1))), undefined);
  const { addresses } = encodeInventory(observe(during), buildVmi("standby", 2, source));
  expect(addresses?.map(({ address }) => address)).toEqual(["10.244.0.2", expected]);
});

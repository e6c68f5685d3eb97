import { expect, test } from "@jest/globals";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { type RawObject, trimVmi } from "../../../cluster/informers/cache-transforms.ts";
import { encodeVmAddresses } from "./replica-status.ts";

const observe = (previous?: ProtectedVmStatus): Observed =>
  ({
    protectedVm: { spec: { mode: "FaultTolerant" } },
    previous,
  }) as unknown as Observed;

const buildVmi = (startedAs: string, host: number, infoSource = "domain") =>
  trimVmi({
    metadata: {
      name: "db",
      labels: { "twinrun.dev/guest": "db" },
      annotations: { [vmiAnnotations.startedAs]: startedAs },
    },
    spec: {
      networks: [
        { name: "default", pod: {} },
        { name: "lan", multus: { networkName: "lan" } },
      ],
    },
    status: {
      interfaces: [
        { name: "default", ipAddress: `10.244.0.${host}` },
        { name: "lan", ipAddress: `10.1.0.${host}`, infoSource },
      ],
    },
  } as unknown as RawObject);

test.each([
  ["domain", "10.1.0.1"],
  ["domain, guest-agent", "10.1.0.2"],
])("after a failover with addresses from %s, the VM has the new pod's address and %s", (source, expected) => {
  const during = encodeVmAddresses(observe(encodeVmAddresses(observe(), buildVmi("primary", 1))), undefined);
  const { addresses } = encodeVmAddresses(observe(during), buildVmi("standby", 2, source));
  expect(addresses?.map(({ address }) => address)).toEqual(["10.244.0.2", expected]);
});

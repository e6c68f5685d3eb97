import { expect, test } from "@jest/globals";
import { applyKubevirtDefaults } from "./kubevirt-defaults.ts";

const lan = { interfaces: [{ name: "lan", bridge: {} }] };
const onLan = [{ name: "lan", multus: { networkName: "lan" } }];

test("a volume that neither a disk nor a file system names becomes a disk", () => {
  const devices = { ...lan, disks: [{ name: "system", disk: {} }], filesystems: [{ name: "shared", virtiofs: {} }] };
  const volumes = ["system", "shared", "archive"].map((name) => ({ name }));
  const spec = { domain: { cpu: { cores: 2 }, devices }, networks: onLan, volumes };
  const completed = applyKubevirtDefaults(spec);
  expect(completed).toEqual({
    ...spec,
    domain: { cpu: { cores: 2 }, devices: { ...devices, disks: [{ name: "system", disk: {} }, { name: "archive" }] } },
  });
  expect(applyKubevirtDefaults(completed)).toBe(completed);
});

test.each([
  { what: "no interface", devices: {}, isAdded: true },
  { what: "an empty list of interfaces", devices: { interfaces: [] }, isAdded: true },
  { what: "an interface", devices: lan, isAdded: false },
  { what: "none on purpose", devices: { autoattachPodInterface: false }, isAdded: false },
])("with $what the pod's network is added: $isAdded", ({ devices, isAdded }) => {
  const spec = { domain: { devices } };
  expect(applyKubevirtDefaults(spec)).toEqual(
    isAdded
      ? {
          domain: { devices: { ...devices, interfaces: [{ name: "default", masquerade: {} }] } },
          networks: [{ name: "default", pod: {} }],
        }
      : spec,
  );
});

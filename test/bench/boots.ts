/** Restart time of a HighAvailability VM, from its node's power loss to the first kernel output. */
import type { Bench } from "./bench.ts";
import { assert } from "../../src/lib/assert.ts";
import { buildProtectedGuest } from "../e2e/guest-manifests.ts";
import type { Platform } from "../e2e/platform.ts";
import { SerialLog } from "../e2e/side-files.ts";
import { type BenchResult, quantilesOf } from "./row.ts";

const guest = "reborn";
const bootsCount = 6;
const targetMs = 20_000;
const timeoutMs = 300_000;

type Boot = { readonly kernelMs: number; readonly servicesMs: number };

/** Expects no other VMs on the platform. */
export async function measureBoots(bench: Bench, platform: Platform): Promise<BenchResult> {
  const spec = { name: guest, kind: "busybox", address: "10.77.0.65", isVerbose: true } as const;
  const placement = { nodes: ["node-a", "node-b"] };
  await platform.apply(buildProtectedGuest({ ...spec, placement, mode: "HighAvailability" }));
  const boots: Boot[] = [];
  for (let time = 0; time < bench.count(bootsCount); time += 1) {
    boots.push(await bootOnce(platform));
  }
  const { count, ...quantiles } = quantilesOf(boots.map(({ kernelMs }) => kernelMs));
  const services = quantilesOf(boots.map(({ servicesMs }) => servicesMs));
  bench.log(`  boots: ${boots.map(({ kernelMs }) => kernelMs).join(", ")} ms`);
  return {
    row: {
      name: "cluster: HighAvailability, power off to kernel start",
      unit: "ms",
      ...quantiles,
      target: `max ≤ ${targetMs}`,
      met: quantiles.max <= targetMs,
      detail: { bootsCount: count, services: { p50: services.p50, p99: services.p99, max: services.max } },
    },
    samples: { boots },
  };
}

/** Powers off the VM's node, then waits until that node is the standby. */
async function bootOnce(platform: Platform): Promise<Boot> {
  const { status } = await platform.waitUntilReady(guest, timeoutMs);
  const [from = "", to = ""] = [status?.primary?.node, status?.standby?.node];
  const serial = new SerialLog(status?.guest ?? "", to);
  const faultAtMs = performance.now();
  await platform.lab.powerOff(from);
  await serial.waitForKernel(timeoutMs);
  const kernelMs = Math.round(performance.now() - faultAtMs);
  await serial.waitForServices(timeoutMs);
  const servicesMs = Math.round(performance.now() - faultAtMs);
  await platform.lab.powerOn(from);
  const after = await platform.waitForProtectedVm(guest, (vm) => vm.status?.standby?.node === from, timeoutMs);
  assert(after.status?.primary?.node === to, `the guest stays on ${to}`);
  return { kernelMs, servicesMs };
}

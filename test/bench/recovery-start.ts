/**
 * Time from `twinrun vault start` until the VM responds, from points without and with memory. Both alternate with a
 * boot of the same VM in a plain QEMU.
 */
import { assert, present } from "../../src/lib/assert.ts";
import type { ControlResults } from "../../src/recovery/vault/cli/control-messages.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { type RemoteVault, openSecondSite, configureRecovery } from "../lab/remote-vault.ts";
import { guestPorts } from "../lab/guests.ts";
import { type Lab, withLab } from "../lab/hosts.ts";
import { pairHosts, type PlacedGuest } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import { type BenchResult, median, quantilesOf } from "./row.ts";

const startsCount = 3;
/** The command itself, the vault's storage and its QEMU. */
const addedMsMax = 2_000;
const timeoutMs = 300_000;

export function measureRecoveryStart(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", "shop");
    const cluster = await bench.protect(lab, [guest]);
    const vault = await openSecondSite(lab, guest);
    configureRecovery(lab, guest.name, { vault, objectiveSeconds: 5, memory: { everyMinutes: 1 } });
    await cluster.waitFor(
      "a recovery point with memory",
      ([view]) => view?.sides.b?.recovery?.points.some(({ hasMemory }) => hasMemory === true) === true,
      timeoutMs,
    );
    await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
    pairHosts.forEach((host) => lab.powerOn(host)); // Without their agents, for the plain boots.
    const [boots, fromDisks, fromMemory]: [number[], number[], number[]] = [[], [], []];
    for (let count = bench.count(startsCount); count > 0; count -= 1) {
      const bare = bench.place(lab, "busybox", `bare-${count}`, { index: count });
      const [responded, fromMs] = [waitForResponse(lab, "c", bare), Date.now()];
      boots.push((await bench.withUnprotected(lab, [bare], () => responded)) - fromMs);
      fromDisks.push(await timeStart(lab, vault, guest, false));
      fromMemory.push(await timeStart(lab, vault, guest, true));
    }
    return [summarize("without memory", fromDisks, boots, addedMsMax), summarize("with memory", fromMemory, boots, 0)];
  });
}

async function timeStart(lab: Lab, vault: RemoteVault, guest: PlacedGuest, withMemory: boolean): Promise<number> {
  const [listed] = JSON.parse(await vault.runCommand("points", guest.name, "-o", "json")) as ControlResults["points"];
  const point = listed?.points.find(({ hasMemory = false }) => hasMemory === withMemory);
  const args = [
    "--point",
    String(present(point, "a point").number),
    "--reason",
    "a benchmark",
    "--yes",
    "--force-owner",
  ];
  const fromMs = Date.now();
  const [output, atMs] = await Promise.all([
    vault.runCommand("start", guest.name, ...args),
    waitForResponse(lab, "q", guest),
  ]);
  assert(output.includes("it resumes from saved memory") === withMemory, output);
  await vault.runCommand("stop", guest.name, "--force", "--yes");
  return atMs - fromMs;
}

/** When the guest's echo service first accepts a connection from `host`; milliseconds since 1970. */
async function waitForResponse(lab: Lab, host: "c" | "q", { address }: PlacedGuest): Promise<number> {
  // Without the flush the kernel would ask for the guest's address only once a second.
  const dial = `ip neighbour flush to ${address}; timeout 0.1 bash -c ': </dev/tcp/${address}/${guestPorts.echo}'`;
  const script = `until ${dial}; do sleep 0.02; done 2>/dev/null`;
  await lab.execute(host, ["timeout", String(timeoutMs / 1000), "bash", "-c", script]);
  return Date.now();
}

function summarize(kind: string, starts: readonly number[], boots: readonly number[], allowedMs: number): BenchResult {
  const [{ count, ...quantiles }, bootMs] = [quantilesOf(starts), median(boots)];
  return {
    row: {
      name: `recovery points: from the request to start a busybox guest until it answers, ${kind}`,
      unit: "ms",
      ...quantiles,
      unprotected: bootMs,
      ratio: round(quantiles.p50 / bootMs),
      target: allowedMs === 0 ? "≤ its boot" : `≤ its boot + ${allowedMs}`,
      met: quantiles.p50 <= bootMs + allowedMs,
      detail: { startsCount: count },
    },
    samples: { starts, boots },
  };
}

/** Records a control period without injections, for counting false alarms: 24 probes, so an hour of it is a day of one probe. */
import { monitoring, type MonitoringSpec, PROBES_MAX } from "../../../src/api/monitoring.ts";
import { ROUND_MS } from "../../../src/monitoring/core/slowdown/monitoring-round.ts";
import { guestPorts } from "../../lab/guests.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { placeGuest } from "../../lab/placement.ts";
import { startPairs } from "./pairs.ts";
import { startBusyNeighbours } from "./cpu-contention.ts";
import { Recorder } from "./recorder.ts";
import type { Machine } from "./recording.ts";

export type ControlPlan = {
  readonly path: string;
  readonly machine: Machine;
  readonly minutes: number;
  readonly log: (line: string) => void;
};

const echo = { send: "hello", expect: "hello" };
const orders = { name: "orders", port: guestPorts.orders, tcp: { send: "order", expect: "ordered" } };
const reconnecting = { name: "reconnecting", port: guestPorts.echo, tcp: echo, reconnect: true };
const counting = { name: "counting", port: guestPorts.burn, tcp: { send: "20", expect: "20" } };

/** Checkpoints and process starts in an emulated guest are expensive. With more of them the lab would slow itself down. */
const GUESTS = [
  { name: "shop", mode: "FaultTolerant", probes: [orders, counting] },
  { name: "ledger", mode: "HighAvailability", probes: [orders, counting] },
  { name: "wiki", mode: "HighAvailability", probes: [reconnecting, counting] },
] as const;

function fillWithEchoes(probes: readonly object[]): MonitoringSpec {
  const echoes = Array.from({ length: PROBES_MAX - probes.length }, (_, index) => ({
    name: `echo-${index + 1}`,
    port: guestPorts.echo + index + 1,
    tcp: echo,
  }));
  return monitoring.parse({ probes: [...probes, ...echoes] });
}

export async function recordControlPeriod({ path, machine, minutes, log }: ControlPlan): Promise<void> {
  const image = await provideImage("busybox", log);
  await withLab({ log }, async (lab) => {
    const guests = GUESTS.map(({ name, mode, probes }, index) => {
      const placed = placeGuest(lab, { name, kind: "busybox", image, index, options: { directDisk: true } }, "a");
      return { name, mode, spec: fillWithEchoes(probes), volumes: { disk0: `${name}-data` }, placed };
    });
    const cluster = await startPairs(lab, guests);
    if (machine === "busy") {
      startBusyNeighbours(lab);
    }
    log(`recording ${GUESTS.length * PROBES_MAX} probes for ${minutes} minutes`);
    const recorder = new Recorder({ path, machine, cluster, guests, everyMs: ROUND_MS, users: undefined });
    try {
      await recorder.watch(minutes * 60_000);
    } finally {
      await recorder.close();
      await cluster.stop();
    }
  });
}

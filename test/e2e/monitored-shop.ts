/**
 * Fixture shared by the monitoring demo and the long monitoring test: a web shop and its database, as two small guests
 * with probes, and an external customer. Each order is a synced write to the database.
 */
import type { Slowdown } from "../../src/api/monitoring-status.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { assert, present } from "../../src/lib/assert.ts";
import type { Check } from "../demo/checks.ts";
import { type ClientLab, startClient } from "../lab/clients/client-process.ts";
import { buildProtectedGuest } from "./guest-manifests.ts";
import { type Installation, isReady, podAttachment } from "./platform.ts";

export const shop = "shop";
export const database = "database";
const addresses = { shop: "10.77.0.61", database: "10.77.0.62" };

/** Far above an emulated guest's latency on a busy host, and below that with a saturated disk. */
const SLO_MS = 700;
const objective = { latencyMs: SLO_MS, percent: 80 };
const network = { attachment: podAttachment };
/** A host that stalls for a second must not cause a takeover, which would restart the measurement. */
const detectionTimeoutMs = 10_000;
const WAIT_MS_MAX = 300_000;
const ORDERS_COUNT = 15;

export const buildDatabase = (latencyMs = SLO_MS): KubeObject =>
  buildProtectedGuest({
    name: database,
    kind: "busybox",
    role: "twinrun.ledger",
    address: addresses.database,
    placement: { nodes: ["node-a", "node-b"] },
    detectionTimeoutMs,
    monitoring: {
      network,
      probes: [{ name: "write", port: 7700, tcp: { send: "0", expect: "0 " }, objective: { ...objective, latencyMs } }],
    },
  });

/** Avoids the database's node, so that the newest volume there remains the database's. */
export const buildShop = (databaseNode: string): KubeObject =>
  buildProtectedGuest({
    name: shop,
    kind: "busybox",
    role: `twinrun.database=${addresses.database}`,
    address: addresses.shop,
    placement: { nodes: ["node-c", "node-b", "node-a"].filter((node) => node !== databaseNode) },
    detectionTimeoutMs,
    monitoring: {
      network,
      probes: [{ name: "order", port: 80, http: { path: "/order", expectStatus: 200 }, objective }],
      dependsOn: [{ protectedVm: database }],
    },
  });

/** The reason of the condition ObjectiveMet; undefined without that condition. */
export const sloReasonOf = ({ status }: ProtectedVm): string | undefined =>
  status?.conditions?.find(({ type }) => type === "ObjectiveMet")?.reason;

export function activeSlowdownOf({ status }: ProtectedVm): Slowdown | undefined {
  const slowdown = status?.monitoring?.slowdown;
  return slowdown?.until === undefined ? slowdown : undefined;
}

/** Protected, within its SLO, and with a healthy window against which a slowdown can be measured. */
const isHealthy = (vm: ProtectedVm): boolean =>
  isReady(vm) &&
  sloReasonOf(vm) === "Met" &&
  activeSlowdownOf(vm) === undefined &&
  vm.status?.monitoring?.probes[0]?.healthyMs !== undefined;

export type DatabaseLocation = { readonly node: string; readonly volume: string };
/** The slowdowns of both guests. */
export type Findings = { readonly database: Slowdown; readonly shop: Slowdown };
/** The median time of an order in milliseconds: before the disk is slow, while it is, and after the remedy. */
export type OrderTimes = { readonly beforeMs: number; readonly duringMs: number; readonly afterMs: number };

type Instance = KubeObject & {
  readonly spec: { readonly volumes: readonly Readonly<Record<string, { name?: string; claimName?: string }>>[] };
};

export class MonitoredShop {
  readonly #cluster: Installation;
  readonly #client: ClientLab;

  constructor(cluster: Installation, client: ClientLab) {
    this.#cluster = cluster;
    this.#client = client;
  }

  /** Waits until the database is protected. The volume is read from its VMI, independently of monitoring. */
  async findDatabase(): Promise<DatabaseLocation> {
    const { status } = await this.#cluster.waitUntilReady(database, WAIT_MS_MAX);
    const { node, vmi } = present(status?.primary, "the database has a primary");
    const kind = kindOf("kubevirt.io/v1", "VirtualMachineInstance");
    const [disk = {}] = (await this.#cluster.cluster.read<Instance>({ kind, ...vmi }))?.spec.volumes ?? [];
    const volume = disk["persistentVolumeClaim"]?.claimName ?? disk["dataVolume"]?.name;
    return { node, volume: present(volume, "the database has a volume") };
  }

  async waitUntilHealthy(): Promise<void> {
    await this.#waitForBoth(isHealthy);
  }

  async waitUntilSloMet(): Promise<void> {
    await this.#waitForBoth((vm) => sloReasonOf(vm) === "Met");
  }

  /** Resolves when both guests miss their SLOs, whatever cause they name. */
  async waitUntilSlow(): Promise<Findings> {
    const [databaseVm, shopVm] = await this.#waitForBoth(
      (vm) => sloReasonOf(vm) === "Slow" && activeSlowdownOf(vm) !== undefined,
    );
    return {
      database: present(activeSlowdownOf(databaseVm), "the database is slow"),
      shop: present(activeSlowdownOf(shopVm), "the shop is slow"),
    };
  }

  /** Resolves when the database is protected without a replica on `node`. */
  async waitUntilMovedFrom(node: string): Promise<void> {
    const hasLeft = ({ status }: ProtectedVm): boolean =>
      [status?.primary, status?.standby].every((replica) => (replica?.node ?? node) !== node);
    await this.#cluster.waitForProtectedVm(database, (vm) => isReady(vm) && hasLeft(vm), WAIT_MS_MAX);
  }

  /** The median time of a customer's orders, in milliseconds. Throws if an order is not stored. */
  async measureOrders(): Promise<number> {
    const options = { host: addresses.shop, requestsMax: ORDERS_COUNT, thinkMs: 500 };
    const { faults, latency } = await startClient(this.#client, "customer", options).result;
    assert(faults.length === 0, `every order is stored: ${JSON.stringify(faults)}`);
    return Math.round(latency.p50Ms);
  }

  #waitForBoth(condition: (vm: ProtectedVm) => boolean): Promise<readonly [ProtectedVm, ProtectedVm]> {
    const waitFor = (name: string): Promise<ProtectedVm> =>
      this.#cluster.waitForProtectedVm(name, condition, WAIT_MS_MAX);
    return Promise.all([waitFor(database), waitFor(shop)]);
  }
}

/** Checks the diagnosis while the database's disk is slow. */
export function checkFindings(found: Findings, { node, volume }: DatabaseLocation): readonly Check[] {
  const subject = `volume ${volume} on ${node}`;
  const namesVolume = ({ says: message }: Slowdown): boolean => message.includes(volume) && message.includes(node);
  const command = found.database.remedy?.command;
  return [
    {
      description: `the database's slowdown is attributed to ${subject} alone`,
      isMet: found.database.causes.join() === "Disk" && namesVolume(found.database),
      observed: found.database.says,
    },
    {
      description: "the shop's slowdown is attributed to the database, and to that volume",
      isMet:
        found.shop.causes.join() === "Dependency" &&
        namesVolume(found.shop) &&
        found.shop.says.replaceAll(volume, "").includes(database),
      observed: found.shop.says,
    },
    {
      description: "both guests offer to move the database's replica",
      isMet: command?.includes(`patch pvm ${database} `) === true && found.shop.remedy?.command === command,
      observed: JSON.stringify([found.database.remedy, found.shop.remedy]),
    },
  ];
}

export function checkOrders({ beforeMs, duringMs, afterMs }: OrderTimes): readonly Check[] {
  const observed = `an order took ${beforeMs} ms before, ${duringMs} ms with the slow disk, ${afterMs} ms after the move`;
  return [
    { description: "the slow disk delays the customer", isMet: duringMs > Math.max(SLO_MS, 2 * beforeMs), observed },
    {
      description: "the advised move removes two thirds of the extra latency, and an order meets the SLO again",
      isMet: afterMs < Math.min(SLO_MS, beforeMs + (duringMs - beforeMs) / 3),
      observed,
    },
  ];
}

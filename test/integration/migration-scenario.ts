/** Setup for live protection scenarios, in which a guest starts in an ordinary pod on host A. */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isFrozen, listEnvironments } from "../../src/platform/linux/linux-process.ts";
import type { SideLiveProtection } from "../../src/api/live-protection.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { hasOutcome } from "../../src/replication/core/migration-spec.ts";
import { QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";
import { startFakeLibvirt } from "../fixtures/replication/fake-libvirt.ts";
import { accelerator } from "../lab/accelerator.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import type { GuestOptions } from "../lab/guests.ts";
import { type Lab, withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { nodeName } from "../lab/lab-certificates.ts";
import { startWitnesses, waitForReplies, type Witness } from "../lab/load.ts";
import { type GuestRequest, type PairHost, placeGuest } from "../lab/placement.ts";
import { createPodCluster, type PodCluster, type PodPlane, type ObservedSide } from "../lab/pod-cluster.ts";
import { expectNoClientErrors } from "./pod-scenario.ts";

/** The machine of `make kvm` is emulated itself: its link carries little in a pause, and clients would keep its guest busy. */
const { waitTimeoutMs, maxPauseMs, thinkMs } = {
  tcg: { waitTimeoutMs: 120_000, maxPauseMs: 300, thinkMs: 20 },
  kvm: { waitTimeoutMs: 1_800_000, maxPauseMs: 5_000, thinkMs: 1_000 },
}[accelerator.name];

export const MIGRATION_TIMEOUT_MS = waitTimeoutMs;

export class MigrationScenario {
  readonly cluster: PodCluster;
  /** libvirt's monitor of the ordinary QEMU. */
  readonly source: QmpClient;
  readonly #witnesses: readonly Witness[];
  #attempt = 0;

  constructor(cluster: PodCluster, source: QmpClient, witnesses: readonly Witness[]) {
    this.cluster = cluster;
    this.source = source;
    this.#witnesses = witnesses;
  }

  /** Resolves when the guest's clients have received more replies. */
  waitForReplies(): Promise<void> {
    return waitForReplies(this.#witnesses, 20, MIGRATION_TIMEOUT_MS);
  }

  runSourceHmp(line: string): Promise<string> {
    return this.source.execute("human-monitor-command", { "command-line": line });
  }

  /** Counts the packets that QEMUs have ever written to the guest's tap on `host`, and have read from it. */
  countPackets(host: PairHost): { readonly sentCount: number; readonly receivedCount: number } {
    const { lab, guest } = this.cluster;
    const { tap } = present(guest.specs[host].nics[0], "a NIC");
    const count = (name: string): number => Number(lab.run(host, ["cat", `/sys/class/net/${tap}/statistics/${name}`]));
    return { sentCount: count("rx_packets"), receivedCount: count("tx_packets") };
  }

  /** Resolves when no thread of the source's QEMU runs. */
  async waitUntilFrozen(): Promise<void> {
    const { pid } = this.cluster.podOf("a");
    await this.cluster.waitFor("the source is frozen", () => isFrozen(pid), MIGRATION_TIMEOUT_MS);
  }

  async requestAttempt(more: object = {}): Promise<void> {
    this.#attempt += 1;
    const liveProtection = { attempt: String(this.#attempt), sourceNode: nodeName("a"), maxPauseMs };
    const spec = { liveProtection, ...more };
    await (this.#attempt === 1 ? this.cluster.createPair(spec) : this.cluster.patchPair({ spec }));
  }

  /** Requests a new attempt, and calls `inject` while the migrator of `host` waits at a fail point. */
  async injectAt(host: PairHost, point: string, inject: () => unknown): Promise<void> {
    const [halt, halted] = ["migration-halt", "migration-halted"].map((name) =>
      join(this.cluster.lab.runDirectory(host), name),
    ) as [string, string];
    writeFileSync(halt, point);
    await this.requestAttempt();
    await this.cluster.waitFor(
      `the migrator of ${host} at ${point}`,
      ({ a }) => existsSync(halted) || this.#isOver(a),
      MIGRATION_TIMEOUT_MS,
    );
    assert(existsSync(halted), `the migration has ended before ${point}`);
    await inject();
    rmSync(halted);
    rmSync(halt);
  }

  /** Kills an agent, which stays down. Resolves when its migrator has ended too. */
  async killAgent(host: PairHost): Promise<void> {
    const { agents, lab, guest } = this.cluster;
    const mark = `TWINRUN_MIGRATOR=${join(lab.runDirectory(host), guest.name)}`;
    await agents[host].stop("SIGKILL");
    const isGone = (): boolean => listEnvironments((environment) => environment.includes(mark)).length === 0;
    await this.cluster.waitFor(`the end of the migrator of ${host}`, isGone, MIGRATION_TIMEOUT_MS);
  }

  /** Waits for the source's final report on the current attempt. */
  async readOutcome(): Promise<SideLiveProtection> {
    const { a } = await this.cluster.waitFor(
      `an outcome of attempt ${this.#attempt}`,
      (pair) => this.#isOver(pair.a),
      MIGRATION_TIMEOUT_MS,
    );
    return present(a?.liveProtection, "an outcome");
  }

  #isOver(source: ObservedSide | undefined): boolean {
    const report = source?.liveProtection;
    return report?.attempt === String(this.#attempt) && hasOutcome(report);
  }

  /** Reads the state that a migrator could leave behind in the ordinary QEMU. */
  async readLeftovers(): Promise<object> {
    const nodes = await this.source.execute("query-named-block-nodes", {});
    const capabilities = await this.runSourceHmp("info migrate_capabilities");
    return {
      status: (await this.source.execute("query-status", {})).status,
      jobs: await this.source.execute("query-block-jobs", {}),
      nodes: nodes.map((node) => node["node-name"]).sort(),
      capabilities: capabilities.match(/(pause-before-switchover|return-path): \w+/g),
    };
  }
}

export type MigrationScenarioOptions = Partial<Pick<GuestRequest, "firmware" | "image" | "disksCount">> & {
  /** `vhost` applies only to the ordinary QEMU. */
  readonly options?: Partial<GuestOptions>;
  /** Pods use the host's QEMU instead of the newest available build. */
  readonly hasOwnQemu?: boolean;
  readonly startPlane?: (lab: Lab) => Promise<PodPlane>;
};

/** No client may lose a reply or its connection, whatever happens in `body`. */
export function runMigrationScenario(
  body: (scenario: MigrationScenario) => Promise<void>,
  {
    options = {},
    hasOwnQemu = false,
    startPlane = () => startControlPlane(),
    ...request
  }: MigrationScenarioOptions = {},
): Promise<void> {
  return withLab({}, async (lab) => {
    const [plane, image] = await Promise.all([startPlane(lab), provideImage("busybox", () => undefined)]);
    const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0, options, ...request }, "a");
    const build = (await provideQemuBuilds()).at(hasOwnQemu ? 0 : -1);
    const cluster = await createPodCluster(lab, plane, guest, { system: build?.system });
    try {
      const { pod, domain, monitorPath } = cluster.startOrdinaryPod(options.vhost);
      await cluster.start();
      await waitForGuest(guest, MIGRATION_TIMEOUT_MS);
      const source = await QmpClient.connect(pod.pathOf(monitorPath));
      startFakeLibvirt(pod.pathOf("/run/libvirt/virtqemud-sock"), source, domain);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs, stallMs: 90_000 });
      const scenario = new MigrationScenario(cluster, source, witnesses);
      await scenario.waitForReplies();
      await body(scenario);
      await scenario.waitForReplies();
      await expectNoClientErrors(witnesses);
    } catch (error) {
      process.stderr.write(`${cluster.describe()}\n`);
      throw error;
    } finally {
      await cluster.stop();
      await plane.stop();
    }
  });
}

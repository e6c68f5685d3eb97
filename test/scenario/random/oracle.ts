/**
 * Test oracle for the data of one VM. It sees what the volumes really contain (../volumes.ts), and checks each second that
 *
 * - the VM starts only from its last write, or after an override from an earlier one;
 * - content disappears only if the running primary continues it, or a person has released it;
 * - a released VirtualMachine has the last writes;
 * - at most one VM runs;
 * - a power-off that the plugin has allowed neither hits the VM nor pauses it, and leaves the quorum its majority;
 * - Ready is True only while the standby could take over.
 */
import type { ProtectedVmStatus } from "../../../src/api/protected-vm.ts";
import type { ClusterObject } from "../../../src/cluster/core/objects/cluster-objects.ts";
import { readObject, readText } from "../../../src/lib/json-merge.ts";
import type { OperatorScenario } from "../scenario.ts";
import { continues, formatContent, type Volume, type Write } from "../volumes.ts";

export type Violation = { readonly kind: string; readonly message: string };

/** A node is NotReady after 5 s, a cache lags by up to 5 s, and the operator limits the rate of its status writes. */
const READY_DELAY_SECONDS = 15;

/** A primary needs the quorum within this time after it has lost its standby. */
const POWER_OFF_SECONDS = 5;

/** A power-off that the plugin has allowed. `uid` is that of the VMI that has to run on. */
type PowerOff = {
  readonly node: string;
  readonly uid: string | undefined;
  readonly hadMajority: boolean;
  readonly untilSeconds: number;
};

export class Oracle {
  readonly violations: Violation[] = [];
  /** The VMI in which clients reach the VM. */
  running: ClusterObject | undefined;
  bootsCount = 0;
  /** Whether a person has asked to delete this disk with its VM. */
  isDiscarded: (disk: string) => boolean = () => false;
  readonly #scenario: OperatorScenario;
  /** The last write of each disk. */
  readonly #heads = new Map<string, Write>();
  /** The first write of each disk since it was last attached. */
  readonly #attachedAt = new Map<string, number>();
  /** What a person has released, by the claim's uid. */
  readonly #released = new Map<string, Write | undefined>();
  #before: readonly Volume[] = [];
  #overrideTerm = 0;
  #acceptsOutdated = false;
  #falseReadySeconds = 0;
  #powerOff: PowerOff | undefined;

  constructor(scenario: OperatorScenario) {
    this.#scenario = scenario;
    scenario.cluster.volumes.onStart = (vmi, how) => this.#checkStart(vmi, how);
    scenario.cluster.volumes.onWrite = ({ disk, content: { write } }) => {
      if (write !== undefined) {
        this.#heads.set(disk, write);
        this.#attachedAt.set(disk, this.#attachedAt.get(disk) ?? write.number);
      }
    };
  }

  /** Records the first violation of each kind. */
  report(kind: string, message: string): void {
    if (!this.violations.some((each) => each.kind === kind)) {
      this.violations.push({ kind, message });
      this.#scenario.cluster.log("ORACLE", `${kind}: ${message}`);
    }
  }

  /** The test itself has just changed volumes. */
  acceptVolumes(): void {
    this.#before = this.#scenario.cluster.volumes.list().map((volume) => ({ ...volume }));
  }

  /** With a restored quorum, a replica cannot know that an absent one is newer. */
  acceptOutdatedBoot(): void {
    this.#acceptsOutdated = true;
  }

  /** A user's claim has the data with which this disk begins. */
  addDisk({ disk, content: { write } }: Volume): void {
    if (write !== undefined) {
      this.#heads.set(disk, write);
    }
    this.acceptVolumes();
  }

  /** True if the VM has written to this disk since it was last attached. */
  hasRunWith(disk: string): boolean {
    return this.#attachedAt.has(disk);
  }

  /** To be called just before a person switches a node off because the plugin has allowed it. */
  watchPowerOff(node: string): void {
    if (readText(this.running, "status", "nodeName") === node) {
      this.report("power-off under the VM", `${node} may be switched off, although the VM runs there`);
    }
    const { seconds, servers } = this.#scenario.cluster;
    const uid = this.running?.metadata.uid;
    this.#powerOff = { node, uid, hadMajority: servers.hasMajority, untilSeconds: seconds + POWER_OFF_SECONDS };
  }

  release(uids: readonly string[]): void {
    for (const { uid, disk, content } of this.#before.filter((each) => uids.includes(each.uid))) {
      this.#released.set(uid, content.write);
      if (content.write === this.#heads.get(disk) && !this.#attachedAt.has(disk)) {
        this.#heads.delete(disk);
      }
    }
  }

  /** Runs after each second. `mayReport` is false while no operator could correct the status. */
  check(mayReport: boolean): void {
    const { cluster, agents } = this.#scenario;
    const running = cluster.volumes.listRunning().filter((vmi) => !agents.isHeld(vmi));
    if (running.length > 1) {
      this.report("split brain", `the VM runs in ${running.map(({ metadata }) => metadata.name).join(" and ")}`);
    }
    this.running = running[0];
    this.#checkDestruction();
    this.#checkPowerOff();
    this.#checkReady(mayReport);
  }

  /** Checks the volumes from which a VirtualMachine would boot after its protection. */
  checkReleased(machine: ClusterObject): void {
    const next = { ...machine, spec: readObject(machine.spec, "template", "spec") };
    for (const volume of this.#scenario.cluster.volumes.listOf(next)) {
      this.#checkBootVolume(volume, { mayBeOutdated: false, isOlderThanDisk: false });
    }
  }

  #checkStart(vmi: ClusterObject, how: "boot" | "resume"): void {
    const { cluster } = this.#scenario;
    const overrideTerm = this.#readRecord()?.override?.term ?? 0;
    const mayBeOutdated = overrideTerm > this.#overrideTerm || this.#acceptsOutdated;
    [this.#overrideTerm, this.#acceptsOutdated] = [overrideTerm, false];
    this.bootsCount += Number(how === "boot");
    const volumes = cluster.volumes.listOf(vmi);
    const newest = Math.max(...volumes.map(({ content }) => content.write?.number ?? 0));
    for (const volume of volumes) {
      // An outdated replica may date from before the disk was attached.
      const isOlderThanDisk = mayBeOutdated && newest > 0 && newest < (this.#attachedAt.get(volume.disk) ?? Infinity);
      this.#checkBootVolume(volume, { mayBeOutdated, isOlderThanDisk });
    }
    for (const disk of this.#attachedAt.keys()) {
      if (!volumes.some((volume) => volume.disk === disk)) {
        this.#attachedAt.delete(disk);
      }
    }
  }

  #checkBootVolume(
    { disk, claim, content }: Volume,
    { mayBeOutdated, isOlderThanDisk }: Readonly<Record<"mayBeOutdated" | "isOlderThanDisk", boolean>>,
  ): void {
    const [head, { write, mixedBy }] = [this.#heads.get(disk), content];
    const found = `${claim} has ${formatContent(content)}, and the VM's last write was ${head?.number ?? "none"}`;
    if (mixedBy !== undefined) {
      this.report("inconsistent boot", found);
    } else if (write?.label === "foreign" || (write === undefined && head !== undefined && !isOlderThanDisk)) {
      this.report("empty boot", found);
    } else if (head !== undefined && write !== head && !mayBeOutdated) {
      this.report("outdated boot", found);
    }
  }

  #checkDestruction(): void {
    const { volumes } = this.#scenario.cluster;
    const [all, primary] = [volumes.list(), volumes.listOf(this.running)];
    for (const { uid, disk, claim, content } of this.#before) {
      const [{ write }, now] = [content, all.find((each) => each.uid === uid)];
      // A restore saves what it overwrites, and its result counts as the next write.
      const isIn = (volume: Volume | undefined): boolean =>
        write !== undefined && volume?.content.mixedBy !== "resync" && continues(volume?.content.write, write);
      const isExpendable = write?.label === "foreign" || this.#released.get(uid) === write || this.isDiscarded(disk);
      if (write === undefined || isExpendable || isIn(now)) {
        continue;
      }
      const heirs = primary.some((volume) => volume.disk === disk) ? primary : all;
      if (!heirs.some(isIn)) {
        const kind = now === undefined ? "data deleted" : "data overwritten";
        this.report(kind, `${claim} had write ${write.number}, which the VM does not continue`);
      }
    }
    this.acceptVolumes();
  }

  #checkPowerOff(): void {
    const { cluster, agents } = this.#scenario;
    const { node = "", uid, hadMajority = false, untilSeconds = 0 } = this.#powerOff ?? {};
    const vmi =
      cluster.seconds > untilSeconds
        ? undefined
        : cluster.volumes.listRunning().find(({ metadata }) => metadata.uid === uid);
    if (vmi !== undefined && agents.isHeld(vmi)) {
      this.report("frozen by a power-off", `${vmi.metadata.name} is paused since ${node} was switched off as advised`);
    } else if (cluster.seconds === untilSeconds && hadMajority && !cluster.servers.hasMajority) {
      this.report(
        "majority lost by a power-off",
        `the quorum's etcd is down since ${node} was switched off as advised`,
      );
    }
  }

  #checkReady(mayReport: boolean): void {
    const status = this.#scenario.listProtectedVms()[0] as { readonly status?: ProtectedVmStatus } | undefined;
    const ready = status?.status?.conditions?.find(({ type }) => type === "Ready");
    const risk = ready?.status === "True" && mayReport ? this.#findRisk() : undefined;
    this.#falseReadySeconds = risk === undefined ? 0 : this.#falseReadySeconds + 1;
    if (this.#falseReadySeconds > READY_DELAY_SECONDS) {
      this.report("false Ready", `${risk ?? ""}, but the status says: ${ready?.message ?? ""}`);
    }
  }

  /** Why the VM would not survive the loss of its node. Agents that cannot report hide all but the loss of a node. */
  #findRisk(): string | undefined {
    const { cluster, agents } = this.#scenario;
    const [record, sides] = [this.#readRecord(), cluster.listPairs()[0]?.spec.sides ?? []];
    const lost = sides.find(({ node }) => cluster.isOff(node));
    if (lost !== undefined) {
      return `${lost.node} is off`;
    }
    if (sides.some(({ node }) => agents.mute.has(node) || agents.isStopped(node))) {
      return undefined;
    }
    const name = sides.find(({ node }) => node !== readText(this.running, "status", "nodeName"))?.vmi;
    const standby = name && cluster.get("VirtualMachineInstance", name);
    if (this.running === undefined || record?.isInSync !== true || standby === undefined || !cluster.hasQemu(standby)) {
      return "no standby follows a running VM";
    }
    const copies = cluster.volumes.listOf(standby);
    const missing = cluster.volumes
      .listOf(this.running)
      .find(({ content }) => !copies.some((copy) => copy.content === content));
    return agents.isQuorumUp ? missing && `the standby has no copy of ${missing.claim}` : "the quorum is down";
  }

  #readRecord(): ReturnType<OperatorScenario["agents"]["recordOf"]> {
    return this.#scenario.agents.recordOf(this.#scenario.cluster.listPairs()[0]?.spec.guest ?? "");
  }
}

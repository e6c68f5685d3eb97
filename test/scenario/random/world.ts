/**
 * A scenario with one VM, db, under the oracle's eyes. It runs the commands of ../scenario.ts unless they make no sense at that
 * moment, with P and S for the nodes of the owner and its peer when the step began, and these:
 *
 *   override NODE|retired     a person forces the owner, unless that is a lie because the VM runs elsewhere
 *   release                   a person releases all retired volumes
 *   delete-instance NODE      somebody deletes that replica's VMI
 *   move NODE                 a person names a spare node in the placement instead of this one
 *   attach [now]              a person attaches a claim that has data, with a restart or without
 *   service NODE              a person begins a maintenance, and switches the node off if the plugin allows it
 *   replace NODE              a person follows replace-server, and adds a new server of that name
 *   replace-members           a person replaces the etcd members of replaced servers
 *   backup, restore           of the API server's objects, see ../object-backup.ts
 *   new-operator              another operator takes the lead
 *   quota                     no new pod is admitted
 *   heal                      all faults and obstacles end
 */
import type { GuestPair } from "../../../src/api/guest-pair.ts";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { encodeOverrideRequest, requestAnnotations } from "../../../src/api/requests.ts";
import { encodeReleaseBasis, RELEASE_VOLUMES_ANNOTATION } from "../../../src/api/retired-volumes.ts";
import { readObject, readObjects, readText } from "../../../src/lib/json-merge.ts";
import { ObjectBackup } from "../object-backup.ts";
import { OperatorScenario } from "../scenario.ts";
import type { Setup } from "./cases.ts";
import { Oracle } from "./oracle.ts";
import { ARCHIVE, attachClaim, replaceServer, serviceServer } from "./server-work.ts";

const SOURCES = {
  template: "apply db select=pool=x",
  claim: "apply db select=pool=x claim",
  adopted: "vm db stopped lan; apply db ref=db select=pool=x",
  live: "vm db lan; wait 3; apply db ref=db select=pool=x",
};

/** Commands after which the VM may be down through no fault of the operator. */
const DISRUPTIONS =
  /^(kill|delete|crash-agent|shutdown|drain|maintain|cordon|override|\w+ stop|(?!vault).* off$|\S+-volumes? |.*failover-from)/;
/** After so long the operator knows of an obstacle, and has finished a stop that it began before. */
const NOTICE_SECONDS = 15;
/** A restore, a rollback and a start on the other node together take less. */
const PLANNED_OUTAGE_SECONDS = 120;

export class World {
  readonly scenario: OperatorScenario;
  readonly oracle: Oracle;
  readonly setup: Setup;
  readonly nodes: readonly string[];
  /** The power state that a person has requested last; undefined after an event that may leave the VM on or off. */
  intent: "running" | "stopped" | undefined = "running";
  /** A restore has removed volumes with the VM's last writes from the API server, or the node that owns the VM from its pair. */
  hasLostObjects = false;
  #backup: { readonly objects: ObjectBackup; readonly requestsStop: boolean } | undefined;
  #hasOperator = true;
  #disruptedAt = 0;
  /** When the operator stopped the VM in order to start it again. */
  #stoppedAt: number | undefined;
  #lagging: readonly string[] = [];
  #swapped: string | undefined;

  private constructor(setup: Setup) {
    this.setup = setup;
    this.nodes = ["node-a", "node-b", "node-c"].slice(0, setup.nodesCount ?? 2);
    this.scenario = new OperatorScenario(setup.operatorDies);
    this.scenario.reconcilesEverySecond = false;
    this.oracle = new Oracle(this.scenario);
  }

  /** Returns once the VM is protected. */
  static async create(setup: Setup): Promise<World> {
    const world = new World(setup);
    const { source, mode = "FaultTolerant", hasVault = false, graceSeconds = 0 } = setup;
    await world.#runAll(`grace ${graceSeconds}; ${world.nodes.map((node) => `node ${node} pool=x`).join(";")}`);
    if (setup.hasWitness === true) {
      await world.#runAll("node witness");
      world.scenario.cluster.servers.members = ["node-a", "node-b", "witness"];
    }
    await world.#runAll(hasVault ? "policy far objective=20; credentials far usable" : "");
    const definition = SOURCES[source].replace(/^\w+ db/, setup.hasTpm === true ? "$& tpm" : "$&");
    await world.#runAll(`${definition} mode=${mode}${hasVault ? " policy=far" : ""}`);
    await world.waitUntil(() => world.isReady, 90);
    if (setup.hasAddedDisk === true) {
      await world.play('twinrun resize db {"addDisks":{"logs":"9Gi"},"restartAt":"NOW"}; wait 5');
      await world.waitUntil(() => world.isReady && world.vm?.status?.hardware?.phase !== "Restarting", 90);
    }
    await world.play(hasVault ? "wait 4; twinrun snapshot db good; wait 4" : "wait 2");
    return world;
  }

  get vm(): ProtectedVm | undefined {
    return this.scenario.listProtectedVms()[0] as ProtectedVm | undefined;
  }

  get pair(): GuestPair | undefined {
    return this.scenario.cluster.listPairs()[0];
  }

  get isDeleted(): boolean {
    return this.vm === undefined || this.vm.metadata.deletionTimestamp !== undefined;
  }

  get isReady(): boolean {
    return this.findCondition("Ready")?.status === "True";
  }

  findCondition(
    type: string,
  ): { readonly status: string; readonly reason: string; readonly message: string } | undefined {
    return this.vm?.status?.conditions?.find((condition) => condition.type === type);
  }

  async play(step: string): Promise<void> {
    const { owner = "node-a" } = this.scenario.agents.recordOf(this.pair?.spec.guest ?? "") ?? {};
    const peer = this.pair?.spec.sides.find(({ node }) => node !== owner)?.node ?? "node-b";
    for (const command of step.replaceAll(/\bP\b/g, owner).replaceAll(/\bS\b/g, peer).split(";")) {
      const words = command.trim().split(" ");
      if (this.#isPossible(words)) {
        await this.#run(words);
        this.#noteIntent(words.join(" "));
      }
    }
  }

  async waitUntil(isMet: () => boolean, timeoutSeconds: number): Promise<void> {
    for (let left = timeoutSeconds; left > 0 && !isMet(); left -= 1) {
      await this.#tick();
    }
  }

  async #runAll(commands: string): Promise<void> {
    for (const command of commands.split(";")) {
      await this.#run(command.trim().split(" "));
    }
  }

  #isPossible([verb = "", node = "", state]: readonly string[]): boolean {
    const { cluster, agents } = this.scenario;
    if (verb === "power") {
      return cluster.isOff(node) === (state === "on");
    }
    if (["service", "replace", "attach"].includes(verb)) {
      return !this.isDeleted;
    }
    if (verb === "shutdown") {
      return readText(this.oracle.running, "status", "nodeName") === node && this.vm !== undefined;
    }
    if (["kill", "agent", "crash-agent"].includes(verb)) {
      return !cluster.isOff(node) && agents.isStopped(node) === (state === "on");
    }
    const isSecondSwap = verb === "swap-volumes" && this.#swapped !== undefined;
    return ["wait", "heal"].includes(verb) || (this.vm !== undefined && !isSecondSwap);
  }

  async #run(words: readonly string[]): Promise<void> {
    const [verb = "", argument = ""] = words;
    const { cluster } = this.scenario;
    switch (verb) {
      case "wait":
        return this.waitUntil(() => false, Number(argument));
      case "heal":
        return this.#heal();
      case "override":
        return this.#override(argument);
      case "release":
        return this.#release();
      case "move":
        return this.#move(argument);
      case "attach":
        return attachClaim(this, argument === "now");
      case "service":
        return serviceServer(this, argument);
      case "replace":
        return replaceServer(this, argument);
      case "replace-members":
        cluster.servers.lostMembers.clear();
        return;
      case "backup":
        this.#backup = { objects: new ObjectBackup(cluster), requestsStop: this.#requestsStop() };
        return;
      case "restore":
        return this.#restore();
      case "new-operator":
        return this.#runAll(this.#hasOperator ? "operator on" : "");
      case "quota":
        cluster.overQuota = "shop/";
        cluster.log("cluster", "the quota is exhausted");
        return;
      case "delete-instance":
        this.#deleteInstance(argument);
        return;
      default:
        await this.scenario.run(words.join(" "));
        return this.#follow(words);
    }
  }

  /** Keeps track of what a command of the scenario has changed. */
  async #follow(words: readonly string[]): Promise<void> {
    const [verb = "", argument = ""] = words;
    const { source } = this.setup;
    this.oracle.acceptVolumes();
    if (verb === "operator") {
      this.#hasOperator = argument === "on";
    } else if (verb === "lag") {
      this.#lagging = [...this.#lagging, argument];
    } else if (verb === "swap-volumes") {
      this.#swapped = words.join(" ");
    } else if (verb === "restore-etcd") {
      this.oracle.acceptOutdatedBoot();
    } else if (verb === "delete") {
      // The disks that Twinrun has created for a template go with their ProtectedVM.
      this.oracle.isDiscarded = (disk) =>
        disk !== ARCHIVE && (source === "template" || (source === "claim" && disk !== "system"));
    } else if (verb === "crash-agent") {
      // The simulated engines of a dead agent stand still, so it must not stay away.
      await this.#runAll(`wait 3; agent ${argument} on`);
    }
  }

  #noteIntent(command: string): void {
    const { cluster, lines } = this.scenario;
    if (DISRUPTIONS.test(command)) {
      [this.#disruptedAt, this.#stoppedAt] = [cluster.seconds, undefined];
    }
    const isPowerRequest = /^(twinrun|virtctl) (stop|start|restart)/.test(command);
    if (isPowerRequest && /which is refused|which fails/.test(lines.at(-1) ?? "")) {
      return;
    }
    if (
      /^(virtctl (start|restart)|drain|delete-instance|shutdown)/.test(command) ||
      (this.isDeleted && (isPowerRequest || DISRUPTIONS.test(command)) && command !== "delete db")
    ) {
      this.intent = undefined;
    } else if (isPowerRequest) {
      this.intent = command.includes(" stop ") ? "stopped" : "running";
    }
  }

  async #tick(): Promise<void> {
    const { cluster, agents } = this.scenario;
    const wasRunning = this.oracle.running !== undefined;
    await this.scenario.run("wait 1");
    if (this.setup.hasLocalVolumes === true) {
      cluster.servers.provision();
    }
    this.oracle.check(this.#hasOperator);
    // The operator cannot foresee these, or find out whether they still hold.
    const isUnforeseeable =
      cluster.overQuota !== undefined ||
      cluster.startFailure !== undefined ||
      agents.mute.size > 0 ||
      agents.vault.state !== "on";
    if (this.oracle.running !== undefined || isUnforeseeable || this.intent !== "running" || this.isDeleted) {
      this.#stoppedAt = undefined;
    } else if (wasRunning && cluster.seconds - this.#disruptedAt > NOTICE_SECONDS) {
      this.#stoppedAt = cluster.seconds;
    }
    if (cluster.seconds - (this.#stoppedAt ?? Infinity) > PLANNED_OUTAGE_SECONDS) {
      this.oracle.report(
        "planned outage",
        `the VM was stopped and has not started: ${this.findCondition("Ready")?.message ?? ""}`,
      );
      this.#stoppedAt = undefined;
    }
  }

  async #move(node: string): Promise<void> {
    const used = (this.pair?.spec.sides ?? []).map((side) => side.node);
    const nodes = [...used.filter((each) => each !== node), ...this.nodes.filter((each) => !used.includes(each))];
    if (nodes.length === 2 && this.nodes.length > 2) {
      await this.scenario.run(`spec db ${JSON.stringify({ placement: { nodeSelector: null, nodes } })}`);
    }
  }

  /** True if the desired state has a stop or a restart, which applies again when it is restored. */
  #requestsStop(): boolean {
    const { vm, pair } = this;
    const [machine] = this.scenario.cluster.listKind("VirtualMachine");
    const isResizeDue =
      readText(vm, "spec", "hardware", "restartAt") !== undefined &&
      readText(vm, "status", "hardware", "phase") !== "Applied";
    return (
      isResizeDue ||
      readText(vm, "spec", "runState") === "Stopped" ||
      (readText(pair, "spec", "power", "state") ?? "Running") !== "Running" ||
      !["Succeeded", "Failed"].includes(readText(vm, "status", "snapshots", "request", "phase") ?? "Succeeded") ||
      Object.keys(readObject(vm, "metadata", "annotations")).some((name) => name.includes("restore")) ||
      readObjects(machine, "status", "stateChangeRequests").length > 0
    );
  }

  /** A kubelet ends a VMI that the backup lacks. Any other has to run on. */
  async #restore(): Promise<void> {
    const { oracle, scenario } = this;
    if (this.#backup === undefined) {
      return;
    }
    const { objects, requestsStop } = this.#backup;
    this.intent = undefined;
    await this.#runAll("operator off; wait 15");
    const { running, bootsCount } = oracle;
    const mustSurvive = running !== undefined && objects.has(running.metadata.uid) && !requestsStop;
    const guest = readText(this.pair, "spec", "guest") ?? "";
    const owner = scenario.agents.recordOf(guest)?.owner ?? "";
    const { volumes } = scenario.agents.replicaOf(guest, owner);
    objects.restore();
    this.hasLostObjects =
      volumes.some(({ uid }) => !objects.has(uid)) || volumes !== scenario.agents.replicaOf(guest, owner).volumes;
    oracle.acceptVolumes();
    await this.#runAll("operator on; wait 40");
    if (mustSurvive && (oracle.running === undefined || oracle.bootsCount > bootsCount)) {
      oracle.report("stopped by stale objects", `the VM ran in ${running.metadata.name} when they were restored`);
    }
  }

  #deleteInstance(node: string): void {
    const { cluster } = this.scenario;
    const name = this.pair?.spec.sides.find((side) => side.node === node)?.vmi;
    if (name !== undefined) {
      cluster.log("person", `deletes VirtualMachineInstance ${name.namespace}/${name.name}`);
      cluster.remove("VirtualMachineInstance", name);
    }
  }

  /** `target` is a node, `retired` for the first retired replica, or the claim of one. */
  async #override(target: string): Promise<void> {
    const { cluster } = this.scenario;
    const retired = this.vm?.status?.retiredVolumes?.find(
      ({ claim, reason }) => claim === target || (target === "retired" && reason !== "Detached"),
    );
    const node = retired?.node ?? target;
    const runsElsewhere = cluster.volumes
      .listRunning()
      .some(
        (vmi) =>
          !this.scenario.agents.isHeld(vmi) && (retired !== undefined || readText(vmi, "status", "nodeName") !== node),
      );
    if (this.nodes.includes(node) && !runsElsewhere) {
      const request = { who: "admin", node, why: "fire", at: cluster.iso(), isCertain: true, retired: retired?.claim };
      await this.scenario.run(`annotate db ${requestAnnotations.forceOwner} ${encodeOverrideRequest(request)}`);
    }
  }

  async #release(): Promise<void> {
    const { metadata, status } = this.vm ?? {};
    const uids = (status?.retiredVolumes ?? []).map(({ uid }) => uid);
    if (uids.length > 0) {
      const basis = encodeReleaseBasis(metadata?.uid, status?.volumeRelease);
      const request = JSON.stringify({ id: this.scenario.cluster.iso(), uids, basis });
      this.oracle.release(uids);
      await this.scenario.run(`annotate db ${RELEASE_VOLUMES_ANNOTATION} ${request}`);
    }
  }

  /** NODE DISK of each replica's volumes that belong to another. Swapped ones are first put back, if the VM does not run. */
  #listForeign(): readonly string[] {
    const { guest = "", sides = [] } = this.pair?.spec ?? {};
    const isSwappedBack = this.#swapped !== undefined && this.oracle.running === undefined;
    return (isSwappedBack ? [] : sides).flatMap(({ node }) =>
      this.scenario.agents
        .replicaOf(guest, node)
        .volumes.filter(({ record }) => record !== undefined && record.stored.replica !== `${guest}@${node}`)
        .map(({ disk }) => `${node} ${disk}`),
    );
  }

  async #heal(): Promise<void> {
    const { cluster, agents } = this.scenario;
    // The end of an obstacle must not hide that the VM was stopped in spite of it.
    await this.waitUntil(() => this.#stoppedAt === undefined, PLANNED_OUTAGE_SECONDS + 1);
    const repairs: readonly (readonly [boolean, string])[] = [
      ...this.nodes.flatMap((node) => {
        const object = cluster.get("Node", { name: node });
        return [
          [cluster.isOff(node), `power ${node} on`],
          [agents.isStopped(node), `agent ${node} on`],
          [agents.mute.has(node), `unmute ${node}`],
          [JSON.stringify(object?.metadata.annotations ?? {}).includes("maintenance"), `resume ${node}`],
          [object?.spec?.["unschedulable"] === true, `uncordon ${node}`],
        ] as const;
      }),
      ...this.#lagging.map((kind) => [true, `lag ${kind} 0`] as const),
      [this.#swapped !== undefined && this.oracle.running === undefined, this.#swapped ?? ""],
      ...this.#listForeign().map((volume) => [true, `empty-volume ${volume}`] as const),
      [!this.#hasOperator, "operator on"],
      [!agents.hasQuorum, "quorum on"],
      [cluster.isOff("witness"), "power witness on"],
      [true, "replace-members"],
      [agents.vault.state !== "on", "vault on"],
      [this.findCondition("Stalled")?.reason === "Isolated", "annotate db twinrun.dev/clear-faults all"],
    ];
    await this.#runAll(repairs.flatMap(([isNeeded, command]) => (isNeeded ? [command] : [])).join(";"));
    [cluster.overQuota, cluster.startFailure, this.#lagging, this.#swapped] = [undefined, undefined, [], undefined];
  }
}

/**
 * Scenario runner: executes commands and records the timeline. A line of a command file is
 *
 *   node NAME [label=value...] [models=A,B] [links=NAME:HOST,...]   a node that is there from the start, or comes later
 *   vm NAME [stopped] [lun] [local=NODE] [on=NODE]   a VirtualMachine with one disk, as a user has it; on local storage it is
 *                                                on NODE already, or where KubeVirt starts it first if nobody says where
 *     [lan] [plugged] [tpm]                      it is on a multus network, not on the pod's; its disk is hotpluggable; it has a TPM
 *     [block]                                    its disk is a Block volume
 *   edit vm|vmi NAMESPACE/NAME-PREFIX JSON       merges a patch into a VirtualMachine or its instance, the status included
 *   migrations busy|differs|interrupted|garbled|undeclared|unheard|owned|well   what becomes of migrations from here on
 *   await-restart NAME                           its status is that of a release which asks for a restart of every guest that runs
 *   hold [PHASE]                                 migrations stay in this phase; without one they continue
 *   vm-status all|no-generation|stale            what KubeVirt reports about the VirtualMachines that it has read
 *   twins                                        prints what machine each instance is
 *   sites NAME [SITE=label=value SITE=label=value [quorum=HOST:PORT,HOST:PORT]]   a SplitSitePair; without sites it is deleted
 *   policy NAME [objective=SECONDS]              a DRPolicy; without options it is deleted
 *   credentials NAME missing|expired|usable      what is in its Secret
 *   vault on|off|full|superseded                 the vault of all DRPolicies; superseded: somebody started its guests there
 *   blind NODE SEAT, sees NODE SEAT              a node does not reach that quorum (preferred, alternate), or does again
 *   mute NODE, unmute NODE                       the reports of its agent are not written, or are again
 *   force NAME NODE [certain [CLAIM]]            a person overrides the quorum, for the retired replica with that claim
 *   label NODE LABEL [VALUE]                     without a value the label goes
 *   start-late NAME [NODE]                       KubeVirt starts it by what it had read before it was adopted; it runs on NODE by now
 *   bind NAME NODE                               its volume is bound there now, whoever did it
 *   apply NAME nodes=A,B | select=label=value | sites=NAME | ref=VM | reprotect=Manual | mode=HighAvailability | secret | tpm |
 *     claim (its disk was there before, as that of an imported guest) | cd (it has one, from a web server) |
 *     cd-claim (it has one, on a claim that was there before) | block (its disk is a Block volume) |
 *     recover=GUEST [use=Takeover] [source=Running] [at=POINT] |
 *     policy=NAME | group=NAME | order=NUMBER | labels=label=value | apart=label=value ...
 *   keep GUEST NUMBER [SITE]                     this site's own vault has so many points of the guest, the last one of now
 *   keep-larger GUEST                            it gets one more, in which the guest's disk has grown
 *   own-vault off|on                             this vault does not answer, or does again
 *   overtake                                     this vault starts the guests whose failback is in progress
 *   fail-fills MESSAGE..., allow-fills           pods that fill volumes from this vault end with this message, or work again
 *   spec NAME JSON                               merges a patch into the spec
 *   annotate NAME ANNOTATION [VALUE]             without a value the annotation goes
 *   delete NAME | delete-vmi NAMESPACE/NAME-PREFIX
 *   delete-pair NAME, restore-pair NAME          somebody deletes the GuestPair, and applies it again from a backup
 *   erase-vmi NAMESPACE/NAME-PREFIX              the instance is gone at once, as after a forced deletion
 *   delete-vm NAME                               with its instance and its claim
 *   overwrite NAME                               allows that the VirtualMachine of this name is overwritten
 *   delete-volume NAMESPACE/NAME-PREFIX          a claim, with its DataVolume
 *   claim NAME                                   somebody makes an empty claim NAME-disk
 *   forget NAME NOTE...                          the pair's notes are those of a release that does not know these
 *   fault NODE COMPONENT CODE WORDS...           its agent sees a fault that is over at once
 *   break NODE COMPONENT CODE WORDS..., mend NODE COMPONENT CODE   one that lasts
 *   ail NODE PART CODE WORDS..., heal NODE       a part of its hardware has a fault, or all are repaired
 *   hardware-policy Report|Move                  the operator's flag
 *   problem NODE CONDITION                       node-problem-detector sets it
 *   ignore NODE PART,...                         a person has these parts ignored
 *   move-seconds SECONDS                         so long a guest's memory is copied before it is handed over, from here on
 *   traffic NAME MIB PEAK [late]                 what a guest puts on the links, and the most its nodes were seen to send
 *   declare NODE MIB                             the capacity of its links
 *   freeze NAMESPACE/NAME-PREFIX                 the agent in the guest says that its file systems are frozen
 *   fail-starts MESSAGE..., allow-starts         the pods of new instances end with this message, or work again
 *   fail-fetches, allow-fetches                  addresses of images do not answer second sides, or do again
 *   hang-fetches                                 they do not answer, and CDI counts no failure
 *   linger-claims                                the claim of a deleted DataVolume stays until collect-claim
 *   collect-claim NAMESPACE/NAME-PREFIX          the garbage collector gets to it
 *   skip SECONDS                                 time passes in which nothing happens
 *   operator off|on                              no operator leads, or a new one does
 *   volumes                                      prints what each DataVolume is filled from, and the disks that are noted as empty
 *   power NODE off|on, cordon NODE, uncordon NODE, drain NODE, kill NODE [NAME], shutdown NODE
 *   agent NODE off|on                            it is replaced by another one
 *   crash-agent NODE                             it is killed, and stays away until `agent NODE on`
 *   maintain NODE, maintained NODE, resume NODE  kubectl twinrun maintenance NODE begin, status, end
 *   outdate                                      KubeVirt has a new launcher: every instance there is has an old one
 *     [differs|unknown]                          its QEMU cannot load the state of an old one, or no check of it completes
 *   outdate-hook                                 Twinrun was upgraded: every instance there is has an old hook
 *   switchovers abort|reboot|well                from here on the standby fails before the hand-over, after it, or not at all
 *     reboot-unreported                          as reboot, but no agent reports it
 *   grace SECONDS                                QEMU runs for this long when its instance is deleted, from here on
 *   spoil NAME                                   somebody edits the GuestPair
 *   unmark KIND NAMESPACE/NAME-PREFIX            somebody takes away what the operator finds an object by
 *   refuse KIND WORDS..., allow KIND, refuse-handover NODE WORDS..., allow-handover NODE
 *   virtctl start|stop|restart NAME [force]      writes what KubeVirt's API writes
 *   no-stop-policy                               KubeVirt may delete the VMI of a replica
 *   location NAME                                prints where the VM runs according to its VirtualMachine
 *   crash-always                                 from here on the operator dies after every single action
 *   wait SECONDS
 *   objects                                      prints what there is
 *   machine NAME                                 prints what differs between a VirtualMachine's spec and its owner's
 *   port-range LOW HIGH                          the operator gives engines other ports from here on
 *   ports                                        prints which guest has which
 *
 * data-commands.ts and host-networks.ts have more commands. The objects of a second replica have `second` in place of their
 * NAMESPACE.
 */
import {
  encodeOverrideRequest,
  IGNORE_HARDWARE_ANNOTATION,
  LINK_CAPACITY_ANNOTATION,
  requestAnnotations,
} from "../../src/api/requests.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { NOTES_ANNOTATION, parseNotes } from "../../src/cluster/core/objects/guest-notes.ts";
import { HARDWARE_CODES, type HardwareCode } from "../../src/cluster/core/faults/hardware-faults.ts";
import { present } from "../../src/lib/assert.ts";
import type { Node } from "../../src/cluster/core/objects/object-views.ts";
import {
  decideMaintenanceStart,
  encodeMaintenanceStart,
  encodeMaintenanceEnd,
  summarizeMaintenance,
} from "../../src/ui/core/node-maintenance.ts";
import type { PowerOffFacts } from "../../src/ui/core/power-off.ts";
import { known } from "../../src/lib/known.ts";
import { diffJson, type Json, mergeJson, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import type { FaultCode, FaultComponent } from "../../src/replication/core/faults.ts";
import { planProtectedVm } from "../../src/operator/core/protected-vm.ts";
import { recordInputs } from "./plans/corpus.ts";
import { ProtectedVmReconciler } from "../../src/operator/protected-vm-reconciler.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { SimulatedAgents } from "./agents.ts";
import { LOCAL_ANNOTATION, nameOf, SimulatedCluster, SYSTEM } from "./cluster.ts";
import type { VaultState } from "./vault.ts";
import { listDataCommands } from "./data-commands.ts";
import { listPowerCommands } from "./power.ts";
import { ALLOW_DELETE_LABEL } from "../../src/api/unprotect-options.ts";

class SimulatedCrash extends Error {}

const NAMESPACE = "shop";
const VAULT_STATE_MESSAGES: Readonly<Record<VaultState, string>> = {
  on: "answers",
  off: "does not answer any more",
  full: "has no room any more",
  superseded: "has started its guests",
};
/** Kubernetes waits 40 s for a kubelet; the scenarios are shorter with five. */
const NODE_SILENT_SECONDS = 5;

const readValue = (text = ""): string | number => (/^[0-9]+$/.test(text) ? Number(text) : text);

function encodePolicyRef(given: ReadonlyMap<string, readonly string[]>): Json {
  const [name] = given.get("policy") ?? [];
  return name === undefined ? {} : { disasterRecovery: { policyRef: { name } } };
}

type Disk = { readonly dataVolumeTemplates: readonly Json[]; readonly system: Json };

/** A disk that is provisioned for the guest. */
function encodeDisk(guest: string, isBlock = false): Disk {
  const name = `${guest}-system`;
  const storage = { resources: { requests: { storage: "10Gi" } }, ...(isBlock && { volumeMode: "Block" }) };
  const spec = { source: { blank: {} }, storage };
  return { dataVolumeTemplates: [{ metadata: { name }, spec }], system: { dataVolume: { name } } };
}

type Cd = Readonly<Record<"disks" | "volumes" | "templates", readonly Json[]>>;

function encodeCd(guest: string, hasCd: boolean): Cd {
  const name = `${guest}-iso`;
  const source = { http: { url: "https://images.example/tools.iso" } };
  return hasCd
    ? {
        disks: [{ name: "iso", cdrom: { bus: "sata" } }],
        volumes: [{ name: "iso", dataVolume: { name } }],
        templates: [{ metadata: { name }, spec: { source, storage: { resources: { requests: { storage: "1Gi" } } } } }],
      }
    : { disks: [], volumes: [], templates: [] };
}

function encodeSource({ recover, use = "Test", at, ref, source }: Json, virtualMachineTemplate: Json): Json {
  if (recover === undefined) {
    return ref === undefined ? { virtualMachineTemplate } : { virtualMachineRef: { name: ref } };
  }
  const point = at === undefined ? {} : { at: `${at as number}` };
  const takeover = use === "Takeover" ? { reason: "fire", ...(source === undefined ? {} : { source }) } : {};
  return { recoverFrom: { guest: recover, use, ...point, ...takeover } };
}

const encodeTpm = (hasTpm: boolean): Json => (hasTpm ? { tpm: { persistent: true } } : {});

function encodeMachineSpec(name: string, options: readonly string[]): Json {
  const disk = options.includes("lun") ? { name: "system", lun: {} } : { name: "system", disk: { bus: "virtio" } };
  const plugged = options.includes("plugged") ? { hotpluggable: true } : {};
  const spec = {
    domain: { memory: { guest: "1Gi" }, devices: { disks: [disk], ...encodeTpm(options.includes("tpm")) } },
    volumes: [{ name: "system", persistentVolumeClaim: { claimName: `${name}-disk`, ...plugged } }],
  };
  const lan = {
    domain: { devices: { interfaces: [{ name: "lan", bridge: {} }] } },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
  };
  return options.includes("lan") ? mergeJson(spec, lan) : spec;
}

function formatHardware({ metadata: { name, annotations = {} }, spec }: ClusterObject): string {
  const { machine, cpu, firmware, devices } = readObject(spec, "domain");
  const facts = {
    type: readText(machine, "type"),
    model: readText(cpu, "model"),
    firmware,
    macs: readObjects(devices, "interfaces").map(({ macAddress }) => macAddress),
    isPlugged: JSON.stringify(spec).includes("hotpluggable"),
    isDescribed: vmiAnnotations.runningMachine in annotations,
    tscFrequency: annotations[vmiAnnotations.tscFrequency],
  };
  return `${name} ${JSON.stringify(facts)}`;
}

export class OperatorScenario {
  readonly #cluster = new SimulatedCluster();
  readonly #agents = new SimulatedAgents(this.#cluster);
  readonly #offSince = new Map<string, number>();
  /** Specs as their owners wrote them. */
  readonly #machines = new Map<string, Json>();
  readonly #backups = new Map<string, ClusterObject>();
  readonly #crashes = new Set<string>();
  readonly #dataCommands = listDataCommands(this.#cluster, this.#agents, NAMESPACE);
  /** When the operator wants to see each ProtectedVM again, in seconds. */
  readonly #requeues = new Map<string, number>();
  /** If false, the operator runs only after an event or at the time that it has requested, like the real one. */
  reconcilesEverySecond = true;
  /** The real operator logs the error, and tries again later. */
  onReconcileError = (error: unknown): void => {
    throw error;
  };
  /** Another planner takes effect with the next `operator on`. */
  plan = planProtectedVm;
  #reconciler: ProtectedVmReconciler;
  #crashesAlways = false;
  #hasOperator = true;

  /** Dies after every action from the start, whatever the commands say. */
  constructor(crashesAlways = false) {
    this.#crashesAlways = crashesAlways;
    this.#reconciler = this.#createReconciler();
  }

  get cluster(): SimulatedCluster {
    return this.#cluster;
  }

  get agents(): SimulatedAgents {
    return this.#agents;
  }

  get lines(): readonly string[] {
    return this.#cluster.lines;
  }

  /** Lists the names of all objects. */
  names(): readonly string[] {
    return this.#cluster.names();
  }

  /** The ProtectedVMs as an API server would serve them now. */
  listProtectedVms(): readonly ClusterObject[] {
    return this.#cluster.listKind("ProtectedVM");
  }

  /** Returns the final status of each ProtectedVM. */
  finalStates(): readonly unknown[] {
    return this.#cluster.listKind("ProtectedVM").map(({ metadata, status }) => ({
      name: metadata.name,
      conditions: readObjects(status, "conditions").map(({ type, status: held, reason }) => ({ type, held, reason })),
      primary: status?.["primary"],
    }));
  }

  async run(commands: string): Promise<void> {
    for (const line of commands.split("\n")) {
      const words = line.split("#")[0]?.trim().split(/\s+/) ?? [];
      if (words[0] !== undefined && words[0] !== "") {
        await this.#run(words);
      }
    }
  }

  #createReconciler(): ProtectedVmReconciler {
    this.#cluster.caches.relist();
    return new ProtectedVmReconciler({
      cluster: this.#cluster,
      expand: this.#cluster.presets.expand,
      nowMs: () => this.#cluster.nowMs,
      log: silentLog,
      plan: recordInputs(this.plan),
      afterAction: (step) => {
        this.#maybeCrash(step);
      },
    });
  }

  /** Crashes once per action and second; otherwise an action that is repeated after each restart would starve the rest. */
  #maybeCrash(step: string): void {
    const done = `${this.#cluster.seconds} ${step === "writeStatus" ? step : this.#cluster.lastAction}`;
    if (this.#crashesAlways && !this.#crashes.has(done)) {
      this.#crashes.add(done);
      throw new SimulatedCrash();
    }
  }

  async #run([command = "", ...args]: readonly string[]): Promise<void> {
    const known: Readonly<Record<string, (args: readonly string[]) => void | Promise<void>>> = {
      node: ([name = "", ...options]) => {
        this.#addNode(name, options);
      },
      vm: ([name = "", ...options]) => {
        this.#addMachine(name, options);
      },
      edit: ([kind = "", name = "", json = "{}"]) => {
        const full = kind === "vm" ? "VirtualMachine" : "VirtualMachineInstance";
        this.#cluster.patch(full, nameOf(this.#findByPrefix(full, name)), JSON.parse(json) as Json);
        this.#cluster.log("cluster", `${full} ${name} changes: ${json}`);
      },
      migrations: ([failure]) => {
        this.#agents.migrators.injectedFailure = failure;
      },
      "await-restart": ([name = ""]) => {
        const { metadata } = this.#find("ProtectedVM", name);
        const stalled = { type: "Stalled", status: "True", reason: "RestartNeeded", message: "restart it" };
        const conditions = [{ ...stalled, lastTransitionTime: this.#cluster.iso() }];
        this.#cluster.setStatus("ProtectedVM", metadata, { observedGeneration: metadata.generation, conditions });
      },
      hold: ([phase]) => {
        this.#agents.migrators.heldIn = phase;
      },
      "vm-status": ([mode = "all"]) => {
        this.#cluster.machineStatus = mode;
      },
      twins: () => {
        for (const vmi of this.#cluster.listKind("VirtualMachineInstance")) {
          this.#cluster.log("twin", formatHardware(vmi));
        }
      },
      "start-late": ([name = "", node]) => {
        this.#cluster.startLate(name, this.#machines.get(name) ?? {}, node);
      },
      bind: ([name = "", node = ""]) => {
        this.#cluster.bindTo(this.#find("PersistentVolumeClaim", `${name}-disk`), node);
      },
      apply: ([name = "", ...options]) => {
        this.#apply(name, options);
      },
      spec: ([name = "", json = "{}"]) => {
        this.#changeSpec(name, JSON.parse(json) as Json);
      },
      sites: ([name = "", ...sites]) => {
        this.#setSites(name, sites);
      },
      policy: ([name = "", ...options]) => {
        this.#setPolicy(name, options);
      },
      credentials: ([name = "", state = ""]) => {
        this.#setCredentials(name, state);
      },
      vault: ([state = "on"]) => {
        this.#agents.vault.state = state as VaultState;
        this.#cluster.log("vault", VAULT_STATE_MESSAGES[state as VaultState]);
      },
      label: ([node = "", label = "", value]) => {
        this.#label(node, label, value);
      },
      annotate: ([name = "", annotation = "", value]) => {
        this.#annotate(name, annotation, value);
      },
      blind: ([node = "", seat = ""]) => void this.#agents.unreachableQuorums.add(`${node} ${seat}`),
      sees: ([node = "", seat = ""]) => void this.#agents.unreachableQuorums.delete(`${node} ${seat}`),
      mute: ([node = ""]) => void this.#agents.mute.add(node),
      unmute: ([node = ""]) => void this.#agents.mute.delete(node),
      "stall-watch": ([node = ""]) =>
        void this.#agents.staleWatches.set(node, structuredClone(this.#cluster.listPairs())),
      "resume-watch": ([node = ""]) => void this.#agents.staleWatches.delete(node),
      force: ([name = "", node = "", certain, retired]) => {
        const override = { who: "admin", node, why: "fire", at: this.#cluster.iso(), isCertain: certain === "certain" };
        this.#annotate(name, requestAnnotations.forceOwner, encodeOverrideRequest({ ...override, retired }));
      },
      delete: ([name = ""]) => {
        this.#delete(name);
      },
      "delete-vmi": ([prefix = ""]) => {
        this.#deleteInstance(prefix);
      },
      "erase-vmi": ([prefix = ""]) => {
        const { kind, metadata } = this.#findByPrefix("VirtualMachineInstance", prefix);
        this.#cluster.erase(kind, metadata);
        this.#cluster.log("person", `removes VirtualMachineInstance ${metadata.name} by force`);
      },
      "delete-pair": ([name = ""]) => {
        const { apiVersion, kind, metadata, spec } = this.#findByPrefix("GuestPair", `${SYSTEM}/${name}`);
        this.#backups.set(name, { apiVersion, kind, metadata, spec });
        this.#cluster.erase(kind, metadata);
        this.#cluster.log("person", `deletes GuestPair ${metadata.name}`);
      },
      "restore-pair": ([name = ""]) => {
        const { metadata } = this.#cluster.put(present(this.#backups.get(name), "a backup"));
        this.#cluster.log("person", `restores GuestPair ${metadata.name}`);
      },
      "delete-vm": ([name = ""]) => {
        this.#cluster.log("person", `deletes VirtualMachine ${name}`);
        this.#cluster.erase("VirtualMachine", { namespace: NAMESPACE, name });
        this.#cluster.erase("PersistentVolumeClaim", { namespace: NAMESPACE, name: `${name}-disk` });
        this.#cluster.remove("VirtualMachineInstance", { namespace: NAMESPACE, name });
      },
      overwrite: ([name = ""]) => {
        this.#annotate(name, "twinrun.dev/overwrite-virtual-machine", this.#find("VirtualMachine", name).metadata.uid);
      },
      "delete-volume": ([prefix = ""]) => {
        const { metadata } = this.#findByPrefix("PersistentVolumeClaim", prefix);
        this.#cluster.erase("DataVolume", metadata);
        this.#cluster.log("person", `deletes volume ${metadata.namespace ?? ""}/${metadata.name}`);
      },
      claim: ([name = ""]) => {
        this.#addDisk(name);
        this.#cluster.log("person", `makes claim ${name}-disk`);
      },
      forget: ([name = "", ...notes]) => {
        this.#forgetNotes(name, notes);
      },
      traffic: ([name = "", mib = "", peak = "", late]) => {
        const rates = { mibPerSecond: Number(mib), nodePeakMiBPerSecond: Number(peak) };
        this.#agents.traffic.set(name, { ...rates, isLate: late === "late" });
        this.#cluster.log(
          name,
          `sends ${mib} of ${peak} MiB/s${late === undefined ? "" : ", and its answers are late"}`,
        );
      },
      declare: ([node = "", mib = ""]) => {
        this.#patchNode(node, { metadata: { annotations: { [LINK_CAPACITY_ANNOTATION]: mib } } });
        this.#cluster.log("person", `declares ${mib} MiB/s for the links of ${node}`);
      },
      power: ([node = "", state = ""]) => {
        this.#power(node, state === "on");
      },
      agent: ([node = "", state = ""]) => {
        this.#cluster.setAgentReady(node, state === "on");
        this.#agents[state === "on" ? "start" : "stop"](node);
      },
      cordon: ([node = ""]) => {
        this.#cordon(node, true);
      },
      uncordon: ([node = ""]) => {
        this.#cordon(node, false);
      },
      drain: ([node = ""]) => {
        this.#drain(node);
      },
      maintain: ([node = ""]) => {
        this.#startMaintenance(node);
      },
      maintained: ([node = ""]) => {
        this.#cluster.log("person", `is told: ${summarizeMaintenance(this.#readFacts(node)).message}`);
      },
      resume: ([node = ""]) => {
        this.#patchNode(node, encodeMaintenanceEnd(this.#readFacts(node).node));
        this.#cluster.log("person", `ends the maintenance of ${node}`);
      },
      grace: ([seconds = ""]) => {
        this.#cluster.graceSeconds = Number(seconds);
      },
      freeze: ([prefix = ""]) => {
        this.#freeze(prefix);
      },
      "keep-larger": ([guest = ""]) => {
        this.#cluster.recoverySite.enlarge(guest);
      },
      keep: ([guest = "", count = "", site]) => {
        this.#cluster.recoverySite.addGuest(guest, Number(count), site);
      },
      "own-vault": ([state = ""]) => {
        this.#cluster.recoverySite.isOn = state === "on";
        this.#cluster.log("vault", `is ${state}`);
      },
      overtake: () => {
        this.#cluster.recoverySite.overtake();
      },
      "fail-fills": (words) => {
        this.#cluster.recoverySite.fillFailure = words.join(" ");
      },
      "allow-fills": () => {
        this.#cluster.recoverySite.fillFailure = undefined;
      },
      "fail-starts": (words) => {
        this.#cluster.startFailure = words.join(" ");
      },
      "allow-starts": () => {
        this.#cluster.startFailure = undefined;
      },
      "fail-fetches": () => {
        this.#cluster.canFetch = false;
      },
      "hang-fetches": () => {
        this.#cluster.canFetch = false;
        this.#cluster.doFetchesHang = true;
      },
      "linger-claims": () => {
        this.#cluster.doClaimsLinger = true;
      },
      "collect-claim": ([prefix = ""]) => {
        const { kind, metadata } = this.#findByPrefix("PersistentVolumeClaim", prefix);
        this.#cluster.erase(kind, metadata);
        this.#cluster.log("cluster", `collects claim ${metadata.name}`);
      },
      skip: ([seconds = "0"]) => {
        this.#cluster.seconds += Number(seconds);
      },
      "allow-fetches": () => {
        this.#cluster.canFetch = true;
      },
      operator: ([state = ""]) => {
        this.#hasOperator = state === "on";
        this.#reconciler = this.#createReconciler();
        this.#cluster.log("cluster", this.#hasOperator ? "an operator leads again" : "no operator leads");
      },
      volumes: () => {
        this.#logVolumes();
      },
      outdate: ([outcome = "fits"]) => {
        this.#agents.renewals.newLauncher = outcome;
        this.#cluster.outdateInstances();
      },
      "outdate-hook": () => {
        this.#agents.renewals.outdateHooks();
      },
      switchovers: ([outcome = "well"]) => {
        this.#agents.renewals.switchovers = outcome;
      },
      kill: ([node = "", name = ""]) => {
        this.#kill(node, name);
      },
      fault: ([node = "", component = "", code = "", ...words]) => {
        this.#fault({ node, component, code, words }, "faulted", "repaired");
      },
      break: ([node = "", component = "", code = "", ...words]) => {
        this.#fault({ node, component, code, words }, "faulted");
      },
      mend: ([node = "", component = "", code = ""]) => {
        this.#fault({ node, component, code, words: ["it is over"] }, "repaired");
      },
      ail: ([node = "", part = "", code = "", ...words]) => {
        const seen = { node, part, code, message: words.join(" "), since: this.#cluster.iso() };
        this.#agents.hardwareFaults = [
          ...this.#agents.hardwareFaults,
          { ...seen, ...HARDWARE_CODES[code as HardwareCode] },
        ];
        this.#cluster.log(node, `sees ${code} of ${part}`);
      },
      heal: ([node = ""]) => {
        this.#agents.hardwareFaults = this.#agents.hardwareFaults.filter((fault) => fault.node !== node);
        this.#cluster.log(node, "sees that its hardware is well");
      },
      "hardware-policy": ([policy]) => {
        this.#cluster.hardwarePolicy = policy === "Move" ? "Move" : "Report";
        this.#reconciler = this.#createReconciler();
        this.#cluster.log("cluster", `the hardware policy is ${this.#cluster.hardwarePolicy}`);
      },
      problem: ([name = "", type = ""]) => {
        const known = readObjects(this.#cluster.get("Node", { name })?.status, "conditions");
        const conditions = [...known, { type, status: "True", lastTransitionTime: this.#cluster.iso() }];
        this.#cluster.setStatus("Node", { name }, { conditions });
        this.#cluster.log(name, `has the condition ${type}`);
      },
      ignore: ([name = "", parts = ""]) => {
        this.#patchNode(name, { metadata: { annotations: { [IGNORE_HARDWARE_ANNOTATION]: parts } } });
        this.#cluster.log(name, `is to ignore ${parts}`);
      },
      "crash-agent": ([node = ""]) => {
        this.#cluster.setAgentReady(node, false);
        this.#agents.crash(node);
      },
      shutdown: ([node = ""]) => {
        this.#agents.end(node);
      },
      ...this.#dataCommands,
      ...this.#cluster.hostNetworks.listCommands(),
      ...listPowerCommands(this.#cluster, NAMESPACE),
      spoil: ([name = ""]) => {
        this.#tamperWithPair(name);
      },
      unmark: ([kind = "", prefix = ""]) => {
        this.#unmark(kind, prefix);
      },
      refuse: ([kind = "", ...words]) => void this.#cluster.refusals.set(kind, words.join(" ")),
      allow: ([kind = ""]) => void this.#cluster.refusals.delete(kind),
      "refuse-handover": ([node = "", ...words]) => void this.#agents.refusals.set(node, words.join(" ")),
      "move-seconds": ([seconds = ""]) => {
        this.#agents.moveSeconds = Number(seconds);
      },
      "allow-handover": ([node = ""]) => void this.#agents.refusals.delete(node),
      "crash-always": () => {
        this.#crashesAlways = true;
      },
      wait: ([seconds = "1"]) => this.#wait(Number(seconds)),
      "port-range": ([low = "", high = ""]) => {
        this.#cluster.ports = { low: Number(low), high: Number(high) };
      },
      ports: () => {
        const given = this.#cluster.listPairs().map(({ metadata, spec }) => `${metadata.name} ${spec.port}`);
        this.#cluster.log("ports", given.join(", "));
      },
      machine: ([name = ""]) => {
        const difference = diffJson(this.#machines.get(name) ?? {}, this.#find("VirtualMachine", name).spec ?? {});
        this.#cluster.log("machine", `${name} differs from what its owner wrote by ${JSON.stringify(difference)}`);
      },
      objects: () => {
        this.#cluster.log("there is", this.#cluster.names().join(", ") || "nothing");
      },
    };
    const run = known[command];
    if (run === undefined) {
      throw new Error(`no command ${command}`);
    }
    await run(args);
  }

  #fault(
    { node, component, code, words }: Readonly<Record<"node" | "component" | "code", string>> & { words: string[] },
    ...steps: readonly ("faulted" | "repaired")[]
  ): void {
    const fault = { component: component as FaultComponent, code: code as FaultCode, message: words.join(" ") };
    this.#cluster.log(node, `sees a fault of ${component}: ${fault.message}`);
    for (const step of steps) {
      this.#agents.fault(node, fault, step);
    }
  }

  #logVolumes(): void {
    const volumes = this.#cluster
      .listKind("DataVolume")
      .map(({ metadata, spec }) => `${metadata.name} ${Object.keys(readObject(spec, "source")).join()}`);
    const blank = this.#cluster.listPairs().flatMap((pair) => parseNotes(pair)?.blank ?? []);
    this.#cluster.log("volumes", `${volumes.join(", ")}; noted as empty: ${blank.join(", ") || "none"}`);
  }

  #addNode(name: string, options: readonly string[]): void {
    const pairs = options.map((option) => option.split("=") as [string, string]);
    const models = pairs.find(([key]) => key === "models")?.[1].split(",");
    const links = pairs.find(([key]) => key === "links")?.[1].replaceAll(":", "=");
    const labels = Object.fromEntries(pairs.filter(([key]) => key !== "models" && key !== "links"));
    this.#cluster.addNode(name, { labels, links, ...(models === undefined ? {} : { models }) });
  }

  #addMachine(name: string, options: readonly string[]): void {
    const [local, on] = ["local=", "on="].map((key) => options.find((each) => each.startsWith(key))?.slice(key.length));
    const chosen = on ?? local;
    const claim = this.#cluster.put({
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: {
        namespace: NAMESPACE,
        name: `${name}-disk`,
        ...(chosen === undefined ? {} : { annotations: { [LOCAL_ANNOTATION]: chosen } }),
      },
      spec: { resources: { requests: { storage: "10Gi" } }, ...(options.includes("block") && { volumeMode: "Block" }) },
    });
    if (on !== undefined) {
      this.#cluster.bindTo(claim, on);
    }
    const { spec = {} } = this.#cluster.put({
      apiVersion: "kubevirt.io/v1",
      kind: "VirtualMachine",
      metadata: { namespace: NAMESPACE, name },
      spec: {
        runStrategy: options.includes("stopped") ? "Halted" : "Always",
        template: {
          metadata: { labels: { app: name } },
          spec: encodeMachineSpec(name, options),
        },
      },
    });
    this.#machines.set(name, spec);
  }

  #setSites(name: string, sites: readonly string[]): void {
    if (sites.length === 0) {
      this.#cluster.log("person", `deletes SplitSitePair ${name}`);
      this.#cluster.remove("SplitSitePair", { namespace: "", name });
      return;
    }
    const [preferred, alternate] = (sites.find((each) => each.startsWith("quorum=")) ?? "=").slice(7).split(",");
    const quorum = { preferred: [preferred], ...(alternate === undefined ? {} : { alternate: [alternate] }) };
    const spec = {
      sites: sites.slice(0, 2).map((site) => {
        const [siteName = "", label = "", value = ""] = site.split("=");
        return { name: siteName, nodeSelector: { [label]: value } };
      }),
      ...(sites.length > 2 ? { quorum } : {}),
    };
    this.#cluster.put({ apiVersion: "twinrun.dev/v1alpha1", kind: "SplitSitePair", metadata: { name }, spec });
    this.#cluster.log("person", `applies SplitSitePair ${name}: ${sites.join(" ")}`);
  }

  #setPolicy(name: string, options: readonly string[]): void {
    if (options.length === 0) {
      this.#cluster.log("person", `deletes DRPolicy ${name}`);
      this.#cluster.remove("DRPolicy", { name });
      return;
    }
    const given = new Map(options.map((option) => option.split("=") as [string, string]));
    const spec = {
      target: { endpoint: "vault.example:7443", credentialsSecretRef: { name } },
      recoveryPointObjectiveSeconds: Number(given.get("objective") ?? 60),
    };
    this.#cluster.put({ apiVersion: "twinrun.dev/v1alpha1", kind: "DRPolicy", metadata: { name }, spec });
    this.#cluster.log("person", `applies DRPolicy ${name}: ${options.join(" ")}`);
  }

  #setCredentials(name: string, state: string): void {
    const reasons = { missing: "SecretNotFound", expired: "CertificateExpired" } as const;
    const reason = state in reasons ? reasons[state as keyof typeof reasons] : undefined;
    this.#cluster.badCredentials.delete(name);
    if (reason !== undefined) {
      this.#cluster.badCredentials.set(name, { tag: "unusable", reason, message: `Secret ${name} is ${state}` });
    }
    this.#cluster.log("person", `leaves the Secret of DRPolicy ${name} ${state}`);
  }

  #label(node: string, label: string, value: string | undefined): void {
    const object = this.#find("Node", node);
    const labels = Object.entries({ ...object.metadata.labels, [label]: value });
    const remaining = labels.flatMap(([name, text]) => (text === undefined ? [] : [[name, text] as const]));
    this.#cluster.put({ ...object, metadata: { ...object.metadata, labels: Object.fromEntries(remaining) } });
    this.#cluster.log("person", `labels ${node} ${label}=${value ?? ""}`);
  }

  #apply(name: string, options: readonly string[]): void {
    const all = ["mode=FaultTolerant", ...options];
    const given = new Map(all.map((option) => [option.split("=")[0] ?? "", option.split("=").slice(1)]));
    const [label = "", value = ""] = given.get("select") ?? [];
    const nodes = given.get("nodes")?.[0]?.split(",");
    const sites = given.get("sites")?.[0];
    const selected = sites === undefined ? { nodeSelector: { [label]: value } } : { splitSitePairRef: { name: sites } };
    const pick = (...names: readonly string[]): Json =>
      Object.fromEntries(
        names.filter((each) => given.has(each)).map((each) => [each, readValue(given.get(each)?.[0])]),
      );
    const read = (option: string): Json => {
      const [key = "", text = ""] = given.get(option) ?? [];
      return key === "" ? {} : { [key]: text };
    };
    const cloudInit = given.has("secret")
      ? [{ name: "init", cloudInitNoCloud: { secretRef: { name: "web-init" } } }]
      : [];
    const { dataVolumeTemplates, system } = given.has("claim")
      ? this.#addDisk(name)
      : encodeDisk(name, given.has("block"));
    const cd = given.has("cd-claim") ? this.#addCd(name) : encodeCd(name, given.has("cd"));
    const template = {
      spec: {
        dataVolumeTemplates: [...dataVolumeTemplates, ...cd.templates],
        template: {
          spec: {
            domain: {
              memory: { guest: "1Gi" },
              devices: {
                disks: [{ name: "system", disk: { bus: "virtio" } }, ...cd.disks],
                interfaces: [{ name: "lan", bridge: {} }],
                ...encodeTpm(given.has("tpm")),
              },
            },
            networks: [{ name: "lan", multus: { networkName: "lan" } }],
            volumes: [{ name: "system", ...system }, ...cloudInit, ...cd.volumes],
          },
        },
      },
    };
    this.#cluster.put({
      apiVersion: "twinrun.dev/v1alpha1",
      kind: "ProtectedVM",
      metadata: { namespace: NAMESPACE, name, labels: read("labels") as Record<string, string> },
      spec: {
        mode: given.get("mode")?.[0],
        ...encodeSource(pick("recover", "use", "at", "ref", "source"), template),
        placement: {
          ...(nodes === undefined ? selected : { nodes }),
          ...(given.has("apart") ? { apartFrom: read("apart") } : {}),
        },
        failover: pick("reprotect", "group"),
        start: pick("order"),
        ...encodePolicyRef(given),
      },
    });
    this.#cluster.log("person", `applies ProtectedVM ${name}: ${options.join(" ")}`);
  }

  #addCd(name: string): Cd {
    const { system: claim } = this.#addDisk(`${name}-iso`);
    return { ...encodeCd(name, true), volumes: [{ name: "iso", ...claim }], templates: [] };
  }

  #addDisk(name: string): Disk {
    const claimName = `${name}-disk`;
    this.#cluster.put({
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: { namespace: NAMESPACE, name: claimName },
      spec: { resources: { requests: { storage: "10Gi" } } },
    });
    return { dataVolumeTemplates: [], system: { persistentVolumeClaim: { claimName } } };
  }

  #changeSpec(name: string, patch: Json): void {
    const object = this.#find("ProtectedVM", name);
    this.#cluster.put({ ...object, spec: mergeJson(object.spec ?? {}, patch) });
    this.#cluster.log("person", `changes ProtectedVM ${name}: ${JSON.stringify(patch)}`);
  }

  #annotate(name: string, annotation: string, value: string | undefined): void {
    this.#cluster.annotate(name, annotation, value);
    this.#cluster.log(
      "person",
      `annotates ProtectedVM ${name}: ${annotation}${value === undefined ? "-" : `=${value}`}`,
    );
  }

  #delete(name: string): void {
    this.#cluster.log("person", `deletes ProtectedVM ${name}`);
    const ref = { namespace: NAMESPACE, name };
    this.#cluster.patch("ProtectedVM", ref, { metadata: { labels: { [ALLOW_DELETE_LABEL]: "true" } } });
    this.#cluster.remove("ProtectedVM", ref);
  }

  #deleteInstance(prefix: string): void {
    const vmi = this.#lookUp("VirtualMachineInstance", prefix);
    if (vmi !== undefined) {
      this.#cluster.log(
        "person",
        `deletes VirtualMachineInstance ${vmi.metadata.namespace ?? ""}/${vmi.metadata.name}`,
      );
      this.#cluster.remove("VirtualMachineInstance", vmi.metadata);
    }
  }

  #freeze(prefix: string): void {
    const vmi = this.#lookUp("VirtualMachineInstance", prefix);
    if (vmi !== undefined) {
      const { namespace, name } = nameOf(vmi);
      this.#cluster.log("kubevirt", `the guest's file systems are frozen in ${namespace}/${name}`);
      this.#cluster.setStatus("VirtualMachineInstance", nameOf(vmi), { fsFreezeStatus: "frozen" });
    }
  }

  #power(node: string, isOn: boolean): void {
    this.#cluster.power(node, isOn);
    this.#offSince.delete(node);
    if (!isOn) {
      this.#offSince.set(node, this.#cluster.seconds);
    }
  }

  #cordon(node: string, unschedulable: boolean): void {
    const object = this.#find("Node", node);
    object.spec = { unschedulable };
    this.#cluster.log("person", `${unschedulable ? "cordons" : "uncordons"} ${node}`);
  }

  #drain(node: string): void {
    this.#cordon(node, true);
    for (const vmi of this.#cluster.listKind("VirtualMachineInstance")) {
      if (vmi.status?.["nodeName"] === node) {
        this.#cluster.setStatus("VirtualMachineInstance", nameOf(vmi), { evacuationNodeName: node });
      }
    }
  }

  #readFacts(node: string): PowerOffFacts {
    const nodes = this.#cluster.listKind("Node") as unknown as readonly Node[];
    return {
      node: this.#find("Node", node) as unknown as Node,
      nodes,
      pairs: this.#cluster.listPairs(),
      pods: known(this.#cluster.servers.listQuorumPods()),
    };
  }

  #startMaintenance(name: string): void {
    const facts = this.#readFacts(name);
    const decision = decideMaintenanceStart(facts);
    if (decision.tag !== "possible") {
      this.#cluster.log(
        "person",
        `may not begin the maintenance of ${name}: ${"message" in decision ? decision.message : ""}`,
      );
      return;
    }
    this.#patchNode(name, encodeMaintenanceStart(facts.node, { by: "", since: this.#cluster.iso(), reason: "" }));
    this.#cluster.log("person", `begins the maintenance of ${name}`);
  }

  #patchNode(name: string, patch: Json): void {
    const node = this.#find("Node", name);
    const { metadata, spec } = mergeJson({ metadata: node.metadata, spec: node.spec }, patch);
    node.metadata = metadata as typeof node.metadata;
    node.spec = spec as Json;
  }

  #kill(node: string, name: string): void {
    this.#cluster.log("person", `kills QEMU${name === "" ? "" : ` of ${name}`} on ${node}`);
    for (const vmi of this.#cluster.listKind("VirtualMachineInstance")) {
      if (vmi.status?.["nodeName"] === node && vmi.metadata.name.startsWith(name)) {
        this.#cluster.setStatus("VirtualMachineInstance", nameOf(vmi), { qemu: "dead" });
      }
    }
  }

  /** Simulates a manual edit of the GuestPair. */
  #tamperWithPair(name: string): void {
    const pair = this.#cluster.listKind("GuestPair").find(({ metadata }) => metadata.name.startsWith(name));
    if (pair !== undefined) {
      this.#cluster.put({ ...pair, spec: mergeJson(pair.spec ?? {}, { port: 9_999 }) });
      this.#cluster.log("person", `edits GuestPair ${pair.metadata.name}`);
    }
  }

  #unmark(kind: string, prefix: string): void {
    const object = this.#lookUp(kind, prefix);
    if (object !== undefined) {
      const { namespace = "", name, annotations = {} } = object.metadata;
      const others = Object.entries(annotations).filter(([annotation]) => annotation !== vmiAnnotations.protectedVm);
      object.metadata = { ...object.metadata, labels: {}, annotations: Object.fromEntries(others) };
      this.#cluster.log("person", `takes the marks off ${kind} ${namespace}/${name}`);
    }
  }

  #forgetNotes(name: string, unknown: readonly string[]): void {
    const pair = this.#findByPrefix("GuestPair", `${SYSTEM}/${name}`);
    const { annotations } = pair.metadata;
    const notes = Object.entries(parseNotes(pair) ?? {}).filter(([note]) => !unknown.includes(note));
    const text = JSON.stringify(Object.fromEntries(notes));
    pair.metadata = { ...pair.metadata, annotations: { ...annotations, [NOTES_ANNOTATION]: text } };
    this.#cluster.log("cluster", `the notes of ${pair.metadata.name} have no ${unknown.join(", ")}`);
  }

  #lookUp(kind: string, prefix: string) {
    return this.#cluster.listKind(kind).find((object) => {
      const { namespace, name } = nameOf(object);
      return `${this.#cluster.isOfSecondReplica(object) ? "second" : namespace}/${name}`.startsWith(prefix);
    });
  }

  #findByPrefix(kind: string, prefix: string) {
    const object = this.#lookUp(kind, prefix);
    return present(object, `a ${kind} ${prefix}`);
  }

  #find(kind: string, name: string) {
    const object = this.#cluster.listKind(kind).find(({ metadata }) => metadata.name === name);
    if (object === undefined) {
      throw new Error(`no ${kind} ${name}`);
    }
    return object;
  }

  async #wait(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 1) {
      this.#cluster.seconds += 1;
      for (const [node, since] of this.#offSince) {
        if (this.#cluster.seconds - since >= NODE_SILENT_SECONDS) {
          this.#cluster.markNotReady(node);
        }
      }
      this.#cluster.runKubeVirt();
      this.#agents.run();
      this.#cluster.reportPolicies();
      this.#cluster.caches.run();
      if (this.#hasOperator) {
        await this.#reconcileAll();
      }
    }
  }

  /** To reconcile every object every second also checks idempotence. */
  async #reconcileAll(): Promise<void> {
    const hasEvents = this.reconcilesEverySecond || this.#cluster.caches.takeEvents();
    for (const { metadata } of this.#cluster.caches.listKind("ProtectedVM")) {
      const key = `${NAMESPACE}/${metadata.name}`;
      if (hasEvents || this.#cluster.seconds >= (this.#requeues.get(key) ?? 0)) {
        await this.#reconcile(key);
      }
    }
  }

  async #reconcile(key: string): Promise<void> {
    for (let restarts = 0; restarts < 100; restarts += 1) {
      try {
        const afterMs = (await this.#reconciler.reconcile(key)) ?? Infinity;
        this.#requeues.set(key, this.#cluster.seconds + afterMs / 1_000);
        return;
      } catch (error) {
        if (!(error instanceof SimulatedCrash)) {
          this.onReconcileError(error);
          this.#requeues.set(key, this.#cluster.seconds + 1);
          return;
        }
        this.#reconciler = this.#createReconciler();
      }
    }
    throw new Error(`${key}: the reconcile did not finish within 100 restarts`);
  }
}

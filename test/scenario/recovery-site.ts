/** The local vault of a simulated cluster, from which guests are recovered, and the pods that fill volumes from it. */
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import type {
  ObservedCopy,
  ObservedRecovery,
  PointListing,
  RecoveryStep,
  FailbackStepResult,
  FailbackStep,
  VaultQueryResult,
  VaultQueryStep,
} from "../../src/cluster/core/guest/recovery-types.ts";
import { TEST_LABEL } from "../../src/recovery/core/plan/recovery-names.ts";
import { present } from "../../src/lib/assert.ts";
import { isJson, type Json, readText } from "../../src/lib/json-merge.ts";
import type { SimulatedCluster } from "./cluster.ts";
import type { StoredGuest, FailbackProgress } from "../../src/replication/core/journal/recovery-spec.ts";
import { mayQueryVault } from "../../src/recovery/core/plan/recovery-consent.ts";

const FILL_SECONDS = 3;
const BOOT_SECONDS = 4;
const FAILBACK_PHASES = ["Sending", "Copying", "Stopping", "Finishing", "Returned"] as const;
const PHASE_SECONDS = 4;
const GIB = 2 ** 30;
const SITE = { host: "vault", port: 7443, tlsSecret: "tls", image: "twinrun:test", pullSecrets: [] };

type RecoveryState = {
  respond?: VaultQueryResult;
  listing?: PointListing;
  returnAnswer?: FailbackStepResult;
  started?: { uid: string; generation: number };
  pinned?: ObservedRecovery["pinned"];
  toldTest?: ObservedRecovery["reportedTest"];
  isolation?: ObservedRecovery["isolation"];
  settings?: ObservedRecovery["settings"];
};

export class SimulatedRecoverySite {
  readonly #cluster: SimulatedCluster;
  readonly #guests: StoredGuest[] = [];
  readonly #known = new Map<string, RecoveryState>();
  readonly #startedAt = new Map<string, number>();
  /** Start time of each failback, by ID. */
  readonly #failbacks = new Map<string, number | "CalledOff">();
  readonly #overtaken = new Set<string>();
  /** The uids of the VMs that were stopped at their sites. */
  readonly superseded: string[] = [];
  /** The volumes that were given to another claim. */
  readonly movedVolumes = new Set<string>();
  /** The entries of the Namespace's annotation twinrun.dev/may-recover. */
  sources: readonly string[] = ["*:shop"];
  /** The entries of its annotation twinrun.dev/recovery-secrets. */
  probeSecrets: readonly string[] = [];
  /** If set, the API server refuses changes of a ProtectedVM's spec by the operator with this message. */
  settingsRefusal: string | undefined;
  /** Replaces the default manifest of the guests that are added. */
  manifest: string | undefined;
  /** A manifest that the site sent after the recovered points. */
  newestManifest: string | undefined;
  isOn = true;
  /** If set, restore pods fail with this message. */
  fillFailure: string | undefined;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  addGuest(name: string, count: number, site = "far"): void {
    const manifest = {
      spec: {
        template: {
          metadata: { labels: { app: "web" } },
          spec: {
            domain: {
              memory: { guest: "1Gi" },
              devices: { disks: [{ name: "system", disk: {} }], interfaces: [{ name: "lan", bridge: {} }] },
            },
            networks: [{ name: "lan", multus: { networkName: "lan" } }],
            volumes: [{ name: "system", persistentVolumeClaim: { claimName: "elsewhere" } }],
          },
        },
      },
    };
    const points = Array.from({ length: count }, (_, index) => ({
      number: count - index,
      at: new Date(this.#cluster.nowMs - index * 60_000).toISOString(),
      kind: "Crash" as const,
      bytes: 1,
    }));
    const nics = [{ mac: "02:00:00:00:00:01", model: "virtio" as const }];
    const disks = [{ id: "ua-system", bus: "virtio" as const }];
    const machine = {
      processors: 1,
      memoryMiB: 1_024,
      firmware: "BIOS" as const,
      chipset: "q35" as const,
      disks,
      nics,
    };
    const guest = { uid: `uid-of-${name}-${site}`, name, machine, manifest: this.manifest ?? JSON.stringify(manifest) };
    this.#guests.push({ guest, site, disks: [{ id: "ua-system", bytes: 10 * GIB }], generation: 0, points });
    this.#cluster.log("vault", `has ${count} points of ${name}`);
  }

  /** The guest's disk has grown by a GiB at its site, and the vault has a point of that. */
  enlarge(name: string): void {
    const index = this.#guests.findIndex(({ guest }) => guest.name === name);
    const stored = present(this.#guests[index], `a guest ${name} at the vault`);
    const newest = present(stored.points[0], "a point");
    const point = { ...newest, number: newest.number + 1, at: this.#cluster.iso() };
    this.#guests[index] = {
      ...stored,
      disks: stored.disks.map(({ id, bytes }) => ({ id, bytes: bytes + GIB })),
      points: [point, ...stored.points],
      earlier: [
        { untilPoint: newest.number, disks: stored.disks, machine: stored.guest.machine },
        ...(stored.earlier ?? []),
      ],
    };
    this.#cluster.log("vault", `has point ${point.number} of ${name}, with a larger disk`);
  }

  observe({ metadata, spec }: ProtectedVm): ObservedRecovery | undefined {
    const template: unknown = spec.virtualMachineTemplate;
    const {
      respond,
      returnAnswer: failbackResult,
      pinned,
      toldTest: reportedTest,
      isolation,
      settings,
    } = this.#getState(metadata.uid);
    const facts: ObservedRecovery = {
      template: isJson(template) ? template : undefined,
      site: SITE,
      response: respond,
      failbackResult,
      pinned,
      reportedTest,
      isolation,
      settings,
      restoredBytes: new Map(),
    };
    return spec.recoverFrom === undefined ? undefined : facts;
  }

  observeCopy({ metadata }: ProtectedVm): ObservedCopy {
    const { listing, pinned } = this.#getState(metadata.uid);
    return { site: SITE, listing, pinned, restoredBytes: new Map() };
  }

  /** Stores a guest of this site. */
  putGuest(stored: StoredGuest): void {
    this.#guests.push(stored);
  }

  #getState(uid = ""): RecoveryState {
    const known = this.#known.get(uid) ?? {};
    this.#known.set(uid, known);
    return known;
  }

  perform(step: RecoveryStep, { metadata }: ProtectedVm): void {
    const known = this.#getState(metadata.uid);
    if (step.tag === "followReturn" || step.tag === "callOffReturn") {
      known.returnAnswer = this.#respondToFailback(step);
    } else if (step.tag === "restoreSettings") {
      known.settings = { refusal: this.settingsRefusal };
      const spec = this.settingsRefusal === undefined ? step.settings : {};
      this.#cluster.patch("ProtectedVM", { namespace: metadata.namespace ?? "", name: metadata.name }, { spec });
    } else {
      this.#recover(step, known);
    }
  }

  #respondToFailback(step: FailbackStep): FailbackStepResult {
    const { tag: asked, id } = step;
    const { nowMs: atMs, seconds } = this.#cluster;
    if (!this.isOn) {
      return { tag: "failed", id, step: asked, atMs, message: "the vault does not answer" };
    }
    const response = { tag: "told", id, step: asked, atMs, vault: { host: "vault", port: 7443 } } as const;
    if (this.#overtaken.has(id)) {
      return { ...response, progress: { phase: "Overtaken", readBytes: 0 } };
    }
    this.#failbacks.set(id, this.#failbacks.get(id) ?? seconds);
    if (asked === "callOffReturn" && this.#findPhase(id) !== "Returned") {
      this.#failbacks.set(id, "CalledOff");
    }
    return { ...response, progress: { phase: this.#findPhase(id), readBytes: 0 } };
  }

  /** Starts the guests elsewhere whose failback is in progress. */
  overtake(): void {
    this.#failbacks.forEach((_, id) => this.#overtaken.add(id));
    this.#cluster.log("vault", "starts the guests that return anew");
  }

  /** Each phase of a failback takes the same time, not counting vault downtime. */
  #findPhase(id: string): FailbackProgress["phase"] {
    const since = this.#failbacks.get(id) ?? "CalledOff";
    return since === "CalledOff"
      ? since
      : (FAILBACK_PHASES[Math.floor((this.#cluster.seconds - since) / PHASE_SECONDS)] ?? "Returned");
  }

  #recover(
    step: Exclude<RecoveryStep, FailbackStep | { readonly tag: "restoreSettings" }>,
    known: RecoveryState,
  ): void {
    const { nowMs } = this.#cluster;
    switch (step.tag) {
      case "askVault":
      case "supersedeSource":
        known.respond = this.isOn
          ? this.#respond(step, known)
          : { tag: "failed", atMs: nowMs, message: "the vault does not answer" };
        return;
      case "listOwnPoints":
        known.listing = this.isOn
          ? {
              tag: "listed",
              task: step.task,
              atMs: nowMs,
              guests: this.#guests.filter(({ guest }) => guest.name === step.guest),
            }
          : { tag: "failed", task: step.task, atMs: nowMs, message: "the vault does not answer" };
        return;
      case "pinPoint":
        known.pinned = { point: step.point, atMs: nowMs };
        this.#cluster.log("vault", `pins point ${step.point}`);
        return;
      case "tellTest":
        known.toldTest = { at: step.test.at, atMs: nowMs, isStored: true };
        this.#cluster.log("vault", `notes the test of point ${step.test.point}: ${step.test.result}`);
        return;
      case "removePod":
        this.#cluster.remove("Pod", { namespace: "twinrun", name: step.name });
        return;
      case "isolate":
        this.#cluster.put({ apiVersion: "networking.k8s.io/v1", kind: "NetworkPolicy", metadata: step.name });
        known.isolation = { tag: "closed" };
        return;
      case "removeIsolation":
        this.#cluster.remove("NetworkPolicy", step.name);
        return;
      case "moveVolume":
        this.movedVolumes.add(step.volume);
        return;
      case "readFilledBytes":
        return;
    }
  }

  #respond(step: VaultQueryStep, known: RecoveryState): VaultQueryResult {
    const { sources, probeSecrets, newestManifest } = this;
    const { uid, point } = step;
    const isAllowed = mayQueryVault(sources, step);
    if (isAllowed && step.tag === "supersedeSource") {
      known.started ??= this.#supersede(step);
    }
    const later = point === undefined && newestManifest !== undefined ? { manifest: newestManifest } : {};
    const guests = this.#guests
      .filter(({ guest }) => isAllowed && guest.name === step.guest && (uid ?? guest.uid) === guest.uid)
      .map((stored) => ({ ...stored, guest: { ...stored.guest, ...later } }));
    return {
      tag: "listed",
      atMs: this.#cluster.nowMs,
      guests,
      sources,
      probeSecrets,
      uid,
      point,
      started: known.started,
    };
  }

  /** In a planned move the source sends its last point before the vault agrees. */
  #supersede(step: Extract<RecoveryStep, { readonly tag: "supersedeSource" }>): { uid: string; generation: number } {
    const index = this.#guests.findIndex(({ guest }) => guest.uid === step.uid);
    const stored = this.#guests[index];
    const [newest] = stored?.points ?? [];
    if (step.isPlanned && stored !== undefined && newest !== undefined && stored.generation === 0) {
      const last = { ...newest, number: newest.number + 1, at: this.#cluster.iso() };
      this.#guests[index] = { ...stored, generation: 1, points: [last, ...stored.points] };
      this.#cluster.log("vault", `${stored.site} stops ${step.guest}, and sends point ${last.number}`);
    }
    this.#cluster.log("vault", `${step.guest} runs here from now on: ${step.reason}`);
    this.superseded.push(step.uid);
    return { uid: step.uid, generation: 1 };
  }

  /** Once a second. */
  run(): void {
    this.#delayFailbacks();
    for (const pod of this.#cluster.listKind("Pod")) {
      if (pod.metadata.labels?.["app.kubernetes.io/component"] === "recovery" && pod.status === undefined) {
        this.#fill(pod);
      }
    }
    for (const vmi of this.#cluster.listKind("VirtualMachineInstance")) {
      const isTest = vmi.metadata.labels?.[TEST_LABEL] !== undefined;
      const ageMs = this.#cluster.nowMs - Date.parse(vmi.metadata.creationTimestamp ?? "");
      if (isTest && readText(vmi.status, "phase") === "Running" && ageMs >= BOOT_SECONDS * 1_000) {
        const conditions = [{ type: "AgentConnected", status: "True" }];
        const { namespace = "", name } = vmi.metadata;
        this.#cluster.setStatus("VirtualMachineInstance", { namespace, name }, { conditions });
      }
    }
  }

  #delayFailbacks(): void {
    for (const [id, since] of this.#failbacks) {
      this.#failbacks.set(id, this.isOn || since === "CalledOff" ? since : since + 1);
    }
  }

  #fill(pod: {
    metadata: { name: string; namespace?: string | undefined; uid?: string | undefined };
    status?: Json;
  }): void {
    const { name, namespace = "", uid = "" } = pod.metadata;
    const startedAt = this.#startedAt.get(uid) ?? this.#cluster.seconds;
    this.#startedAt.set(uid, startedAt);
    const claim = this.#cluster.get("PersistentVolumeClaim", { namespace, name });
    if (claim !== undefined && this.#cluster.seconds - startedAt >= FILL_SECONDS) {
      claim.spec = { ...claim.spec, volumeName: `volume-of-${name}` };
      const message = this.fillFailure;
      const terminated = { exitCode: message === undefined ? 0 : 1, message, finishedAt: this.#cluster.iso() };
      pod.status = { containerStatuses: [{ name: "volume", state: { terminated } }] };
      const bytes = Number(/"--bytes","([0-9]+)"/.exec(JSON.stringify(pod))?.[1]);
      this.#cluster.log(
        "pod",
        message === undefined ? `has filled ${name} with ${bytes / GIB} GiB` : `${name} fails: ${message}`,
      );
    }
  }
}

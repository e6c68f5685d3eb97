/**
 * Shared setup of the demo chapters that use `make lab`: a protected Debian VM with PostgreSQL and Redis, clients that
 * verify every reply, and a results table. A running lab is reused and left as it was.
 *
 * Every command is run exactly as printed, so that users can repeat it.
 */
import { writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { stringify } from "yaml";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { present } from "../../src/lib/assert.ts";
import type { KubeObject } from "../../src/platform/kube/kube-object.ts";
import { buildProtectedGuest, type ManifestOptions } from "../e2e/guest-manifests.ts";
import { Installation, tenantNamespace } from "../e2e/platform.ts";
import { type Client, startClient } from "../lab/clients/client-process.ts";
import { type PgbenchResult, runPgbench, waitForPostgres } from "../lab/clients/pgbench.ts";
import { LabClient } from "../lab/kubernetes/lab-client.ts";
import { findLab, labDirectory, type LabFacts, type LabLayout } from "../lab/kubernetes/lab-socket.ts";
import {
  findLongestWait,
  stopWitnesses,
  sumVerdicts,
  waitForReplies,
  type Witness,
  type WitnessResult,
} from "../lab/load.ts";
import {
  type Check,
  checkClients,
  createAbortedCheck,
  checkPgbench,
  concludeDemo,
  concludeOnSignal,
} from "./checks.ts";
import { Narrator } from "./narrator.ts";
import { Shell } from "./shell.ts";
import { SilenceProbe } from "./silence-probe.ts";
import { formatProtectedVmDeletion } from "./deletion-command.ts";

export const guest = "shop";
export const address = "10.77.0.61";
const root = join(import.meta.dirname, "../..");
const readyMsMax = 300_000;
/** From kernel start until PostgreSQL is ready. */
const bootMsMax = 900_000;
const bootProgressIntervalMs = 30_000;
const moveMsMax = 60_000;
/** Timeout after which a client counts a reply as lost; far longer than any takeover. */
const stallMs = 120_000;
/** The load leaves an emulated VM idle time, as a production VM has; otherwise clients mostly wait for each other. */
const thinkMs = 500;
const pgbenchRate = 2;
/** More than a client can have in flight or unreported, so that they prove a running VM. */
const repliesCountMin = 40;
/** Shortest wait that clients record. */
const gapMs = 50;
export const inLab = (name: string): string => relative(root, join(labDirectory, name));

/** A row of the results table. */
export type Row = readonly [name: string, value: string];

/** An injected fault or operation to which client waits are attributed. */
type Incident = { readonly description: string; readonly atMs: number };

export class ClusterDemo {
  readonly narrator: Narrator;
  readonly shell: Shell;
  readonly cluster: Installation;
  /** The host that runs the clients. */
  readonly client: LabClient;
  readonly #incidents: Incident[] = [];
  readonly #rows: Row[] = [];
  #witnesses: Witness[] = [];
  #pgbench: Promise<PgbenchResult> | undefined;
  #probe: SilenceProbe | undefined;
  /** When the clients had connected and warmed up. */
  #steadySinceMs = 0;

  constructor({ kubeconfigPath, clientNamespace }: LabFacts, narrator: Narrator, shell: Shell) {
    this.narrator = narrator;
    this.shell = shell;
    this.cluster = new Installation(kubeconfigPath);
    this.client = new LabClient(clientNamespace);
  }

  /** Writes the objects to a manifest and applies it, as a user would. */
  async apply(file: string, ...objects: readonly KubeObject[]): Promise<void> {
    writeFileSync(join(labDirectory, file), objects.map((object) => stringify(object)).join("---\n"));
    await this.shell.show(`kubectl apply --filename ${inLab(file)}`);
  }

  /** Resolves when the guest is protected and PostgreSQL responds. */
  async protect(
    placement: ManifestOptions["placement"] = { nodes: ["node-a", "node-b"] },
    overrides: Pick<ManifestOptions, "mode" | "isVerbose" | "hasDefaultIsolation"> = {},
  ): Promise<void> {
    this.narrator.announce("Create a protected VM with PostgreSQL");
    const startedAtMs = Date.now();
    await this.apply(
      "demo.yaml",
      buildProtectedGuest({ name: guest, kind: "debian", address, placement, ...overrides }),
    );
    await this.shell.show(
      `kubectl wait protectedvm/${guest} --namespace ${tenantNamespace} --for condition=Ready --timeout ${readyMsMax / 1000}s`,
    );
    const seconds = ((Date.now() - startedAtMs) / 1000).toFixed(1);
    this.#rows.push(["apply to protected", `${seconds} s`]);
    await this.shell.show("kubectl get protectedvms,vmi --all-namespaces");
    this.narrator.log(`protected after ${seconds} s; the guest OS is still booting`);
    await this.waitForDatabase();
    this.narrator.log("PostgreSQL is ready");
  }

  /** Prints progress periodically, because a guest boots slowly on a busy host. */
  async waitForDatabase(): Promise<void> {
    const startedAtMs = Date.now();
    const ticker = setInterval(() => {
      this.narrator.log(`still waiting for PostgreSQL after ${Math.round((Date.now() - startedAtMs) / 1000)} s`);
    }, bootProgressIntervalMs);
    try {
      await waitForPostgres(this.client, address, bootMsMax);
    } finally {
      clearInterval(ticker);
    }
  }

  /** Starts a client that commits continuously on each connection and finally verifies all acknowledged rows. */
  startLedger(stallMs: number): Client {
    const base = { host: address, connectionsCount: 4, thinkMs: 50, stallMs, firstConnection: 2000 };
    // The rows are verified once PostgreSQL is back.
    const options = { ...base, connectTimeoutMs: bootMsMax };
    return startClient(this.client, "ledger", options);
  }

  /** The clients never reconnect. */
  async startClients(pgbenchSeconds: number): Promise<void> {
    const client = this.client;
    const base = { host: address, connectionsCount: 4, thinkMs, gapMs, stallMs };
    const redis = { ...base, mode: "increment" as const, session: `witness-${Date.now()}` };
    this.#witnesses = [
      { name: "synced requests", guest, client: startClient(client, "counted", base) },
      { name: "redis increments", guest, client: startClient(client, "redis", redis) },
      { name: "postgres ledger", guest, client: startClient(client, "ledger", { ...base, firstConnection: 1000 }) },
    ];
    this.narrator.announce("Start pgbench with two clients, and three more clients that verify every reply");
    this.#probe = new SilenceProbe(client, address);
    const started = Promise.withResolvers<unknown>();
    const load = { host: address, clientsCount: 2, rate: pgbenchRate, durationSeconds: pgbenchSeconds };
    this.#pgbench = runPgbench(client, { ...load, onProgress: started.resolve });
    await Promise.race([started.promise, this.#pgbench]);
    await sleep(4_000);
    this.#steadySinceMs = Date.now();
    await sleep(6_000);
  }

  /** Waits until every client has had further replies. It needs no API server. */
  async waitForReplies(): Promise<void> {
    await Promise.all(this.#witnesses.map((witness) => waitForReplies([witness], repliesCountMin, stallMs)));
  }

  /** Returns the ProtectedVM once it is Ready. */
  readReady(): Promise<ProtectedVm> {
    return this.cluster.waitUntilReady(guest, readyMsMax);
  }

  /** Returns the primary's node. */
  async findPrimary(): Promise<string> {
    return (await this.readReady()).status?.primary?.node ?? "";
  }

  async waitForMove(from: string): Promise<ProtectedVm> {
    return this.cluster.waitForProtectedVm(
      guest,
      ({ status }) => status?.lastFailover !== undefined && status.primary?.node !== from,
      moveMsMax,
    );
  }

  /** Attributes subsequent client waits to this incident. */
  recordIncident(description: string): void {
    this.#incidents.push({ description, atMs: Date.now() });
  }

  addRow(...row: Row): void {
    this.#rows.push(row);
  }

  /** Stops the clients, prints their results and checks them. */
  async evaluate(): Promise<readonly Check[]> {
    this.narrator.announce("Wait for pgbench, then stop the clients and verify all acknowledged data");
    const pgbench = await present(this.#pgbench, "pgbench");
    const { lostCount, transactionsCount, sumsAgree, tps } = pgbench;
    const endMs = Date.now();
    const results = await stopWitnesses(this.#witnesses);
    const verdicts = sumVerdicts(results);
    this.narrator.table("What the clients saw", [
      ["connections opened / survived", `${verdicts.connections} / ${verdicts.survived}`],
      ["replies, each checked", String(verdicts.replies)],
      ["lost / duplicated / reordered", `${verdicts.lost} / ${verdicts.duplicated} / ${verdicts.reordered}`],
      ["connections broken / wrong replies", `${verdicts.broken} / ${verdicts.wrong}`],
      ...this.#listWaits(results, endMs),
      [
        "pgbench transactions lost",
        `${lostCount} of ${transactionsCount}, ${tps.toFixed(1)} /s (target ${pgbenchRate})`,
      ],
      ["accounts, tellers, branches, history", sumsAgree ? "agree" : "DISAGREE"],
      ...this.#rows,
    ]);
    return [checkClients(verdicts), checkPgbench("during the faults", pgbench)];
  }

  #listWaits(results: readonly WitnessResult[], endMs: number): readonly Row[] {
    const probe = present(this.#probe, "the probe");
    const formatWait = (ms: number): string => (ms < gapMs ? `under ${gapMs} ms` : `${ms.toFixed(0)} ms`);
    const faultAtMs = this.#incidents[0]?.atMs ?? endMs;
    const waitsBefore = results
      .flatMap(({ result }) => result.gaps)
      .filter(({ startedAtMs, ms }) => startedAtMs >= this.#steadySinceMs && startedAtMs + ms < faultAtMs)
      .map(({ ms }) => ms);
    return [
      ["longest wait for a reply: before the fault", formatWait(Math.max(0, ...waitsBefore))],
      ...this.#incidents.flatMap(({ description, atMs }, index): Row[] => {
        const untilMs = this.#incidents[index + 1]?.atMs ?? endMs;
        return [
          [`longest wait for a reply: ${description}`, formatWait(findLongestWait(results, guest, atMs, untilMs))],
          [`longest silence of the VM: ${description}`, `${probe.findLongestSilence(atMs, untilMs)} ms`],
        ];
      }),
    ];
  }

  close(): void {
    this.#probe?.stop();
    this.cluster.cluster.close();
  }
}

const labStarts: Readonly<Record<LabLayout, { readonly headline: string; readonly command: string }>> = {
  "three-nodes": {
    headline: "Start three nodes with a KubeVirt stand-in, and install the Twinrun chart",
    command: "make lab",
  },
  "two-servers": {
    headline: "Start two servers, of which node-a is the control plane; install the Twinrun chart and join a witness",
    command: "make lab LAYOUT=two-servers",
  },
  "witness-node": {
    headline: "Start two servers that each have a control plane, and a witness node; install the Twinrun chart",
    command: "make lab LAYOUT=witness-node",
  },
};

export const deleteGuestCommand = formatProtectedVmDeletion(tenantNamespace, guest);

/**
 * Runs a chapter on the lab. Reports a failed check or aborted step and sets exit status 1. `cleanupCommand` removes the
 * chapter's guests from a lab that was already running.
 */
export async function runChapter(
  run: (demo: ClusterDemo) => Promise<readonly Check[]>,
  cleanupCommand = deleteGuestCommand,
  layout: LabLayout = "three-nodes",
): Promise<void> {
  const narrator = new Narrator();
  const shell = new Shell(narrator, inLab("env"));
  const running = await findLab();
  /** Removes everything except a lab that was already running. `make lab` rejects one of another layout. */
  const cleanUp = async (): Promise<void> => {
    if (running === undefined || running.layout === layout) {
      narrator.announce("Clean up");
      await shell.show(running === undefined ? "make lab-down" : cleanupCommand);
    }
  };
  let cleanup: Promise<void> | undefined;
  const stopped = concludeOnSignal(narrator, () => (cleanup ??= cleanUp()));
  let checks: readonly Check[] = [];
  try {
    narrator.announce(labStarts[layout].headline);
    await shell.show(labStarts[layout].command);
    narrator.log(`$ . ${inLab("env")}`);
    const demo = new ClusterDemo(present(await findLab(), "a running lab"), narrator, shell);
    try {
      checks = await run(demo);
    } finally {
      demo.close();
    }
  } catch (cause) {
    checks = [createAbortedCheck(narrator.step, cause)];
  } finally {
    await (cleanup ??= cleanUp());
  }
  if (!stopped.aborted) {
    process.exitCode = concludeDemo(narrator, checks);
  }
}

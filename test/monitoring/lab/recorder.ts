/** Collects rounds as the operator does, from the product's prober and from both agents, and writes them to a recording. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { NodeStats } from "../../../src/monitoring/api/node-stats.ts";
import type { ProbeAssignment } from "../../../src/monitoring/api/prober-protocol.ts";
import { ROUND_MS } from "../../../src/monitoring/core/slowdown/monitoring-round.ts";
import { readAgentStats } from "../../lab/agent-client.ts";
import type { Cluster } from "../../lab/cluster.ts";
import { pairHosts } from "../../lab/placement.ts";
import type { ClientsResponse, ClientsRequest, Service } from "./clients.ts";
import { type MonitoredGuest, NODE_ADDRESS } from "./pairs.ts";
import { type GuestRound, type Machine, type Mark, type RecordedRound, RecordingWriter } from "./recording.ts";

export type RecorderOptions = {
  readonly path: string;
  readonly machine: Machine;
  readonly cluster: Cluster;
  readonly guests: readonly MonitoredGuest[];
  readonly everyMs: number;
  /** The service that simulated users call; undefined if there are none. */
  readonly users: Service | undefined;
};

export class Recorder {
  readonly #options: RecorderOptions;
  readonly #writer: RecordingWriter;
  readonly #clients: ChildProcess;
  readonly #clientsEnded = new AbortController();
  readonly #assignment: ProbeAssignment;
  readonly #collecting: Promise<void>;
  readonly #rounds: RecordedRound[] = [];
  #isClosing = false;

  /** Begins to record at once. */
  constructor(options: RecorderOptions) {
    const { path, machine, cluster, guests } = options;
    this.#options = options;
    const recorded = guests.map(({ name, mode, spec, volumes = {} }) => ({ name, mode, spec, volumes }));
    this.#writer = new RecordingWriter(path, { kind: "head", machine, guests: recorded });
    const targets = guests.flatMap(({ name, spec, placed: { address } }) =>
      (spec.probes ?? []).map((probe) => ({ id: `${name}/${probe.name}`, address, probe })),
    );
    this.#assignment = { targets, paths: [NODE_ADDRESS] };
    const program = new URL("clients.ts", import.meta.url).pathname;
    this.#clients = cluster.lab.spawn("c", [process.execPath, program], {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
    });
    this.#clients.once("exit", () => {
      this.#clientsEnded.abort(new Error("the clients have exited; see their output"));
    });
    this.#collecting = this.#collect();
    this.#collecting.catch(() => undefined); // The failure is thrown by watch and by close.
  }

  /** Waits for `ms`, and returns the rounds of that time. Throws if rounds cannot be collected any more. */
  async watch(ms: number): Promise<readonly RecordedRound[]> {
    this.#rounds.length = 0;
    await Promise.race([sleep(ms, undefined, { ref: false }), this.#collecting]);
    return this.#rounds.splice(0);
  }

  mark(mark: Omit<Mark, "kind" | "atMs">): void {
    this.#writer.write({ kind: "mark", atMs: Date.now(), ...mark });
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    try {
      await this.#collecting;
    } finally {
      this.#clients.kill("SIGKILL");
      await this.#writer.close();
    }
  }

  async #collect(): Promise<void> {
    const { everyMs } = this.#options;
    for (let count = 1; !this.#isClosing; count += 1) {
      const due = sleep(everyMs);
      const round = await this.#collectRound();
      this.#writer.write(round);
      this.#rounds.push(round);
      if ((count * everyMs) % ROUND_MS === 0) {
        this.#writer.flush();
      }
      await due;
    }
  }

  async #collectRound(): Promise<RecordedRound> {
    const { cluster, guests } = this.#options;
    const names = guests.map(({ name }) => name);
    const [report, ...responses] = await Promise.all([
      this.#queryClients(),
      ...pairHosts.map((host) => readAgentStats(cluster.lab.runDirectory(host), names)),
    ]);
    const nodes = responses.filter((response) => response !== undefined);
    const rounds = guests.map((guest) => [guest.name, this.#describe(guest, report, nodes)] as const);
    return { kind: "round", atMs: Date.now(), guests: Object.fromEntries(rounds), nodes };
  }

  async #queryClients(): Promise<ClientsResponse> {
    const { signal } = this.#clientsEnded;
    signal.throwIfAborted();
    this.#clients.send({ order: this.#assignment, users: this.#options.users } satisfies ClientsRequest);
    const [report] = (await once(this.#clients, "message", { signal })) as [ClientsResponse];
    return report;
  }

  #describe(guest: MonitoredGuest, { results, usersMs }: ClientsResponse, nodes: readonly NodeStats[]): GuestRound {
    const probes = (guest.spec.probes ?? []).map(({ name }) => {
      const target = results.targets.find(({ id }) => id === `${guest.name}/${name}`);
      return [name, target?.samples ?? []] as const;
    });
    const pathMs = results.paths.flatMap(({ roundTripsMs }) => roundTripsMs);
    const sides = nodes.flatMap((node) => node.guests).filter((side) => side.guest === guest.name);
    return {
      probed: { probes: Object.fromEntries(probes), services: {}, pathMs, own: results.own },
      isInSync: ["protected", "holding"].every((state) => sides.some((side) => side.state === state)),
      usersMs: this.#options.users?.host === guest.placed.address ? usersMs : [],
    };
  }
}

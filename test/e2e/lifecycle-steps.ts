/** Routine operations on protected VMs, shared by `make demo CHAPTER=operations` and long/lifecycle.test.ts. */
import { setTimeout as sleep } from "node:timers/promises";
import { isTrue } from "../../src/api/conditions.ts";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { type Json, mergeJson, readObjects, readText } from "../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import type { Check } from "../demo/checks.ts";
import { type Client, startClient } from "../lab/clients/client-process.ts";
import { waitForPostgres } from "../lab/clients/pgbench.ts";
import { findMissingInImage } from "../lab/clients/synced-disk.ts";
import { formatDial, sendGuestCommand } from "../lab/guest-commands.ts";
import { guestPorts } from "../lab/guests.ts";
import type { LabClient } from "../lab/kubernetes/lab-client.ts";
import { buildProtectedGuest } from "./guest-manifests.ts";
import { HOST_VAULT_POLICY } from "./host-vault.ts";
import { type Installation, isReady, systemNamespace } from "./platform.ts";
import { diskOf } from "./side-files.ts";
import { waitUntil } from "./wait-until.ts";

export type LifecycleLab = {
  readonly installation: Installation;
  readonly client: Pick<LabClient, "spawn" | "execute">;
  readonly apply: (object: KubeObject) => Promise<unknown>;
  /** Runs `kubectl twinrun` in the tenant's namespace. */
  readonly twinrun: (line: string) => Promise<unknown>;
  readonly setPower: (node: string, state: "on" | "off") => Promise<unknown>;
  readonly announce: (step: string) => void;
  readonly log: (line: string) => void;
};

const GIB = 2 ** 30;
const TIMEOUT_MS = 600_000;
/** Longer than an owner waits for its standby before it boots. */
const OBSERVATION_MS = 15_000;
const nodes = ["node-a", "node-b"];
/** Detection time is not shown here, and a busy host must not cause a false fault. */
const common = { placement: { nodes }, detectionTimeoutMs: 5_000 };
/** With panic=0 a kernel panic is a hang. */
const till = {
  ...common,
  name: "till",
  kind: "busybox",
  address: "10.77.0.62",
  diskBytes: GIB,
  graceSeconds: 60,
  role: "panic=0",
} as const;
const database = { ...common, name: "shop", kind: "debian", address: "10.77.0.61", mode: "HighAvailability" } as const;

export class LifecycleSteps {
  readonly #lab: LifecycleLab;
  /** The number of acknowledged writes on each connection so far. */
  readonly #acknowledged: number[] = [];

  constructor(lab: LifecycleLab) {
    this.#lab = lab;
  }

  async growDisk(): Promise<readonly Check[]> {
    const { announce, apply, twinrun } = this.#lab;
    announce("Create a protected VM with a disk of 1 GiB, and start a counting client");
    await apply(buildProtectedGuest(till));
    await this.#waitUntilProtected();
    const client = await this.#startCounting();
    const before = await this.#readLastSector(2 * GIB);
    announce("Grow the disk to 2 GiB, then fail the VM over");
    await twinrun("resize till --disk disk=2Gi");
    await this.#waitUntilProtected();
    await twinrun("failover till --yes");
    await waitForReplies(client);
    const { status } = await this.#waitUntilProtected();
    const after = await this.#readLastSector(2 * GIB);
    return [
      {
        description: "after the failover the guest OS reads the last sector of 2 GiB, which it could not before",
        isMet: before === 0 && after === 512 && status?.primary?.node === "node-b",
        observed: `${before} bytes before, ${after} bytes on ${status?.primary?.node ?? "no node"}`,
      },
      await this.#stopCounting(client, "during the resize and the failover"),
    ];
  }

  async resetHungGuest(): Promise<readonly Check[]> {
    const { announce, client, twinrun } = this.#lab;
    announce("Hang the guest OS with a kernel panic, and reset the VM");
    await sendGuestCommand(client, till, "panic");
    const isHung = !(await this.#isReachable());
    await twinrun("reset till --yes");
    return [
      { description: "the hung VM does not respond", isMet: isHung, observed: isHung ? "no response" : "it responds" },
      ...(await this.#checkBoot("after the reset")),
    ];
  }

  async stopAndRebootNodes(): Promise<readonly Check[]> {
    const { announce, installation, setPower, twinrun } = this.#lab;
    announce("Stop the VM, and reboot both of its nodes");
    await twinrun("stop till --yes");
    const stoppedAtMs = Date.now();
    for (const state of ["off", "on"] as const) {
      for (const node of nodes) {
        await setPower(node, state);
      }
    }
    await this.#waitForTwinrun(stoppedAtMs);
    await sleep(OBSERVATION_MS);
    await twinrun("status till");
    const phase = (await installation.readProtectedVm(till.name))?.status?.power?.phase;
    const isReachable = await this.#isReachable();
    announce("Start the VM");
    await twinrun("start till");
    return [
      {
        description: "the VM stays stopped when both nodes reboot",
        isMet: phase === "Stopped" && !isReachable,
        observed: `${phase ?? "not stopped"}, ${isReachable ? "reachable" : "unreachable"}`,
      },
      ...(await this.#checkBoot("after the start")),
    ];
  }

  /** Needs the vault of host-vault.ts. */
  async restoreDroppedTable(): Promise<readonly Check[]> {
    const { announce, apply, client, installation, twinrun } = this.#lab;
    announce("Create a protected VM with PostgreSQL that sends recovery points to a vault");
    const policy = { spec: { disasterRecovery: { policyRef: { name: HOST_VAULT_POLICY } } } };
    await apply(mergeJson(buildProtectedGuest(database), policy) as unknown as KubeObject);
    const hasPoints = (vm: ProtectedVm): boolean => isReady(vm) && isTrue(vm.status?.conditions, "RecoveryPointFresh");
    await installation.waitForProtectedVm(database.name, hasPoints, TIMEOUT_MS);
    await waitForPostgres(client, database.address, TIMEOUT_MS);
    announce("Fill a table, take a snapshot, and drop the table");
    await this.#query("create table orders as select generate_series(1, 1000) as number");
    await twinrun("snapshot shop before-patch");
    await this.#query("drop table orders");
    announce("Restore the snapshot");
    await twinrun("restore shop before-patch --yes");
    await waitForPostgres(client, database.address, TIMEOUT_MS);
    const rows = await this.#query("select count(*), sum(number) from orders");
    await twinrun("snapshot shop --list");
    await installation.waitUntilReady(database.name, TIMEOUT_MS);
    return [
      { description: "the dropped table is back with all its rows", isMet: rows === "1000|500500", observed: rows },
    ];
  }

  #waitUntilProtected(): Promise<ProtectedVm> {
    return this.#lab.installation.waitUntilReady(till.name, TIMEOUT_MS);
  }

  /** The status of a pod stays Ready for a while after its node has lost power. */
  async #waitForTwinrun(stoppedAtMs: number): Promise<void> {
    const { cluster } = this.#lab.installation;
    const isRestarted = (container: Json): boolean =>
      container["ready"] === true &&
      Date.parse(readText(container, "state", "running", "startedAt") ?? "") > stoppedAtMs;
    await waitUntil("both agents run again", async () => {
      const scope = { namespace: systemNamespace, labelSelector: "app.kubernetes.io/component=agent" };
      const { items } = await cluster.list(kindOf("v1", "Pod"), scope);
      return (
        items.filter((pod) => readObjects(pod, "status", "containerStatuses").some(isRestarted)).length >= nodes.length
      );
    });
    const nowMs = Date.now();
    await waitUntil("an operator leads", async () => {
      const ref = {
        kind: kindOf("coordination.k8s.io/v1", "Lease"),
        namespace: systemNamespace,
        name: "twinrun-operator",
      };
      return Date.parse(readText(await cluster.read(ref), "spec", "renewTime") ?? "") > nowMs;
    });
  }

  async #startCounting(): Promise<Client> {
    const client = startClient(this.#lab.client, "counted", {
      host: till.address,
      connectionsCount: 1,
      firstConnection: this.#acknowledged.length,
      thinkMs: 50,
      stallMs: TIMEOUT_MS,
      connectTimeoutMs: TIMEOUT_MS,
    });
    await waitForReplies(client);
    return client;
  }

  async #stopCounting(client: Client, when: string): Promise<Check> {
    const { faults, repliesCount, acknowledged } = await client.stop();
    this.#acknowledged.push(...acknowledged);
    return {
      description: `the client gets every reply once and in order on one connection ${when}`,
      isMet: faults.length === 0 && repliesCount > 0,
      observed: [`${repliesCount} replies`, ...faults.map(({ detail }) => detail)].join("; "),
    };
  }

  async #checkBoot(when: string): Promise<readonly Check[]> {
    const replies = await this.#stopCounting(await this.#startCounting(), when);
    const { status } = await this.#waitUntilProtected();
    const disk = diskOf(status?.guest ?? "", status?.primary?.node ?? "");
    const missing = this.#acknowledged.flatMap(
      (count, connection) => findMissingInImage([disk], connection, count) ?? [],
    );
    const observed = missing.length === 0 ? `${this.#acknowledged.join(" + ")} writes` : JSON.stringify(missing);
    return [
      replies,
      { description: `the disk has every acknowledged write ${when}`, isMet: missing.length === 0, observed },
    ];
  }

  #isReachable(): Promise<boolean> {
    const connect = ["timeout", "5", "bash", "-c", `true <>/dev/tcp/${till.address}/${guestPorts.echo}`];
    return this.#lab.client.execute("c", connect).then(
      () => true,
      () => false,
    );
  }

  /** Returns the number of bytes that the guest OS gets. */
  async #readLastSector(diskBytes: number): Promise<number> {
    const script = `${formatDial(till.address, guestPorts.sectors)}; echo vda ${diskBytes / 512 - 1} 1 >&3; wc -c <&3`;
    return Number(await this.#lab.client.execute("c", ["timeout", String(TIMEOUT_MS / 1_000), "bash", "-c", script]));
  }

  async #query(sql: string): Promise<string> {
    const command = [
      "psql",
      "-h",
      database.address,
      "-U",
      "lab",
      "-d",
      "lab",
      "--no-align",
      "--tuples-only",
      "--command",
      sql,
    ];
    const result = (await this.#lab.client.execute("c", command)).trim();
    this.#lab.log(`lab=# ${sql}; -- ${result}`);
    return result;
  }
}

async function waitForReplies(client: Client): Promise<void> {
  const count = client.progress.repliesCount + 30;
  await waitUntil(
    "the client gets replies",
    () => client.progress.repliesCount >= count || client.progress.faultsCount > 0,
  );
}

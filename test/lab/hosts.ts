/**
 * The lab: hosts A and B, a quorum host Q and a client C, each a network namespace of this run, joined by a switch namespace.
 *
 *            guest        10.77.0.0/24   guests, C         (A and B bridge their taps into it; they have no address there)
 *            replication1 10.77.1.0/24   A, B
 *            replication2 10.77.2.0/24   A, B
 *            management   10.77.3.0/24   A, B, Q
 *
 * Every network is a bridge in the switch namespace, so that cutting one is silent: the port stops forwarding, nobody sees a
 * carrier go, no RST and no FIN gets out, exactly like a dead switch in between. Powering a host off cuts its ports first, then
 * kills everything in it and deletes the namespace with all its sockets: the dead host's kernel never sends another byte, and
 * the host that comes back knows nothing of its old connections. Its disk directory is kept, and its run directory is removed.
 * With `volatileCaches`, A and B also lose every write that was not synced (host-storage.ts), and return with a new boot ID.
 *
 * Nothing stays behind. A lab ends with `destroy`, on a signal as well; a lab whose process was killed with -9 is removed by
 * the next one that starts (or `node test/lab/hosts.ts clean`), which finds its state file and sees that its process is gone.
 */
import { spawn, spawnSync, type ChildProcess, type StdioOptions } from "node:child_process";
import { randomUUID } from "node:crypto";
import {
  existsSync,
  globSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { Failure } from "../../src/lib/failure.ts";
import { collectOutput } from "./command-output.ts";
import type { HostStorage } from "./host-storage.ts";
import { deleteNamespace, listNamespaceProcesses, stopNamespaceProcesses } from "./namespace-processes.ts";
import { addHostFirewall } from "./host-firewall.ts";

export type HostName = "a" | "b" | "q" | "c";
export type NetworkName = "guest" | "replication1" | "replication2" | "management";

export class LabFailure extends Failure<
  { readonly code: "LabNotPossible" } | { readonly code: "LabCommandFailed"; readonly command: string }
> {}

const hostNames: readonly HostName[] = ["a", "b", "q", "c"];

const members: Readonly<Record<NetworkName, readonly HostName[]>> = {
  guest: ["a", "b", "c"],
  replication1: ["a", "b"],
  replication2: ["a", "b"],
  management: ["a", "b", "q"],
};
const networkNames = Object.keys(members) as readonly NetworkName[];

const subnet: Readonly<Record<NetworkName, number>> = { guest: 0, replication1: 1, replication2: 2, management: 3 };
const hostNumber: Readonly<Record<HostName, number>> = { a: 1, b: 2, q: 3, c: 4 };

/** Interface names are limited to 15 characters, and need no prefix in a private namespace. */
export const deviceName: Readonly<Record<NetworkName, string>> = {
  guest: "guest",
  replication1: "repl1",
  replication2: "repl2",
  management: "mgmt",
};
const guestBridge = "br-guest";

/** The address of `host` in `network`. A and B have no address in the guest network. */
export function addressOf(host: HostName, network: NetworkName): string {
  assert(members[network].includes(host), `host ${host} is not in the ${network} network`);
  return `10.77.${subnet[network]}.${hostNumber[host]}`;
}

/** The address of guest number `index` (from 0) in the guest network. */
export const guestAddress = (index: number): string => `10.77.0.${10 + index}`;

/** A locally administered MAC for NIC `nic` of guest number `index`; the same on both hosts. */
export const guestMac = (index: number, nic: number): string => `52:54:00:77:${hexByte(nic)}:${hexByte(10 + index)}`;

const hexByte = (value: number): string => value.toString(16).padStart(2, "0");

// Resource records, which let a later run clean up.

/** Network namespaces, with every process in them, directories, and control groups (v1, by their name in every hierarchy). */
type LabResources = {
  readonly namespaces: readonly string[];
  readonly directories: readonly string[];
  readonly controlGroups?: readonly string[];
};

export type LabRecord = LabResources & { readonly id: string; readonly pid: number; readonly startTime: string };

const recordsPath = "/tmp";
const recordPath = (id: string): string => join(recordsPath, `twinrun-lab-${id}.json`);

/** Base of the hosts' run directories: tmpfs, if available. */
export const volatileBase = existsSync("/dev/shm") ? "/dev/shm" : "/tmp";

export type LabOptions = {
  /** Disks of the hosts go here, several GiB (sparse). */
  readonly diskBase?: string;
  readonly log?: (line: string) => void;
  /** Paths of the cgroups that the run will create. They are removed with the lab. */
  readonly controlGroups?: readonly string[];
  /** Distinguishes labs that one process has at the same time. */
  readonly idSuffix?: `_${string}`;
  /** A power loss of A or B drops what was not synced. TWINRUN_VOLATILE_CACHES=1 makes this the default. */
  readonly volatileCaches?: boolean | undefined;
};

export type SpawnOptions = {
  readonly stdio?: StdioOptions;
  readonly environment?: Readonly<Record<string, string>>;
};

/**
 * One lab. Create with {@link createLab}, or better run inside {@link withLab}, which destroys it however the body ends.
 */
export class Lab {
  readonly id: string;
  readonly #record: LabRecord;
  /** The number of queues of each tap. */
  readonly #taps = new Map<HostName, Map<string, number>>();
  readonly #poweredOff = new Set<HostName>();
  readonly #storages = new Map<HostName, HostStorage>();
  #destruction: Promise<void> | undefined;

  constructor(record: LabRecord) {
    this.id = record.id;
    this.#record = record;
  }

  get isDestroyed(): boolean {
    return this.#destruction !== undefined;
  }

  namespaceOf(host: HostName): string {
    return namespaceName(this.id, host);
  }

  /** Survives powerOff: the host's disk. */
  diskDirectory(host: HostName): string {
    return join(present(this.#record.directories[0], "disk directory"), host);
  }

  /** The volumes behind the disk directory of A or B. */
  storageOf(host: HostName): HostStorage {
    return present(this.#storages.get(host), `the storage of host ${host}: create the lab with volatileCaches`);
  }

  /** Part of {@link createLab}. */
  async createStorages(): Promise<void> {
    // That module calls into Linux, and this one is also imported by tests that need only Node.
    const { HostStorage } = await import("./host-storage.ts");
    for (const host of ["a", "b"] as const) {
      this.#storages.set(host, new HostStorage(this.diskDirectory(host)));
    }
  }

  /** Emptied by powerOff: the host's /run. */
  runDirectory(host: HostName): string {
    return join(present(this.#record.directories[1], "run directory"), host);
  }

  /** For logs and results of the run; removed with the lab unless copied. */
  get logDirectory(): string {
    return join(present(this.#record.directories[0], "disk directory"), "logs");
  }

  isPoweredOn(host: HostName): boolean {
    return !this.#poweredOff.has(host);
  }

  /**
   * Starts a process on a host in its own session, so that ^C reaches only the lab process, which then shuts down cleanly.
   */
  spawn(host: HostName, command: readonly string[], options: SpawnOptions = {}): ChildProcess {
    assert(!this.isDestroyed, "the lab is destroyed");
    assert(this.isPoweredOn(host), `host ${host} is powered off`);
    this.#storages.get(host)?.powerOn();
    const bootId = this.#bootIdPath(host);
    // `ip netns exec` gives each command a mount namespace of its own.
    const withBootId = ["sh", "-c", 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"', bootId];
    return spawn(
      "ip",
      ["netns", "exec", this.namespaceOf(host), ...(existsSync(bootId) ? withBootId : []), ...command],
      {
        detached: true,
        stdio: options.stdio ?? ["ignore", "pipe", "pipe"],
        env: { ...process.env, ...options.environment },
      },
    );
  }

  /** Runs a short command on a host synchronously. Returns stdout, or throws with stderr. */
  run(host: HostName, command: readonly string[]): string {
    return runCommand(["ip", "netns", "exec", this.namespaceOf(host), ...command]);
  }

  /** Runs a longer command asynchronously. */
  execute(host: HostName, command: readonly string[]): Promise<string> {
    return collectOutput(this.spawn(host, command), command, `host ${host}`);
  }

  /** Adds a tap of `host` to the guest network. It is recreated on power-on. */
  createTap(host: HostName, tap: string, queuesCount = 1): void {
    const taps = this.#taps.get(host) ?? new Map<string, number>();
    this.#taps.set(host, taps);
    if (!taps.has(tap)) {
      taps.set(tap, queuesCount);
      addTap(this.namespaceOf(host), tap, queuesCount);
    }
  }

  /** Mounts a size-limited tmpfs at `directory`, to produce real ENOSPC errors. */
  mountVolume(directory: string, bytes: number): void {
    mkdirSync(directory, { recursive: true });
    runCommand(["mount", "-t", "tmpfs", "-o", `size=${bytes}`, "twinrun-lab", directory]);
  }

  /** Preserves the volume's content. */
  resizeVolume(directory: string, bytes: number): void {
    runCommand(["mount", "-o", `remount,size=${bytes}`, directory]);
  }

  /** Silently drops traffic on a network, for all hosts or one. */
  cutLink(network: NetworkName, host?: HostName): void {
    this.#setPorts(network, host, "disabled");
  }

  restoreLink(network: NetworkName, host?: HostName): void {
    this.#setPorts(network, host, "forwarding");
  }

  /** Silently drops all traffic between A and B, or lets it pass again. Both still reach Q and C. */
  separateHosts(isSeparate: boolean): void {
    for (const network of ["replication1", "replication2", "management"] as const) {
      for (const host of ["a", "b"] as const) {
        const port = ["dev", portName(host, network), "isolated", isSeparate ? "on" : "off"];
        runCommand(["bridge", "-netns", switchName(this.id), "link", "set", ...port]);
      }
    }
  }

  /** Limits the network's bandwidth in each direction, with a FIFO queue. */
  narrowLink(network: NetworkName, rate: { readonly mibPerSecond: number; readonly bufferMs: number }): void {
    for (const host of members[network]) {
      this.run(host, [
        ...["tc", "qdisc", "replace", "dev", deviceName[network], "root", "tbf"],
        ...["rate", `${rate.mibPerSecond * 8 * 2 ** 20}bit`, "burst", "64kb", "latency", `${rate.bufferMs}ms`],
      ]);
    }
  }

  /** Undoes {@link narrowLink}. */
  widenLink(network: NetworkName): void {
    for (const host of members[network]) {
      this.run(host, ["tc", "qdisc", "delete", "dev", deviceName[network], "root"]);
    }
  }

  /** Makes the host's new connections fill the buffers on their path, regardless of the system's default. */
  fillBuffers(host: HostName): void {
    this.run(host, ["sysctl", "-q", "-w", "net.ipv4.tcp_congestion_control=reno"]);
  }

  /** Unplugs a host's cable. Unlike with a dead switch, the host sees the carrier loss. */
  pullCable(network: NetworkName, host: HostName): void {
    this.#setCable(network, host, "down");
  }

  plugCable(network: NetworkName, host: HostName): void {
    this.#setCable(network, host, "up");
  }

  /** Recreates the host's bridge with only its cable, as `systemctl restart networking` does. With `taps`, those are new too. */
  recreateBridge(host: HostName, { taps = false } = {}): void {
    const netns = this.namespaceOf(host);
    const cable = deviceName.guest;
    runBatch(netns, [`link set ${cable} down`, `link delete ${guestBridge}`, ...listHostCommands(host, "guest")]);
    for (const [tap, queuesCount] of (taps ? this.#taps.get(host) : undefined) ?? []) {
      runBatch(netns, [`link delete ${tap}`]);
      addTap(netns, tap, queuesCount);
    }
  }

  /** Stops or starts all of the host's interfaces from inside, as its network service does. */
  setInterfaces(host: HostName, state: "up" | "down"): void {
    const networks = networkNames.filter((name) => members[name].includes(host));
    runBatch(
      this.namespaceOf(host),
      networks.map((network) => `link set ${deviceName[network]} ${state}`),
    );
  }

  #setCable(network: NetworkName, host: HostName, state: "up" | "down"): void {
    runCommand(["ip", "-netns", switchName(this.id), "link", "set", portName(host, network), state]);
  }

  /**
   * Powers off a host: takes its links down, then kills its processes. The switches see the carrier loss and flood its
   * traffic to the other ports. Volatile caches are lost at the call, and what has survived can be read once it has resolved.
   */
  async powerOff(host: HostName): Promise<void> {
    if (this.#poweredOff.has(host)) {
      return;
    }
    const storage = this.#storages.get(host);
    if (storage !== undefined) {
      // A process that still ran would see I/O errors, and report them to its peer.
      stopNamespaceProcesses(this.namespaceOf(host));
      storage.cutPower();
    }
    const networks = networkNames.filter((name) => members[name].includes(host));
    runBatch(
      switchName(this.id),
      networks.map((network) => `link set ${portName(host, network)} down`),
    );
    this.#poweredOff.add(host);
    await deleteNamespace(this.namespaceOf(host));
    rmSync(this.runDirectory(host), { recursive: true, force: true });
    await storage?.recover();
  }

  /** Restores the host's network and directories, without starting processes. */
  powerOn(host: HostName): void {
    if (!this.#poweredOff.has(host)) {
      return;
    }
    removeSwitchPorts(this.id, host);
    createHost(this.id, host);
    mkdirSync(this.runDirectory(host), { recursive: true });
    if (this.#storages.has(host)) {
      writeFileSync(this.#bootIdPath(host), `${randomUUID()}\n`);
    }
    this.#poweredOff.delete(host);
    for (const [tap, queuesCount] of this.#taps.get(host) ?? []) {
      addTap(this.namespaceOf(host), tap, queuesCount);
    }
  }

  /** Every process that lives in the namespace of `host`, by pid. */
  listProcesses(host: HostName): number[] {
    return this.isPoweredOn(host) ? listNamespaceProcesses(this.namespaceOf(host)) : [];
  }

  /** Idempotent: all callers await the same teardown. */
  destroy(): Promise<void> {
    this.#storages.forEach((storage) => storage.close());
    this.#destruction ??= removeLeftovers(this.#record);
    return this.#destruction;
  }

  #bootIdPath(host: HostName): string {
    return `${this.runDirectory(host)}.boot-id`;
  }

  #setPorts(network: NetworkName, host: HostName | undefined, state: "disabled" | "forwarding"): void {
    assert(
      host === undefined || members[network].includes(host),
      `host ${host ?? ""} is not in the ${network} network`,
    );
    for (const member of host === undefined ? members[network] : [host]) {
      if (this.isPoweredOn(member)) {
        runCommand([
          ...["bridge", "-netns", switchName(this.id), "link", "set", "dev", portName(member, network)],
          ...["state", state === "disabled" ? "0" : "3"],
        ]);
      }
    }
  }
}

const namespaceName = (id: string, host: HostName): string => `${id}-${host}`;
export const switchName = (id: string): string => `${id}-switch`;
export const portName = (host: HostName, network: NetworkName): string => `${host}-${deviceName[network]}`;

/** Creates a lab, after removing the leftovers of dead runs. */
export async function createLab(options: LabOptions = {}): Promise<Lab> {
  const { diskBase = "/tmp", log, controlGroups = [], idSuffix = "" } = options;
  assertLabPossible();
  await removeDeadLabs(log);
  const id = `tr${process.pid.toString(36)}${idSuffix}`;
  const record = writeLabRecord(id, {
    namespaces: [...hostNames.map((host) => namespaceName(id, host)), switchName(id)],
    directories: [join(diskBase, `twinrun-lab-${id}`), join(volatileBase, `twinrun-run-${id}`)],
    controlGroups,
  });
  const lab = new Lab(record);
  try {
    createSwitch(id);
    for (const host of hostNames) {
      createHost(id, host);
      mkdirSync(lab.diskDirectory(host), { recursive: true });
      mkdirSync(lab.runDirectory(host), { recursive: true });
    }
    mkdirSync(lab.logDirectory, { recursive: true });
    if (options.volatileCaches ?? process.env["TWINRUN_VOLATILE_CACHES"] === "1") {
      await lab.createStorages();
    }
  } catch (cause) {
    await lab.destroy();
    throw cause;
  }
  return lab;
}

/**
 * Runs `body` in a lab of its own and destroys the lab when it ends, fails, or a signal comes. After a signal `body` sees its
 * abort signal and its processes die under it; the process then ends with 128 + the number of the signal.
 */
export async function withLab<T>(options: LabOptions, body: (lab: Lab, signal: AbortSignal) => Promise<T>): Promise<T> {
  const lab = await createLab(options);
  const abort = new AbortController();
  const end = (status: number, reason: string): void => {
    if (!abort.signal.aborted) {
      abort.abort(new Error(reason));
      void lab.destroy().finally(() => process.exit(status));
    }
  };
  const handlers = new Map<string, (cause: unknown) => void>(
    Object.entries({ SIGINT: 130, SIGTERM: 143, SIGHUP: 129 }).map(([name, status]) => [
      name,
      (): void => {
        end(status, `stopped by ${name}`);
      },
    ]),
  );
  // A bug in what runs here must not leave a lab behind either.
  handlers.set("uncaughtException", (cause) => {
    if (abort.signal.aborted) {
      return; // Errors during teardown are expected.
    }
    process.stderr.write(`${cause instanceof Error ? (cause.stack ?? cause.message) : String(cause)}\n`);
    end(1, "a bug");
  });
  for (const [name, stop] of handlers) {
    process.on(name, stop);
  }
  try {
    return await body(lab, abort.signal);
  } finally {
    await lab.destroy();
    if (abort.signal.aborted) {
      await new Promise(() => undefined); // The process is about to exit; the body's error would be misleading.
    }
    for (const [name, stop] of handlers) {
      process.off(name, stop);
    }
  }
}

function assertLabPossible(): void {
  const problem = findLabProblem();
  if (problem !== undefined) {
    throw new LabFailure({ code: "LabNotPossible" }, `cannot create the lab: ${problem}`);
  }
}

function findLabProblem(): string | undefined {
  if (process.getuid?.() !== 0) {
    return "creating network namespaces and taps requires root (sudo make ...)";
  }
  if (!existsSync("/dev/net/tun")) {
    return "/dev/net/tun is missing (modprobe tun, or mknod /dev/net/tun c 10 200; in a container: --device /dev/net/tun)";
  }
  for (const tool of ["ip", "bridge"]) {
    if (spawnSync(tool, ["-Version"]).error !== undefined) {
      return `${tool} is missing (apt-get install iproute2)`;
    }
  }
  const probe = `trprobe${process.pid.toString(36)}`;
  const result = spawnSync("ip", ["netns", "add", probe], { encoding: "utf8" });
  spawnSync("ip", ["netns", "delete", probe]);
  return result.status === 0
    ? undefined
    : `ip netns add fails (${result.stderr.trim()}); it needs CAP_SYS_ADMIN and CAP_NET_ADMIN`;
}

// Setup.

function createSwitch(id: string): void {
  const netns = switchName(id);
  runCommand(["ip", "netns", "add", netns]);
  disableIpv6(netns);
  runBatch(netns, [
    "link set lo up",
    ...networkNames.flatMap((name) => [
      // No querier and no snooping, unless a test of multicast turns them on (lan.ts).
      `link add ${deviceName[name]} type bridge stp_state 0 mcast_snooping 0`,
      `link set ${deviceName[name]} up`,
    ]),
  ]);
}

function createHost(id: string, host: HostName): void {
  const netns = namespaceName(id, host);
  const networks = networkNames.filter((name) => members[name].includes(host));
  runCommand(["ip", "netns", "add", netns]);
  disableIpv6(netns);
  runBatch(
    switchName(id),
    networks.flatMap((name) => [
      `link add ${portName(host, name)} type veth peer name ${deviceName[name]} netns ${netns}`,
      `link set ${portName(host, name)} master ${deviceName[name]}`,
      `link set ${portName(host, name)} up`,
    ]),
  );
  runBatch(netns, ["link set lo up", ...networks.flatMap((name) => listHostCommands(host, name))]);
  if (host === "a" || host === "b") {
    addHostFirewall(netns, guestBridge);
  }
}

function listHostCommands(host: HostName, network: NetworkName): string[] {
  const device = deviceName[network];
  if (network === "guest" && host !== "c") {
    return [
      `link add ${guestBridge} type bridge stp_state 0 mcast_snooping 0`,
      `link set ${guestBridge} up`,
      `link set ${device} master ${guestBridge}`,
      `link set ${device} up`,
    ];
  }
  return [
    // Keep the MAC across power cycles, or peers would use a stale ARP entry for half a minute.
    `link set ${device} address 02:77:00:00:${hexByte(subnet[network])}:${hexByte(hostNumber[host])}`,
    `address add ${addressOf(host, network)}/24 dev ${device}`,
    `link set ${device} up`,
  ];
}

/** Router solicitations and the like would be noise on networks whose silence is part of the tests. */
export function disableIpv6(netns: string): void {
  const all = "/proc/sys/net/ipv6/conf/all/disable_ipv6";
  if (existsSync(all)) {
    runCommand(["ip", "netns", "exec", netns, "sh", "-c", `echo 1 >${all}; echo 1 >${all.replace("all", "default")}`]);
  }
}

/** It belongs to the user of QEMUs in pods, as KubeVirt's taps do: some kernels let only root use a tap without an owner. */
function addTap(netns: string, tap: string, queuesCount: number): void {
  runBatch(netns, [
    `tuntap add ${tap} mode tap user 107${queuesCount > 1 ? " multi_queue" : ""}`,
    `link set ${tap} master ${guestBridge}`,
    `link set ${tap} up`,
  ]);
}

/** The veth peers of a deleted namespace disappear asynchronously, and would block reuse of their names. */
function removeSwitchPorts(id: string, host: HostName): void {
  for (const network of networkNames.filter((name) => members[name].includes(host))) {
    spawnSync("ip", ["-netns", switchName(id), "link", "delete", portName(host, network)]);
  }
}

// Teardown.

/** Removes every lab whose process is gone. */
export async function removeDeadLabs(log: (line: string) => void = () => undefined): Promise<void> {
  for (const record of listRecords()) {
    if (readStartTime(record.pid) !== record.startTime) {
      log(`removing leftovers of run ${record.id} (process ${record.pid} is dead)`);
      await removeLeftovers(record);
    }
  }
}

const listRecords = (): readonly LabRecord[] =>
  readdirSync(recordsPath)
    .filter((name) => /^twinrun-lab-.*[.]json$/.test(name))
    .flatMap((name) => readRecord(join(recordsPath, name)) ?? []);

/**
 * Removes this process's labs and exits on a signal, until the returned function is called. {@link withLab} has its own.
 */
export function removeLabsOnSignal(): () => void {
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
  const end = (_: NodeJS.Signals, number: number): void => {
    const own = listRecords().filter(({ pid }) => pid === process.pid);
    void Promise.allSettled(own.map(removeLeftovers)).then(() => process.exit(128 + number));
  };
  signals.forEach((signal) => process.once(signal, end));
  return () => {
    signals.forEach((signal) => process.off(signal, end));
  };
}

/** Call before creating the resources, so that they can be removed even if this process is killed. */
export function writeLabRecord(id: string, resources: LabResources): LabRecord {
  const startTime = present(readStartTime(process.pid), "own start time");
  const record: LabRecord = { id, pid: process.pid, startTime, ...resources };
  writeFileSync(recordPath(id), JSON.stringify(record));
  return record;
}

function readRecord(path: string): LabRecord | undefined {
  try {
    return JSON.parse(readFileSync(path, "utf8")) as LabRecord;
  } catch {
    return undefined; // Another run is writing or removing it.
  }
}

/** Removes the recorded resources, then the record. */
export async function removeLeftovers(record: LabRecord): Promise<void> {
  await Promise.all(record.namespaces.map(deleteNamespace));
  for (const directory of record.directories) {
    // A backing file on the storage of A or B can be found only while that is mounted.
    detachLoops(globSync(join(directory, "[ab]/*/*.image")));
    unmountVolumes(directory);
    detachLoops(listVolumes(directory));
    rmSync(directory, { recursive: true, force: true });
  }
  await Promise.all((record.controlGroups ?? []).map(removeControlGroup));
  rmSync(recordPath(record.id), { force: true });
  removeEmptyNamespaceMount();
}

/** Unmounts lazily, so that a remaining reader cannot block it. */
function unmountVolumes(directory: string): void {
  const points = readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .map((line) => line.split(" ")[1] ?? "");
  for (const point of points.filter((path) => path.startsWith(`${directory}/`))) {
    spawnSync("umount", ["--lazy", point], { stdio: "ignore" });
  }
}

/** Lists the volumes of a Kubernetes lab (kubernetes/storage.ts), and the backing files of guests' block devices. */
function listVolumes(directory: string): string[] {
  return globSync(["*/var-lib/lab-volumes/*", "*/*/*.image"].map((pattern) => join(directory, pattern)));
}

type Loop = { readonly name: string; readonly "back-maj:min": string; readonly "back-ino": number };

/** Detaches loop devices on these paths, including a kubelet's nested ones. Each disappears once it is unused. */
export function detachLoops(paths: readonly string[]): void {
  const files = paths.flatMap((path) => {
    const { dev, ino } = lstatSync(path, { throwIfNoEntry: false }) ?? {};
    return dev === undefined ? [] : [`${dev >> 8}:${dev & 0xff} ${ino}`];
  });
  if (files.length === 0) {
    return;
  }
  const listed = runCommand(["losetup", "--list", "--json", "--output", "NAME,BACK-MAJ:MIN,BACK-INO"]);
  const loops = listed === "" ? [] : (JSON.parse(listed) as { readonly loopdevices: readonly Loop[] }).loopdevices;
  for (const loop of loops.filter((each) => files.includes(`${each["back-maj:min"].trim()} ${each["back-ino"]}`))) {
    spawnSync("losetup", ["--detach", loop.name], { stdio: "ignore" });
  }
}

/** Root of all cgroup hierarchies. */
const controlGroups = "/sys/fs/cgroup";

/**
 * Wraps a command in a CPU cgroup, so that all its processes together weigh as much as one outside process or group.
 * The cgroup must be listed in a {@link LabRecord}.
 */
export function inControlGroup(name: string, command: readonly string[]): readonly string[] {
  const hierarchy = existsSync(join(controlGroups, "cpu")) ? join(controlGroups, "cpu") : controlGroups;
  const enter = 'mkdir -p "$0" && echo $$ >"$0/cgroup.procs"; exec "$@"';
  return ["sh", "-c", enter, join(hierarchy, name), ...command];
}

/**
 * Wraps a command so that the CPU cgroups are mounted, as on a real host. `ip netns exec` gives each command a mount namespace
 * of its own, with a /sys that has no control groups.
 */
export function withControlGroups(command: readonly string[]): readonly string[] {
  const controllers = /^\d+:((?:[^:\n]*,)?cpu(?:,[^:\n]*)?):/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1];
  const type = controllers === undefined ? "cgroup2" : `cgroup -o ${controllers}`;
  return ["sh", "-c", `mount -t ${type} cgroup ${controlGroups}; exec "$@"`, "sh", ...command];
}

async function removeControlGroup(name: string): Promise<void> {
  // With cgroup v2 the root is the only hierarchy. Killed processes keep a group busy briefly, so retry.
  const paths = ["", ...readdirSync(controlGroups)].map((hierarchy) => join(controlGroups, hierarchy, name));
  for (let round = 0; round < 200 && paths.some((path) => existsSync(path)); round += 1) {
    paths.forEach(removeEmptyDirectories);
    await sleep(round < 20 ? 5 : 50);
  }
  const busy = paths.filter((path) => existsSync(path));
  if (busy.length > 0) {
    throw new LabFailure({ code: "LabCommandFailed", command: `rmdir ${name}` }, `still in use: ${busy.join(" ")}`);
  }
}

/** Removes depth first; the files of a control group cannot be removed and need not be. */
function removeEmptyDirectories(path: string): void {
  try {
    const entries = readdirSync(path, { withFileTypes: true });
    entries.filter((entry) => entry.isDirectory()).forEach((entry) => removeEmptyDirectories(join(path, entry.name)));
    rmdirSync(path);
  } catch {
    // Busy, or gone already.
  }
}

/** `ip netns add` mounts /run/netns; the last lab unmounts it. */
function removeEmptyNamespaceMount(): void {
  if (existsSync("/run/netns") && readdirSync("/run/netns").length === 0) {
    spawnSync("umount", ["/run/netns"], { stdio: "ignore" });
  }
}

/** Field 22 of /proc/PID/stat: distinguishes a process from a later one with the same id. */
export function readStartTime(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    return stat.slice(stat.lastIndexOf(")") + 2).split(" ")[19];
  } catch {
    return undefined;
  }
}

// Commands.

/** Runs a batch of `ip` commands in a network namespace. */
export function runBatch(netns: string, lines: readonly string[]): void {
  runCommand(["ip", "-netns", netns, "-batch", "-"], lines.join("\n"));
}

/** Runs a short command synchronously. Returns stdout, or throws with stderr. */
export function runCommand(command: readonly string[], input = ""): string {
  const [program, ...args] = command;
  const done = spawnSync(present(program, "a program"), args, { input, encoding: "utf8" });
  if (done.status !== 0) {
    const stderr = done.error?.message ?? done.stderr.trim();
    throw new LabFailure(
      { code: "LabCommandFailed", command: command.join(" ") },
      `${command.join(" ")} failed: ${stderr}${input === "" ? "" : `\n${input}`}`,
    );
  }
  return done.stdout;
}

if (import.meta.main) {
  const log = (line: string): void => {
    process.stdout.write(`${line}\n`);
  };
  assert(process.argv[2] === "clean", "usage: node test/lab/hosts.ts clean");
  assertLabPossible();
  await removeDeadLabs(log);
}

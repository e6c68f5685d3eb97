/**
 * A Debian host with real systemd, logind and ifupdown, in namespaces of its own (boot.sh).
 *
 * Each boot has a new boot ID, network namespace and /run. The disk stays, and a power loss drops nothing that was written to it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../../src/lib/assert.ts";
import { collectOutput } from "../command-output.ts";
import { removeLeftovers, writeLabRecord } from "../hosts.ts";
import { findChild } from "../namespace-processes.ts";
import { type DebianHostName, gatewayAddress, managementAddressOf, type SiteNetwork } from "./network.ts";

export type DebianHostOptions = {
  readonly name: DebianHostName;
  readonly network: SiteNetwork;
  readonly image: string;
  /** The host's disk. */
  readonly directory: string;
  /** Files and directories of the machine that the host can read, by their path on the host. */
  readonly shared: Readonly<Record<string, string>>;
  /** Directories that are file systems of their own, in /etc/fstab. */
  readonly volumes: readonly string[];
};

/** With these, a host could change the machine's clock, kernel or hardware. */
const DROPPED_CAPABILITIES = "-sys_time,-sys_module,-sys_rawio,-syslog,-wake_alarm,-audit_control,-mac_admin";
const PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const bootMsMax = 180_000;

type Boot = {
  /** The parent of systemd, which ends as systemd does. */
  readonly parent: ChildProcess;
  /** Resolves when nothing of this boot is left, with true if the host has asked to be restarted. */
  readonly ended: Promise<boolean>;
};

export class DebianHost {
  readonly #options: DebianHostOptions;
  #boot: Boot | undefined;

  /** The host is off. */
  constructor(options: DebianHostOptions) {
    this.#options = options;
    this.installDebian();
  }

  /** Empties the disk, and writes what Debian's installer would: the name, the management port and the file systems. */
  installDebian(): void {
    assert(this.#boot === undefined, `${this.name} is off`);
    const { name, directory, volumes } = this.#options;
    rmSync(directory, { recursive: true, force: true });
    const files = {
      "/etc/hostname": [name],
      "/etc/hosts": ["127.0.0.1 localhost", `127.0.1.1 ${name}`],
      "/etc/fstab": volumes.map((path) => `/mnt/disk/${encodeVolume(path)} ${path} none bind 0 0`),
      "/etc/network/interfaces": [
        "source /etc/network/interfaces.d/*",
        ...["auto lo", "iface lo inet loopback"],
        ...["auto eno3", "iface eno3 inet static", `    address ${this.address}/24`, `    gateway ${gatewayAddress}`],
      ],
    };
    for (const [path, lines] of Object.entries(files)) {
      mkdirSync(dirname(join(directory, "changes", path)), { recursive: true });
      writeFileSync(join(directory, "changes", path), lines.map((line) => `${line}\n`).join(""));
    }
    volumes.forEach((path) => mkdirSync(this.volumePath(path), { recursive: true }));
  }

  get name(): DebianHostName {
    return this.#options.name;
  }

  get address(): string {
    return managementAddressOf(this.name);
  }

  get isPoweredOn(): boolean {
    return this.#boot !== undefined;
  }

  /** The machine's path of one of the host's `volumes`. */
  volumePath(path: string): string {
    return join(this.#options.directory, "disk", encodeVolume(path));
  }

  /** Resolves when the host has its network and accepts logins. Its other services may still be starting. */
  async powerOn(): Promise<void> {
    assert(this.#boot === undefined, `${this.name} is off`);
    const { parent } = (this.#boot = this.#start());
    const deadlineMs = performance.now() + bootMsMax;
    while (!(await this.#isUp())) {
      if (parent.exitCode !== null || parent.signalCode !== null || performance.now() > deadlineMs) {
        throw new Error(`${this.name} does not boot: ${readFileSync(this.#logPath, "utf8")}`);
      }
      await sleep(200);
    }
  }

  /** A power loss: the links go down, and then all processes die. */
  async cutPower(): Promise<void> {
    const boot = this.#boot;
    if (boot !== undefined) {
      if (boot.parent.exitCode === null && boot.parent.signalCode === null) {
        this.#options.network.dropCarrier(this.name);
        boot.parent.kill("SIGKILL");
      }
      await boot.ended;
    }
  }

  /** `systemctl poweroff`. Resolves when the host is off. */
  async powerOff(): Promise<void> {
    assert(!(await this.#shutDown("poweroff")), `${this.name} has powered off`);
  }

  /** `systemctl reboot`. Resolves as {@link powerOn} does. */
  async reboot(): Promise<void> {
    assert(await this.#shutDown("reboot"), `${this.name} has restarted`);
    await this.powerOn();
  }

  /** Starts a shell script as root, in root's home directory. */
  spawn(script: string): ChildProcess {
    const initPid = present(this.#findInit(), `${this.name} has booted`);
    const command = [
      ...["--target", String(initPid), "--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup"],
      ...["setpriv", "--bounding-set", DROPPED_CAPABILITIES, "env", "--chdir=/root", "bash", "-ec", script],
    ];
    return spawn("nsenter", command, { detached: true, env: { PATH, HOME: "/root", LANG: "C.UTF-8" } });
  }

  /** Runs a script, which ends at the first command that fails. Returns stdout, or throws with all output. */
  async run(script: string, input = ""): Promise<string> {
    const child = this.spawn(script);
    // A script need not read its input.
    child.stdin?.on("error", () => undefined).end(input);
    return collectOutput(child, [script], this.name);
  }

  async writeFile(path: string, content: string, mode = "644"): Promise<void> {
    await this.run(`install -D --mode ${mode} /dev/null ${path}; cat >${path}`, content);
  }

  get #logPath(): string {
    return join(this.#options.directory, "boot.log");
  }

  #start(): Boot {
    const { name, network, image, directory, shared } = this.#options;
    const id = network.namespaceOf(name);
    const record = writeLabRecord(id, { namespaces: [id], directories: [], controlGroups: [id] });
    network.addHost(name);
    const log = openSync(this.#logPath, "a");
    const parent = spawn(
      "nsenter",
      [
        ...[`--net=/run/netns/${id}`, "setpriv", "--pdeathsig", "KILL"],
        ...["unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc"],
        ...["bash", join(import.meta.dirname, "boot.sh"), image, directory, id],
        ...Object.entries(shared).map(([path, source]) => `${path}=${source}`),
      ],
      { detached: true, stdio: ["ignore", log, log], env: { PATH, DROPPED_CAPABILITIES } },
    );
    closeSync(log);
    // The kernel ends the init of a PID namespace with SIGHUP for a restart, and with SIGINT for a power-off.
    const exited = new Promise<boolean>((resolve) => parent.once("exit", (_, signal) => resolve(signal === "SIGHUP")));
    const ended = exited.then(async (isRestart) => {
      await removeLeftovers(record);
      this.#boot = undefined;
      return isRestart;
    });
    return { parent, ended };
  }

  /** Until the first process has become systemd, its root directory may be the machine's, where no command must run. */
  #findInit(): number | undefined {
    const parentPid = this.#boot?.parent.pid;
    const pid = parentPid === undefined ? undefined : findChild(parentPid);
    return pid !== undefined && readFileSync(`/proc/${pid}/comm`, "utf8") === "systemd\n" ? pid : undefined;
  }

  #isUp(): Promise<boolean> {
    return this.run("for unit in networking systemd-logind; do systemctl is-active $unit; done").then(
      () => true,
      () => false,
    );
  }

  async #shutDown(verb: "poweroff" | "reboot"): Promise<boolean> {
    const { ended } = present(this.#boot, `${this.name} has power`);
    // The shutdown may end the command before it returns.
    await this.run(`trap '' TERM HUP; systemctl ${verb}`).catch(async (cause: unknown) => {
      if (await this.#isUp()) {
        throw cause;
      }
    });
    return ended;
  }
}

const encodeVolume = (path: string): string => path.slice(1).replaceAll("/", "-");

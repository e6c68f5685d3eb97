/**
 * The lab's virt-launcher: starts one libvirt domain when it receives its VMI, and exits with that domain.
 *
 * usage: node virt-launcher.ts --name NAME --namespace NAMESPACE --uid UID --hook-sidecars COUNT [--qemu-timeout SECONDS]
 *
 * The lab's controller, acting as virt-handler, uses HTTP instead of KubeVirt's gRPC:
 *
 *   POST /sync          a VMI as JSON: starts the domain; later calls hotplug disks and check for a pause (below)
 *   POST /unpause, /pause, /shutdown, /destroy, /reset, /freeze, /unfreeze
 *   GET  /events        streams the domain's state as JSON lines, starting with the current one
 *
 * KubeVirt behaviour that affects Twinrun is reproduced:
 * - A sync resumes a paused domain, unless the user or `startStrategy: Paused` paused it. An unpause clears that exception.
 * - OnDefineDomain may be called again on an already edited domain (here for every second VMI, by uid).
 * - If QEMU exits while libvirt starts it, the pod stays and no state is reported. Each later sync starts the same domain again,
 *   until --qemu-timeout has passed since it was defined.
 * - The sidecars receive Shutdown when QEMU exits.
 */
import { rmSync } from "node:fs";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { encodeDisks, encodeDomain } from "../domain-xml.ts";
import { agentPollAnnotation, type DomainChoices, type DomainReport, parseChoices } from "../domain-report.ts";
import { type Vmi, domainNameOf, migrationTargetAnnotation, podPaths } from "../vmi.ts";
import { serveCommands } from "./command-service.ts";
import { defineDomain, deviceLayouts, layoutVariable } from "./device-layout.ts";
import { HookSidecars } from "./hook-sidecars.ts";
import { readDomainState, readFreezeStatus, runVirsh, startLibvirt, watchDomainEvents } from "./libvirt.ts";
import { writeVolumeFiles } from "./volume-files.ts";

const flags = parseArgs({
  options: {
    name: { type: "string", default: "" },
    namespace: { type: "string", default: "" },
    uid: { type: "string", default: "" },
    "hook-sidecars": { type: "string", default: "0" },
    "qemu-timeout": { type: "string", default: "240" },
  },
}).values;

const log = (msg: string, fields: object = {}): void => {
  process.stdout.write(`${JSON.stringify({ component: "virt-launcher", msg, ...fields })}\n`);
};

const domain = `${flags.namespace}_${flags.name}`;
const layout = deviceLayouts.find((each) => each === process.env[layoutVariable]) ?? "plain";
const qemuTimeoutMs = Number(flags["qemu-timeout"]) * 1_000;
const defaultGraceSeconds = 30;
const gracePaddingMs = 15_000;
const shutdownRetryMs = 2_000;
const agentPollMs = 5_000;
/** KubeVirt's six polls of a hung guest agent fill libvirt's five slots for a client, and other calls wait behind them. */
const hungAgentDelayMs = 15_000;

class Launcher {
  readonly #hooks: HookSidecars;
  readonly #listeners = new Set<ServerResponse>();
  #report: DomainReport = { state: "none", reason: "" };
  /** Paused on purpose: a sync leaves it alone. */
  #isPauseRequested = false;
  #isStarted = false;
  #isFrozen = false;
  #hasAgentReplied = false;
  /** Set once the domain is defined. */
  #startTimeout: NodeJS.Timeout | undefined;
  #choices: DomainChoices | undefined;
  /** The disks that the domain has, by their names. */
  #disks = new Set<string>();
  #graceMs = defaultGraceSeconds * 1_000;
  /** Serializes commands. */
  #last: Promise<unknown> = Promise.resolve();
  #isReading = false;
  #mustReadAgain = false;

  constructor(hooks: HookSidecars) {
    this.#hooks = hooks;
  }

  listen(): void {
    const server = createServer((request, response) => {
      void this.#respond(request, response);
    });
    mkdirSync(`${podPaths.share}/sockets`, { recursive: true });
    rmSync(podPaths.controllerSocket, { force: true });
    server.listen(podPaths.controllerSocket);
    serveCommands(domain);
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.url === "/events") {
      this.#listeners.add(response.on("close", () => this.#listeners.delete(response)));
      response.write(`${JSON.stringify(this.#report)}\n`);
      return;
    }
    try {
      const body = await readBody(request);
      const command = this.#last.then(() => this.#execute(request.url ?? "", body));
      this.#last = command.catch(() => undefined);
      await command;
      response.end("{}");
    } catch (cause) {
      const message = cause instanceof Error ? cause.message : String(cause);
      log("command failed", { command: request.url, message });
      response.writeHead(500).end(message);
    }
  }

  async #execute(command: string, body: string): Promise<void> {
    switch (command) {
      case "/sync":
        await this.#sync(body);
        return;
      case "/pause":
        this.#isPauseRequested = true;
        await runVirsh("suspend", domain);
        return;
      case "/unpause":
        this.#isPauseRequested = false;
        // As KubeVirt's UnpauseVMI, which leaves a running domain alone.
        if ((await readDomainState(domain))?.state === "paused") {
          await runVirsh("resume", domain);
        }
        return;
      case "/shutdown":
        await this.shutdown();
        return;
      case "/destroy":
        await runVirsh("destroy", domain);
        return;
      case "/reset":
        await sleep(this.#hasAgentReplied && (await readFreezeStatus(domain)) === undefined ? hungAgentDelayMs : 0);
        await runVirsh("reset", domain);
        return;
      case "/freeze":
        await runVirsh("domfsfreeze", domain);
        return;
      case "/unfreeze":
        await runVirsh("domfsthaw", domain);
        return;
      default:
        throw new Error(`unknown command ${command}`);
    }
  }

  async #sync(body: string): Promise<void> {
    if (!this.#isStarted) {
      await this.#start(body);
      return;
    }
    await this.#plugDisks(JSON.parse(body) as Vmi);
    const now = await readDomainState(domain);
    if (now?.state === "paused" && !this.#isPauseRequested) {
      log("resuming a paused domain", now);
      await runVirsh("resume", domain);
    }
  }

  async #plugDisks(vmi: Vmi): Promise<void> {
    for (const [name, xml] of [...encodeDisks(vmi)].filter(([each]) => !this.#disks.has(each))) {
      const path = `${podPaths.private}/disk-${name}.xml`;
      writeFileSync(path, xml);
      await runVirsh("attach-device", domain, path, "--live", "--config");
      this.#disks.add(name);
      log("disk plugged in", { name });
    }
  }

  async #start(body: string): Promise<void> {
    const vmi = JSON.parse(body) as Vmi;
    this.#graceMs = (vmi.spec.terminationGracePeriodSeconds ?? defaultGraceSeconds) * 1_000;
    mkdirSync(`${podPaths.private}/${vmi.metadata.uid}`, { recursive: true });
    const formats = writeVolumeFiles(vmi);
    if (vmi.metadata.annotations?.[migrationTargetAnnotation] === "true") {
      log("waiting for a migration");
      return;
    }
    if (this.#startTimeout === undefined) {
      await defineDomain(encodeDomain(vmi, formats), layout, {
        define: (xml) => this.#define(xml, vmi, body),
        readBack: () => runVirsh("dumpxml", domain, "--inactive"),
      });
      this.#startTimeout = setTimeout(() => void this.#exit("Failed"), qemuTimeoutMs);
    }
    const isPaused = vmi.spec.startStrategy === "Paused";
    this.#isPauseRequested = isPaused;
    this.#choices = parseChoices(await runVirsh("dumpxml", domain));
    this.#disks = new Set(encodeDisks(vmi).keys());
    await runVirsh("start", domain, ...(isPaused ? ["--paused"] : []));
    this.#isStarted = true;
    clearTimeout(this.#startTimeout);
    log("domain started", { domain, isPaused });
    if ((await readDomainState(domain))?.state === "shut off") {
      await this.#exit("Failed"); // Its event may have come before the response to the start.
    }
    this.#readState();
    if (vmi.metadata.annotations?.[agentPollAnnotation] !== undefined) {
      void this.#pollGuestAgent();
    }
  }

  async #pollGuestAgent(): Promise<never> {
    for (;;) {
      await sleep(agentPollMs);
      // As in KubeVirt, the last status remains while the agent does not respond.
      const status = await readFreezeStatus(domain);
      this.#hasAgentReplied ||= status !== undefined;
      if (status !== undefined && (status === "frozen") !== this.#isFrozen) {
        this.#isFrozen = !this.#isFrozen;
        this.#readState();
      }
    }
  }

  /** Defines the domain as the hooks edit it, and returns that. */
  async #define(original: string, vmi: Vmi, body: string): Promise<string> {
    let xml = await this.#hooks.onDefineDomain(original, body);
    if (isCalledAgain(vmi)) {
      xml = await this.#hooks.onDefineDomain(xml, body);
    }
    const path = `${podPaths.private}/${domainNameOf(vmi)}.xml`;
    writeFileSync(path, xml);
    await runVirsh("define", path);
    return xml;
  }

  /** Receives a libvirt lifecycle event. */
  observe(event: string): void {
    log("lifecycle event", { event });
    const [kind = "", ...detail] = event.split(" ");
    if (!this.#isStarted) {
      return;
    }
    if (kind === "Stopped") {
      void this.#exit(detail.join(" "));
    } else if (kind !== "Defined" && kind !== "Undefined") {
      this.#readState();
    }
  }

  /** Reads the state after the latest event, one read at a time. */
  #readState(): void {
    this.#mustReadAgain = true;
    if (!this.#isReading) {
      this.#isReading = true;
      void this.#readUntilSettled().finally(() => (this.#isReading = false));
    }
  }

  async #readUntilSettled(): Promise<void> {
    while (this.#mustReadAgain) {
      this.#mustReadAgain = false;
      const now = await readDomainState(domain);
      if (now !== undefined && this.#report.state !== "ended") {
        this.#publish(this.#choices === undefined ? now : { ...now, choices: this.#choices, isFrozen: this.#isFrozen });
      }
    }
  }

  #publish(report: DomainReport): void {
    this.#report = report;
    for (const listener of this.#listeners) {
      listener.write(`${JSON.stringify(report)}\n`);
    }
  }

  /** Notifies listeners and sidecars that QEMU has exited, and ends the pod. */
  async #exit(detail: string): Promise<never> {
    this.#publish({ state: "ended", reason: detail });
    await this.#hooks.shutdown().catch((cause: unknown) => {
      log("sidecar Shutdown failed", { message: String(cause) });
    });
    await sleep(200); // The controller reads the last line.
    return process.exit(detail === "Shutdown" || detail === "Destroyed" ? 0 : 1);
  }

  /**
   * Requests a guest shutdown and destroys the domain after the grace period, like virt-handler's helperVmShutdown. That period
   * begins only when libvirt has accepted the request, so a paused guest lasts until the launcher's own, longer one has ended.
   */
  async shutdown(): Promise<void> {
    if (!this.#isStarted) {
      await this.#exit("Destroyed");
    }
    let endsAtMs = performance.now() + (this.#graceMs === 0 ? 0 : this.#graceMs + gracePaddingMs);
    while (performance.now() < endsAtMs) {
      // Repeat, because libvirt refuses while the guest is paused. This process exits with QEMU.
      try {
        await runVirsh("shutdown", domain);
        endsAtMs = Math.min(endsAtMs, performance.now() + this.#graceMs);
      } catch (cause) {
        log("shutdown request failed", { message: String(cause) });
      }
      await sleep(Math.max(0, Math.min(shutdownRetryMs, endsAtMs - performance.now())));
    }
    await runVirsh("destroy", domain);
  }
}

/** KubeVirt calls again after a definition or start that failed; the lab does it without a failure, and not for every VMI. */
const isCalledAgain = ({ metadata }: Vmi): boolean => Number.parseInt(metadata.uid.slice(-1), 16) % 2 === 1;

async function readBody(request: IncomingMessage): Promise<string> {
  let body = "";
  for await (const part of request.setEncoding("utf8")) {
    body += String(part);
  }
  return body;
}

try {
  await startLibvirt();
  const hooks = await HookSidecars.collect(Number(flags["hook-sidecars"]), qemuTimeoutMs);
  const launcher = new Launcher(hooks);
  watchDomainEvents((event) => {
    launcher.observe(event);
  });
  launcher.listen();
  process.on("SIGTERM", () => {
    log("received SIGTERM");
    void launcher.shutdown();
  });
  log("waiting for a VMI", { domain });
} catch (cause) {
  log("cannot start", { message: String(cause) });
  process.exit(1);
}

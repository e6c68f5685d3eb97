/**
 * Real Kubernetes control plane for tests: etcd and kube-apiserver, optionally with controller manager and scheduler.
 *
 * It listens on a free loopback port, or on port 6443 in the caller's network namespace. Data is in memory by default: `stop` kills
 * the processes and removes the directory.
 *
 * The processes die with a killed test (parent-death signal). The next lab or control plane removes the leftover
 * directory (test/lab/hosts.ts).
 */
import type { ChildProcess } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { formatHostPort } from "../../../src/lib/host-port.ts";
import { waitUntil } from "../../e2e/wait-until.ts";
import { type LabRecord, removeDeadLabs, removeLeftovers, volatileBase, writeLabRecord } from "../hosts.ts";
import { findFreePort } from "../../fixtures/free-port.ts";
import { ApiClient } from "./api-client.ts";
import type { Certificate, LabCa } from "./certificates.ts";
import {
  type ControlPlaneCertificates,
  createControlPlaneCertificates,
  issueServerCertificate,
  writeKubeconfigFile,
} from "./control-plane-certificates.ts";
import {
  type ComponentOptions,
  ControlPlaneHost,
  type ControlPlaneHostOptions,
  killChild,
  spawnComponent,
} from "./control-plane-host.ts";
import { type ProgramName, requirePrograms } from "./programs.ts";

export type ControlPlaneOptions = ComponentOptions & {
  /** A network namespace (`ip netns`) whose loopback is up. The caller deletes it, after `stop`. */
  readonly namespace?: string;
  /** The listen address in the namespace, reachable from this process. */
  readonly address?: string;
  /** Runs the components on these hosts. `address` then belongs to a load balancer (api-balancer.ts) for `serverAddresses`. */
  readonly balanced?: {
    readonly hosts: readonly ControlPlaneHostOptions[];
    /** Every address that may ever have an API server. */
    readonly serverAddresses: readonly string[];
  };
};

let startedCount = 0;

/** Starts a control plane and waits until the API server is serving and has created its initial objects. */
export async function startControlPlane(options: ControlPlaneOptions = {}): Promise<ControlPlane> {
  const { namespace, address = "127.0.0.1", balanced } = options;
  requirePrograms(["etcd", "kube-apiserver", ...(options.with ?? [])]);
  await removeDeadLabs();
  startedCount += 1;
  const id = `tr${process.pid.toString(36)}-k${startedCount}`;
  const directory = join(volatileBase, `twinrun-run-${id}`);
  const record = writeLabRecord(id, { namespaces: [], directories: [directory], controlGroups: [id] });
  const port = namespace === undefined ? await findFreePort(address) : 6443;
  const settings = { ...options, record, directory, address, port };
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const plane = new ControlPlane(settings, await createControlPlaneCertificates(directory));
  try {
    await plane.replaceHosts(balanced?.hosts ?? [{ name: "lab", namespace, address }]);
  } catch (cause) {
    await plane.stop();
    throw cause;
  }
  return plane;
}

type Settings = ControlPlaneOptions & {
  readonly record: LabRecord;
  readonly directory: string;
  readonly address: string;
  readonly port: number;
};

/** Created by {@link startControlPlane}. */
export class ControlPlane {
  readonly #settings: Settings;
  readonly #certificates: ControlPlaneCertificates;
  readonly #hosts = new Map<string, ControlPlaneHost>();
  readonly #balancer: ChildProcess | undefined;
  #teardown: Promise<void> | undefined;
  readonly url: string;
  /** Client in the system:masters group. */
  readonly admin: ApiClient;
  /** Admin kubeconfig for kubectl. */
  readonly kubeconfigPath: string;

  constructor(settings: Settings, certificates: ControlPlaneCertificates) {
    const { namespace, address, port, directory, record, balanced } = settings;
    this.#settings = settings;
    this.#certificates = certificates;
    this.url = `https://${formatHostPort({ host: address, port })}`;
    this.admin = new ApiClient(this.url, certificates.admin);
    this.kubeconfigPath = this.writeKubeconfig("admin", certificates.admin);
    if (balanced !== undefined) {
      const program = [process.execPath, join(import.meta.dirname, "api-balancer.ts"), address, String(port)];
      this.#balancer = spawnComponent(
        { namespace, directory, controlGroup: record.id },
        [...program, ...balanced.serverAddresses],
        join(directory, "balancer.log"),
      );
    }
  }

  /** A file of audit events, one JSON object per line. */
  get auditLogPath(): string {
    return join(this.#settings.directory, "audit.jsonl");
  }

  /** CA for additional user and node certificates. */
  get ca(): LabCa {
    return this.#certificates.authority;
  }

  get #apiServerHosts(): readonly ControlPlaneHost[] {
    return [...this.#hosts.values()].filter(({ hasApiServer }) => hasApiServer);
  }

  findHost(name: string): ControlPlaneHost | undefined {
    return this.#hosts.get(name);
  }

  /** The URL that a node uses: that of its own API server, of the only one, or of the load balancer. */
  urlFor(node: string): string {
    const own = this.findHost(node);
    const [first, second] = own?.hasApiServer === true ? [own] : this.#apiServerHosts;
    return first !== undefined && second === undefined ? first.url : this.url;
  }

  clientOf(certificate: Certificate): ApiClient {
    return new ApiClient(this.url, certificate);
  }

  /** Writes a kubeconfig for this certificate, and returns its path. */
  writeKubeconfig(name: string, certificate: Certificate): string {
    return writeKubeconfigFile(join(this.#settings.directory, `${name}.kubeconfig`), name, this.url, certificate);
  }

  /** Ends the components on the previous hosts, and boots them on these, with the same CAs and keys. */
  async replaceHosts(members: readonly ControlPlaneHostOptions[]): Promise<void> {
    await this.#killHosts();
    this.#hosts.clear();
    const { auditLogPath } = this;
    const shared = { members, auditLogPath, certificates: this.#certificates, controlGroup: this.#settings.record.id };
    for (const member of members) {
      const directory = join(this.#settings.directory, member.name);
      mkdirSync(directory, { recursive: true });
      const server = await issueServerCertificate(this.ca, member.name, [member.address, this.#settings.address]);
      const settings = { ...this.#settings, ...shared, ...member, directory, server };
      this.#hosts.set(member.name, new ControlPlaneHost(settings));
    }
    await Promise.all([...this.#hosts.values()].map((host) => host.boot()));
    await this.#waitForBalancer();
  }

  /** Starts a component on each host with an API server. Its stored data survives {@link kill}. */
  start(name: ProgramName): void {
    this.#apiServerHosts.forEach((host) => {
      host.start(name);
    });
  }

  /** Simulates a crash of one component on those hosts. */
  async kill(name: ProgramName): Promise<void> {
    await Promise.all(this.#apiServerHosts.map((host) => host.kill(name)));
  }

  async waitUntilReady(): Promise<void> {
    await Promise.all(this.#apiServerHosts.map((host) => host.waitUntilReady()));
    await this.#waitForBalancer();
  }

  /** Idempotent: all callers await the same teardown. */
  stop(): Promise<void> {
    this.#teardown ??= this.#destroy();
    return this.#teardown;
  }

  async #waitForBalancer(): Promise<void> {
    await waitUntil(`${this.url} is ready`, () => this.admin.exists("/readyz"));
  }

  async #killHosts(): Promise<void> {
    await Promise.all([...this.#hosts.values()].map((host) => host.killAll()));
  }

  async #destroy(): Promise<void> {
    this.admin.close();
    await Promise.all([this.#killHosts(), this.#balancer && killChild(this.#balancer)]);
    await removeLeftovers(this.#settings.record);
  }
}

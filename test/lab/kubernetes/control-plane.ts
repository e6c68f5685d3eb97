/**
 * Real Kubernetes control plane for tests: etcd and kube-apiserver, optionally with controller manager and scheduler.
 *
 * It listens on a free loopback port, or on port 6443 in the caller's network namespace. etcd uses a Unix socket in a
 * private directory, so other users cannot reach it. Data is in memory by default: `stop` kills the processes and
 * removes the directory.
 *
 * The processes die with a killed test (parent-death signal). The next lab or control plane removes the leftover
 * directory (test/lab/hosts.ts).
 */
import { spawn, type ChildProcess } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { Failure } from "../../../src/lib/failure.ts";
import { formatHostPort } from "../../../src/lib/host-port.ts";
import {
  inControlGroup,
  type LabRecord,
  removeDeadLabs,
  removeLeftovers,
  volatileBase,
  writeLabRecord,
} from "../hosts.ts";
import { findFreePort } from "../../fixtures/free-port.ts";
import { addressPlans, primaryPlan } from "./addresses.ts";
import { ApiClient } from "./api-client.ts";
import { LabCa, type Certificate, createTokenKey } from "./certificates.ts";
import { type ProgramName, type Programs, requirePrograms } from "./programs.ts";

export class ControlPlaneFailure extends Failure<
  | { readonly code: "ProgramEnded"; readonly program: ProgramName }
  | { readonly code: "NotReady"; readonly afterMs: number }
> {}

export type ControlPlaneOptions = {
  /** A network namespace (`ip netns`) whose loopback is up. The caller deletes it, after `stop`. */
  readonly namespace?: string;
  /** The API server's listen address in the namespace, reachable from this process. */
  readonly address?: string;
  /** Where etcd stores its data, if not in memory. The caller removes it, after `stop`. */
  readonly dataDirectory?: string;
  readonly with?: readonly ("kube-controller-manager" | "kube-scheduler")[];
  /**
   * Routes to aggregated APIs by Service name. Endpoints cannot be on loopback, but an ExternalName Service can point
   * to `localhost`.
   */
  readonly findsServicesByName?: boolean;
  /** Enables MutatingAdmissionPolicies, which are off by default in this version. */
  readonly hasMutatingPolicies?: boolean | undefined;
  /** The API server records the requests to these API groups; see {@link ControlPlane.auditLogPath}. */
  readonly auditedGroups?: readonly string[] | undefined;
  /** The API server accepts the ID tokens of this provider; a user's name is the token's subject. */
  readonly oidc?: { readonly issuer: string; readonly clientId: string; readonly caPath: string };
};

const basePrograms = ["etcd", "kube-apiserver"] as const;
const storeSocket = "store:2379";
const serviceRanges = addressPlans.map(({ serviceRange }) => serviceRange).join();
/** Allows for a busy host; startup usually takes three seconds. */
const timeoutMs = 120_000;
let startedCount = 0;

/** Starts a control plane and waits until the API server is serving and has created its initial objects. */
export async function startControlPlane(options: ControlPlaneOptions = {}): Promise<ControlPlane> {
  const { namespace, address = "127.0.0.1" } = options;
  const programs = requirePrograms([...basePrograms, ...(options.with ?? [])]);
  await removeDeadLabs();
  startedCount += 1;
  const id = `tr${process.pid.toString(36)}-k${startedCount}`;
  const directory = join(volatileBase, `twinrun-run-${id}`);
  const record = writeLabRecord(id, { namespaces: [], directories: [directory], controlGroups: [id] });
  const port = namespace === undefined ? await findFreePort(address) : 6443;
  const url = `https://${formatHostPort({ host: address, port })}`;
  const settings = { ...options, record, directory, address, url, port };
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const plane = new ControlPlane(settings, await createCertificates(directory, address), programs);
  try {
    await plane.boot();
  } catch (cause) {
    await plane.stop();
    throw cause;
  }
  return plane;
}

type Certificates = Awaited<ReturnType<typeof createCertificates>>;

/** RBAC knows the users and groups in these subjects. */
async function createCertificates(directory: string, address: string) {
  const [ca, frontCa, tokenKey] = await Promise.all([
    LabCa.create(directory, "ca"),
    LabCa.create(directory, "front-ca"),
    createTokenKey(directory),
  ]);
  const hosts = ["localhost", "127.0.0.1", address, primaryPlan.apiServiceAddress, "kubernetes", "kubernetes.default"];
  const [server, admin, controllerManager, scheduler, kubeletClient, frontClient] = await Promise.all([
    ca.issue({
      name: "server",
      subject: "/CN=kube-apiserver",
      hosts: [...new Set([...hosts, "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"])],
    }),
    ca.issue({ name: "admin", subject: "/O=system:masters/CN=admin" }),
    ca.issue({ name: "kube-controller-manager", subject: "/CN=system:kube-controller-manager" }),
    ca.issue({ name: "kube-scheduler", subject: "/CN=system:kube-scheduler" }),
    ca.issue({ name: "kubelet-client", subject: "/O=system:masters/CN=kube-apiserver-kubelet-client" }),
    frontCa.issue({ name: "front-client", subject: "/CN=front-proxy-client" }),
  ]);
  return { authority: ca, tokenKey, server, admin, controllerManager, scheduler, kubeletClient, frontClient };
}

type Settings = ControlPlaneOptions & {
  readonly record: LabRecord;
  readonly directory: string;
  readonly address: string;
  readonly url: string;
  readonly port: number;
};

/** Created by {@link startControlPlane}. */
export class ControlPlane {
  readonly #settings: Settings;
  readonly #certificates: Certificates;
  readonly #programs: Programs;
  readonly #children = new Map<ProgramName, ChildProcess>();
  #teardown: Promise<void> | undefined;
  /** Client in the system:masters group. */
  readonly admin: ApiClient;
  /** Admin kubeconfig for kubectl. */
  readonly kubeconfigPath: string;

  constructor(settings: Settings, certificates: Certificates, programs: Programs) {
    this.#settings = settings;
    this.#certificates = certificates;
    this.#programs = programs;
    this.admin = new ApiClient(settings.url, certificates.admin);
    this.kubeconfigPath = this.writeKubeconfig("admin", certificates.admin);
  }

  get url(): string {
    return this.#settings.url;
  }

  /** A file of audit events, one JSON object per line. */
  get auditLogPath(): string {
    return join(this.#settings.directory, "audit.jsonl");
  }

  /** CA for additional user and node certificates. */
  get ca(): LabCa {
    return this.#certificates.authority;
  }

  /** Returns a component's log file, which is removed on stop. */
  logPath(name: ProgramName): string {
    return join(this.#settings.directory, `${name}.log`);
  }

  clientOf(certificate: Certificate): ApiClient {
    return new ApiClient(this.url, certificate);
  }

  /** Writes a kubeconfig for this certificate, as JSON (which is valid YAML). */
  writeKubeconfig(name: string, { certPath, keyPath, authorityPath }: Certificate): string {
    const path = join(this.#settings.directory, `${name}.kubeconfig`);
    const content = {
      apiVersion: "v1",
      kind: "Config",
      "current-context": name,
      clusters: [{ name: "lab", cluster: { server: this.url, "certificate-authority": authorityPath } }],
      users: [{ name, user: { "client-certificate": certPath, "client-key": keyPath } }],
      contexts: [{ name, context: { cluster: "lab", user: name } }],
    };
    writeFileSync(path, JSON.stringify(content, undefined, 2), { mode: 0o600 });
    return path;
  }

  /** Starts all components on the stored data, and waits until they are ready. */
  async boot(): Promise<void> {
    // Nothing has closed the connections to an API server that lost power.
    this.admin.close();
    // The other components exit after ten seconds without an API server.
    for (const names of [basePrograms, this.#settings.with ?? []]) {
      names.forEach((name) => {
        this.start(name);
      });
      await this.waitUntilReady();
    }
  }

  /** Kills all components at once. {@link boot} starts them again. */
  async killAll(): Promise<void> {
    const children = [...this.#children.values()];
    this.#children.clear();
    await Promise.all(children.map(killChild));
  }

  /** Starts a component. Its stored data survives {@link kill}. */
  start(name: ProgramName): void {
    const { namespace, record } = this.#settings;
    const path = present(this.#programs.get(name), `${name} is one of this control plane's programs`);
    const enter = namespace === undefined ? [] : ["ip", "netns", "exec", namespace];
    const program = ["setpriv", "--pdeathsig", "KILL", path, ...this.#listArguments(name)];
    // All components together get the CPU share of one lab node.
    const command = inControlGroup(record.id, [...enter, ...program]);
    if (name === "etcd") {
      // A killed etcd leaves its socket behind, and the next one would not replace it.
      rmSync(join(this.#settings.directory, storeSocket), { force: true });
    }
    const log = openSync(this.logPath(name), "a");
    // In a separate session, ^C reaches only the test, which then shuts everything down.
    const child = spawn(present(command[0], "a command"), command.slice(1), {
      cwd: this.#settings.directory,
      detached: true,
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    child.on("error", (error) => {
      writeFileSync(this.logPath(name), `${error.message}\n`, { flag: "a" });
    });
    this.#children.set(name, child);
  }

  /** Simulates a crash of one component. */
  async kill(name: ProgramName): Promise<void> {
    const child = this.#children.get(name);
    if (child !== undefined) {
      await killChild(child);
    }
  }

  async waitUntilReady(): Promise<void> {
    const startedAtMs = performance.now();
    while (!(await this.#isReady())) {
      this.#assertAlive();
      const afterMs = Math.round(performance.now() - startedAtMs);
      if (afterMs > timeoutMs) {
        const output = this.#readLogTail("kube-apiserver");
        throw new ControlPlaneFailure({ code: "NotReady", afterMs }, `not ready after ${afterMs} ms:\n${output}`);
      }
      await sleep(50);
    }
  }

  /** Idempotent: all callers await the same teardown. */
  stop(): Promise<void> {
    this.#teardown ??= this.#destroy();
    return this.#teardown;
  }

  async #destroy(): Promise<void> {
    this.admin.close();
    await this.killAll();
    await removeLeftovers(this.#settings.record);
  }

  async #isReady(): Promise<boolean> {
    const exists = async (path: string): Promise<boolean> =>
      this.admin.send("GET", path).then(
        ({ status }) => status === 200,
        () => false,
      );
    // Pods need the namespace's default service account, which the controller manager creates.
    const managerPaths = this.#children.has("kube-controller-manager")
      ? ["/api/v1/namespaces/default/serviceaccounts/default"]
      : [];
    const results = await Promise.all(["/readyz", "/api/v1/namespaces/default", ...managerPaths].map(exists));
    return results.every(Boolean);
  }

  #assertAlive(): void {
    for (const [program, { exitCode, signalCode, pid }] of this.#children) {
      if (exitCode !== null || signalCode !== null || pid === undefined) {
        const output = this.#readLogTail(program);
        throw new ControlPlaneFailure(
          { code: "ProgramEnded", program },
          `${program} exited during startup:\n${output}`,
        );
      }
    }
  }

  #readLogTail(name: ProgramName): string {
    return readFileSync(this.logPath(name), "utf8").trimEnd().split("\n").slice(-10).join("\n");
  }

  #listArguments(name: ProgramName): string[] {
    switch (name) {
      case "etcd":
        return this.#listEtcdArguments();
      case "kube-apiserver":
        return this.#listApiServerArguments();
      case "kube-controller-manager":
        return this.#listControllerManagerArguments();
      default:
        return [
          `--kubeconfig=${this.writeKubeconfig(name, this.#certificates.scheduler)}`,
          ...["--leader-elect=false", "--secure-port=0"],
        ];
    }
  }

  /** etcd requires socket names of the form host:port, and creates them in its working directory. */
  #listEtcdArguments(): string[] {
    const [clients, peers] = [`unix://${storeSocket}`, "unix://peers:2380"];
    return [
      ...[`--data-dir=${this.#settings.dataDirectory ?? "etcd"}`, "--name=lab", "--logger=zap", "--log-level=warn"],
      ...[`--listen-client-urls=${clients}`, `--advertise-client-urls=${clients}`],
      ...[`--listen-peer-urls=${peers}`, `--initial-advertise-peer-urls=${peers}`, `--initial-cluster=lab=${peers}`],
    ];
  }

  /** Returns the API server's flags for the policy. */
  #writeAuditPolicy(): string[] {
    const { directory, auditedGroups } = this.#settings;
    if (auditedGroups === undefined) {
      return [];
    }
    const path = join(directory, "audit-policy.json");
    const rules = [{ level: "Metadata", resources: auditedGroups.map((group) => ({ group })) }];
    writeFileSync(
      path,
      JSON.stringify({ apiVersion: "audit.k8s.io/v1", kind: "Policy", omitStages: ["RequestReceived"], rules }),
    );
    return [`--audit-policy-file=${path}`, `--audit-log-path=${this.auditLogPath}`];
  }

  #listApiServerArguments(): string[] {
    const { directory, address, port, findsServicesByName = false, oidc, hasMutatingPolicies = false } = this.#settings;
    const { authority: ca, server, kubeletClient, frontClient, tokenKey } = this.#certificates;
    return [
      `--etcd-servers=unix://${join(directory, storeSocket)}`,
      ...[`--bind-address=${address}`, `--advertise-address=${address}`, `--secure-port=${port}`],
      // A loopback address is not a valid endpoint of the `kubernetes` Service, and would log an error every ten seconds.
      ...(address.startsWith("127.") ? ["--endpoint-reconciler-type=none"] : []),
      ...[`--tls-cert-file=${server.certPath}`, `--tls-private-key-file=${server.keyPath}`],
      ...[`--client-ca-file=${ca.certPath}`, `--service-cluster-ip-range=${serviceRanges}`],
      ...["--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction", "--allow-privileged"],
      ...["--service-account-issuer=https://kubernetes.default.svc"],
      ...[`--service-account-key-file=${tokenKey.publicPath}`],
      ...[`--service-account-signing-key-file=${tokenKey.privatePath}`],
      ...[`--kubelet-client-certificate=${kubeletClient.certPath}`, `--kubelet-client-key=${kubeletClient.keyPath}`],
      "--kubelet-preferred-address-types=InternalIP",
      ...this.#writeAuditPolicy(),
      ...(hasMutatingPolicies
        ? ["--feature-gates=MutatingAdmissionPolicy=true", "--runtime-config=admissionregistration.k8s.io/v1beta1=true"]
        : []),
      // Webhooks and aggregated API servers are reached at their endpoints: there is no kube-proxy beside the API server.
      `--enable-aggregator-routing=${String(!findsServicesByName)}`,
      ...[`--requestheader-client-ca-file=${frontClient.authorityPath}`],
      ...["--requestheader-allowed-names=front-proxy-client", "--requestheader-username-headers=X-Remote-User"],
      ...["--requestheader-group-headers=X-Remote-Group", "--requestheader-extra-headers-prefix=X-Remote-Extra-"],
      ...[`--proxy-client-cert-file=${frontClient.certPath}`, `--proxy-client-key-file=${frontClient.keyPath}`],
      ...(oidc === undefined
        ? []
        : [
            `--oidc-issuer-url=${oidc.issuer}`,
            `--oidc-client-id=${oidc.clientId}`,
            `--oidc-ca-file=${oidc.caPath}`,
            "--oidc-username-prefix=-",
          ]),
    ];
  }

  #listControllerManagerArguments(): string[] {
    const { authority: ca, controllerManager, tokenKey } = this.#certificates;
    return [
      `--kubeconfig=${this.writeKubeconfig("kube-controller-manager", controllerManager)}`,
      ...["--leader-elect=false", "--secure-port=0", "--use-service-account-credentials"],
      ...[`--root-ca-file=${ca.certPath}`, `--service-account-private-key-file=${tokenKey.privatePath}`],
      ...[`--cluster-signing-cert-file=${ca.certPath}`, `--cluster-signing-key-file=${ca.keyPath}`],
    ];
  }
}

function killChild(child: ChildProcess): Promise<void> {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) {
    return Promise.resolve();
  }
  return new Promise((resolve) => {
    child.once("exit", () => {
      resolve();
    });
    child.kill("SIGKILL");
  });
}

/**
 * The processes of a control plane on one host: an etcd member, and usually an API server that uses only this member, as in k3s.
 *
 * etcd serves its clients on a Unix socket in a private directory, and its peers over mutual TLS, so other users cannot reach it.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { closeSync, cpSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { Failure } from "../../../src/lib/failure.ts";
import { formatHostPort } from "../../../src/lib/host-port.ts";
import { inControlGroup } from "../hosts.ts";
import { addressPlans } from "./addresses.ts";
import { ApiClient } from "./api-client.ts";
import type { Certificate } from "./certificates.ts";
import { type ControlPlaneCertificates, writeKubeconfigFile } from "./control-plane-certificates.ts";
import { type ProgramName, requirePrograms } from "./programs.ts";

export class ControlPlaneFailure extends Failure<
  | { readonly code: "ProgramEnded"; readonly program: ProgramName }
  | { readonly code: "NotReady"; readonly afterMs: number }
> {}

export type ComponentOptions = {
  readonly with?: readonly ("kube-controller-manager" | "kube-scheduler")[];
  /**
   * Routes to aggregated APIs by Service name. Endpoints cannot be on loopback, but an ExternalName Service can point
   * to `localhost`.
   */
  readonly findsServicesByName?: boolean;
  /** The API server records the requests to these API groups; see `ControlPlane.auditLogPath`. */
  readonly auditedGroups?: readonly string[] | undefined;
  /** The API server accepts the ID tokens of this provider; a user's name is the token's subject. */
  readonly oidc?: { readonly issuer: string; readonly clientId: string; readonly caPath: string };
};

export type ControlPlaneHostOptions = {
  readonly name: string;
  /** A network namespace (`ip netns`) whose loopback is up. */
  readonly namespace?: string | undefined;
  readonly address: string;
  /** Where etcd stores its data, if not in memory. The caller removes it. */
  readonly dataDirectory?: string;
  /** The host runs only an etcd member. */
  readonly isEtcdOnly?: boolean;
};

type Settings = ComponentOptions &
  ControlPlaneHostOptions & {
    /** The hosts of all etcd members, including this one. */
    readonly members: readonly ControlPlaneHostOptions[];
    readonly port: number;
    /** For sockets and logs. */
    readonly directory: string;
    readonly auditLogPath: string;
    readonly controlGroup: string;
    readonly certificates: ControlPlaneCertificates;
    readonly server: Certificate;
  };

const storeSocket = "store:2379";
const serviceRanges = addressPlans.map(({ serviceRange }) => serviceRange).join();
/** Allows for a busy host; startup usually takes three seconds. */
const timeoutMs = 120_000;
const restartDelayMs = 1_000;

export class ControlPlaneHost {
  readonly #settings: Settings;
  readonly #admin: ApiClient;
  readonly #children = new Map<ProgramName, ChildProcess>();
  readonly url: string;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.url = `https://${formatHostPort({ host: settings.address, port: settings.port })}`;
    this.#admin = new ApiClient(this.url, settings.certificates.admin);
  }

  get hasApiServer(): boolean {
    return this.#settings.isEtcdOnly !== true;
  }

  get #isReplicated(): boolean {
    return this.#settings.members.length > 1;
  }

  #logPath(name: ProgramName): string {
    return join(this.#settings.directory, `${name}.log`);
  }

  /** Starts all components on the stored data, and waits until they are ready. That needs a majority of etcd's members. */
  async boot(): Promise<void> {
    // Nothing has closed the connections to an API server that lost power.
    this.#admin.close();
    this.start("etcd");
    // The other components exit after ten seconds without an API server.
    for (const names of this.hasApiServer ? [["kube-apiserver" as const], this.#settings.with ?? []] : []) {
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
    this.#admin.close();
    await Promise.all(children.map(killChild));
  }

  /** Starts a component. Its stored data survives {@link kill}. */
  start(name: ProgramName): void {
    const { directory } = this.#settings;
    if (name === "etcd") {
      // A killed etcd leaves its socket behind, and the next one would not replace it.
      rmSync(join(directory, storeSocket), { force: true });
    }
    const path = present(requirePrograms([name]).get(name), name);
    const child = spawnComponent(this.#settings, [path, ...this.#listArguments(name)], this.#logPath(name));
    this.#children.set(name, child);
    if (this.#isReplicated) {
      // As systemd would. A component exits when it loses its leader election, or starts while etcd has no majority.
      child.once("exit", () => {
        setTimeout(() => {
          if (this.#children.get(name) === child) {
            this.start(name);
          }
        }, restartDelayMs).unref();
      });
    }
  }

  /** Simulates a crash of one component, which stays down until {@link start}. */
  async kill(name: ProgramName): Promise<void> {
    const child = this.#children.get(name);
    this.#children.delete(name);
    if (child !== undefined) {
      await killChild(child);
    }
  }

  /** Copies etcd's data as of one moment. A single member on any host can start from the copy. */
  backUp(target: string): void {
    const etcd = present(this.#children.get("etcd"), "etcd runs");
    etcd.kill("SIGSTOP");
    try {
      cpSync(present(this.#settings.dataDirectory, "etcd has a disk"), target, { recursive: true });
    } finally {
      etcd.kill("SIGCONT");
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

  async #isReady(): Promise<boolean> {
    // Pods need the namespace's default service account, which the controller manager creates.
    const managerPaths = this.#children.has("kube-controller-manager")
      ? ["/api/v1/namespaces/default/serviceaccounts/default"]
      : [];
    const paths = ["/readyz", "/api/v1/namespaces/default", ...managerPaths];
    return (await Promise.all(paths.map((path) => this.#admin.exists(path)))).every(Boolean);
  }

  #assertAlive(): void {
    for (const [program, { exitCode, signalCode, pid }] of this.#isReplicated ? [] : this.#children) {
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
    return readFileSync(this.#logPath(name), "utf8").trimEnd().split("\n").slice(-10).join("\n");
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
        return this.#listClientArguments(name, this.#settings.certificates.scheduler);
    }
  }

  #listClientArguments(name: ProgramName, certificate: Certificate): string[] {
    const path = writeKubeconfigFile(join(this.#settings.directory, `${name}.kubeconfig`), name, this.url, certificate);
    return [`--kubeconfig=${path}`, `--leader-elect=${String(this.#isReplicated)}`, "--secure-port=0"];
  }

  /** etcd requires socket names of the form host:port, and creates them in its working directory. */
  #listEtcdArguments(): string[] {
    const { dataDirectory = "etcd", name, members, server } = this.#settings;
    const peerUrlOf = ({ address }: ControlPlaneHostOptions): string =>
      this.#isReplicated ? `https://${formatHostPort({ host: address, port: 2380 })}` : "unix://peers:2380";
    const [clients, peers] = [`unix://${storeSocket}`, peerUrlOf(this.#settings)];
    return [
      ...[`--data-dir=${dataDirectory}`, `--name=${name}`, "--logger=zap", "--log-level=warn"],
      ...[`--listen-client-urls=${clients}`, `--advertise-client-urls=${clients}`],
      ...[`--listen-peer-urls=${peers}`, `--initial-advertise-peer-urls=${peers}`],
      `--initial-cluster=${members.map((member) => `${member.name}=${peerUrlOf(member)}`).join()}`,
      ...(this.#isReplicated ? listPeerArguments(server) : []),
    ];
  }

  /** Returns the API server's flags for the policy. */
  #writeAuditPolicy(): string[] {
    const { directory, auditedGroups, auditLogPath } = this.#settings;
    if (auditedGroups === undefined) {
      return [];
    }
    const path = join(directory, "audit-policy.json");
    const rules = [{ level: "Metadata", resources: auditedGroups.map((group) => ({ group })) }];
    writeFileSync(
      path,
      JSON.stringify({ apiVersion: "audit.k8s.io/v1", kind: "Policy", omitStages: ["RequestReceived"], rules }),
    );
    return [`--audit-policy-file=${path}`, `--audit-log-path=${auditLogPath}`];
  }

  #listApiServerArguments(): string[] {
    const { directory, address, port, findsServicesByName = false, oidc } = this.#settings;
    const { server, certificates } = this.#settings;
    return [
      `--etcd-servers=unix://${join(directory, storeSocket)}`,
      ...[`--bind-address=${address}`, `--advertise-address=${address}`, `--secure-port=${port}`],
      // A loopback address is not a valid endpoint of the `kubernetes` Service, and would log an error every ten seconds.
      ...(address.startsWith("127.") ? ["--endpoint-reconciler-type=none"] : []),
      ...listAccessArguments(server, certificates),
      ...this.#writeAuditPolicy(),
      // Webhooks and aggregated API servers are reached at their endpoints: there is no kube-proxy beside the API server.
      `--enable-aggregator-routing=${String(!findsServicesByName)}`,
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
    const { certificates } = this.#settings;
    return [
      ...this.#listClientArguments("kube-controller-manager", certificates.controllerManager),
      ...listSigningArguments(certificates),
    ];
  }
}

/** The flags of an etcd member that has peers. */
export function listPeerArguments(server: Certificate): string[] {
  return [
    ...[`--peer-cert-file=${server.certPath}`, `--peer-key-file=${server.keyPath}`],
    ...[`--peer-trusted-ca-file=${server.authorityPath}`, "--peer-client-cert-auth"],
    // The timing of k3s.
    ...["--heartbeat-interval=500", "--election-timeout=5000"],
  ];
}

/** The API server's flags for authentication, authorization and the Service range. */
export function listAccessArguments(server: Certificate, certificates: ControlPlaneCertificates): string[] {
  const { authority: ca, kubeletClient, frontClient, tokenKey } = certificates;
  return [
    ...[`--tls-cert-file=${server.certPath}`, `--tls-private-key-file=${server.keyPath}`],
    ...[`--client-ca-file=${ca.certPath}`, `--service-cluster-ip-range=${serviceRanges}`],
    ...["--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction", "--allow-privileged"],
    ...["--service-account-issuer=https://kubernetes.default.svc"],
    ...[`--service-account-key-file=${tokenKey.publicPath}`],
    ...[`--service-account-signing-key-file=${tokenKey.privatePath}`],
    ...[`--kubelet-client-certificate=${kubeletClient.certPath}`, `--kubelet-client-key=${kubeletClient.keyPath}`],
    "--kubelet-preferred-address-types=InternalIP",
    ...[`--requestheader-client-ca-file=${frontClient.authorityPath}`],
    ...["--requestheader-allowed-names=front-proxy-client", "--requestheader-username-headers=X-Remote-User"],
    ...["--requestheader-group-headers=X-Remote-Group", "--requestheader-extra-headers-prefix=X-Remote-Extra-"],
    ...[`--proxy-client-cert-file=${frontClient.certPath}`, `--proxy-client-key-file=${frontClient.keyPath}`],
  ];
}

/** The controller manager's flags for the tokens and certificates that it issues. */
export function listSigningArguments({ authority: ca, tokenKey }: ControlPlaneCertificates): string[] {
  return [
    "--use-service-account-credentials",
    ...[`--root-ca-file=${ca.certPath}`, `--service-account-private-key-file=${tokenKey.privatePath}`],
    ...[`--cluster-signing-cert-file=${ca.certPath}`, `--cluster-signing-key-file=${ca.keyPath}`],
  ];
}

/** Starts a process that dies with this one. All those of a control group together get the CPU share of one lab node. */
export function spawnComponent(
  { namespace, controlGroup, directory }: Pick<Settings, "namespace" | "controlGroup" | "directory">,
  program: readonly string[],
  logPath: string,
): ChildProcess {
  const enter = namespace === undefined ? [] : ["ip", "netns", "exec", namespace];
  const [file = "", ...args] = inControlGroup(controlGroup, [...enter, "setpriv", "--pdeathsig", "KILL", ...program]);
  const log = openSync(logPath, "a");
  // In a separate session, ^C reaches only the test, which then shuts everything down.
  const child = spawn(file, args, { cwd: directory, detached: true, stdio: ["ignore", log, log] });
  closeSync(log);
  return child.on("error", (error) => {
    writeFileSync(logPath, `${error.message}\n`, { flag: "a" });
  });
}

export function killChild(child: ChildProcess): Promise<void> {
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

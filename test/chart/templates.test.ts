/** Chart rendering tests, without a cluster. Skipped with installation advice if Helm is missing. */
import { describe, expect, test } from "@jest/globals";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { customResources } from "../../src/api/custom-resources.ts";
import { parseConsoleConfig } from "../../src/ui/api/console-config.ts";
import { parseVaultConfig } from "../../src/recovery/api/vault-config.ts";
import { parseWatchdogConfig } from "../../src/monitoring/api/watchdog-config.ts";
import { parseOperatorFlags } from "../../src/operator/operator-flags.ts";
import { AGENT_PROGRAM } from "../../src/agent/agent-flags.ts";
import { readText } from "../../src/lib/json-merge.ts";
import { parseFlags } from "../../src/platform/linux/flag-parser.ts";
import { parseQuorumFlags } from "../../src/replication/quorum/quorum-flags.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import {
  type ChartObject,
  chartPath,
  type ChartContainer,
  findPodSpec,
  type Json,
  listPodSpecs,
  optionalParts,
  readProberSettings,
  renderChart,
  renderNotes,
  runHelm,
  systemNamespace,
  templateChart,
} from "./chart.ts";
import { kustomizeBasePath, renderKustomizeBase } from "./kustomize.ts";

const root = join(import.meta.dirname, "../..");
const remedy = findRemedy(["helm"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED in templates.test.ts: ${remedy}\n`);
}

const monitoring = ["--api-versions", "monitoring.coreos.com/v1"];
const ofKind = (objects: readonly ChartObject[], kind: string): ChartObject[] =>
  objects.filter((object) => object.kind === kind);
const namesOf = (objects: readonly ChartObject[]): string[] => objects.map(({ metadata }) => metadata.name).sort();

(remedy === undefined ? describe : describe.skip)("the chart", () => {
  test("lints, in every form", () => {
    for (const set of [
      "quorum.store=pair,quorum.witness.kind=none",
      "quorum.store=etcd",
      "crds.install=false",
      "hook.mode=NetworkBinding",
    ]) {
      const { status, stdout } = runHelm("lint", "--strict", chartPath, "--set", set);
      expect({ set, status, stdout }).toMatchObject({ status: 0 });
    }
  });

  test("renders the same, byte for byte, each time", () => {
    const [one, other] = [templateChart({}, ...monitoring), templateChart({}, ...monitoring)];
    expect(one.status).toBe(0);
    expect(other.stdout).toBe(one.stdout);
  });

  test("matches config/kustomize (make generate)", () => {
    expect(renderKustomizeBase()).toBe(readFileSync(kustomizeBasePath, "utf8"));
  });

  test("exempts from Flux's substitution every object that it would change", () => {
    const fleet = { monitoring: { clusterLabel: "cluster" } };
    const objects = [{}, optionalParts, fleet].flatMap((values) => renderChart(values, "--no-hooks", ...monitoring));
    // Flux expands ${NAME}, turns $$ into $, and leaves $NAME and $(NAME) alone.
    const affected = objects.filter((object) => /\$[{$]/.test(JSON.stringify(object)));
    expect(affected.length).toBeGreaterThan(0);
    for (const { metadata } of affected) {
      expect(metadata).toMatchObject({ annotations: { "kustomize.toolkit.fluxcd.io/substitute": "disabled" } });
    }
  });

  test.each<[string, Json, string]>([
    ["an unknown store", { quorum: { store: "redis" } }, "/quorum/store"],
    ["the store lease", { quorum: { store: "lease" } }, "/quorum/store"],
    ["an unknown key", { quorum: { stroe: "etcd" } }, "stroe"],
    ["replicas as a text", { operator: { replicas: "two" } }, "/operator/replicas"],
    ["no replica", { quorum: { replicas: 0 } }, "/quorum/replicas"],
    ["an invalid digest", { image: { digest: "latest" } }, "/image/digest"],
    ["an empty repository", { hook: { image: { repository: "" } } }, "/hook/image/repository"],
    ["a port out of range", { agent: { heartbeatPort: 70_000 } }, "/agent/heartbeatPort"],
    ["a range of ports without its end", { agent: { enginePorts: { last: null } } }, "/agent/enginePorts"],
    ["a range of ports that ends before it begins", { agent: { enginePorts: { first: 8_100 } } }, "agent.enginePorts"],
    ["a port that engines may be given", { agent: { heartbeatPort: 7_500 } }, "agent.heartbeatPort"],
    ["an endpoint without a port", { quorum: { externalEndpoints: ["10.0.0.9"] } }, "/quorum/externalEndpoints/0"],
    ["an etcd that is no URL", { quorum: { etcd: { endpoints: ["10.0.0.9:2379"] } } }, "/quorum/etcd/endpoints/0"],
    ["a prefix without its slash", { quorum: { etcd: { prefix: "twinrun" } } }, "/quorum/etcd/prefix"],
    ["agents without any quorum", { quorum: { install: false } }, "/quorum/externalEndpoints"],
    ["a relative directory", { agent: { stateDirectory: "var" } }, "/agent/stateDirectory"],
    ["a duration without its unit", { certManager: { duration: "10" } }, "/certManager/duration"],
    ["an unknown log level", { agent: { logLevel: "loud" } }, "/agent/logLevel"],
    ["a time without its unit", { vault: { lockedFor: "10" } }, "/vault/lockedFor"],
    ["a site that restores without keys", { vault: { sites: { far: { restore: true } } } }, "restore"],
    ["a site of no such name", { vault: { sites: { Far_Away: {} } } }, "Far_Away"],
    ["copies without an account", { vault: { copies: { bucket: "copies" } } }, "/vault/copiesSecret"],
    ["a vault elsewhere without a certificate for it", { vault: { endpoint: "10.0.0.9:7443" } }, "/vault/tlsSecret"],
  ])("refuses %s and names it", (_when, values, place) => {
    const { status, stderr } = templateChart(values);
    expect({ status, stderr }).toMatchObject({ status: 1 });
    expect(stderr).toContain(place);
  });

  test.each([
    ["the chart's etcd", {}],
    ["the pair store", { store: "pair", witness: { kind: "none" } }],
  ])("refuses external quorum servers beside a quorum with %s, which they cannot share", (_store, quorum) => {
    const { status, stderr } = templateChart({ quorum: { ...quorum, externalEndpoints: ["10.0.0.9:7000"] } });
    expect(status).toBe(1);
    expect(stderr).toMatch(/quorum[.]externalEndpoints .*split brain.*quorum[.]install=false/);
  });

  test("[chart-quantities] accepts the quantities that Kubernetes accepts", () => {
    const values = {
      global: { imageRegistry: "registry.example:5000/mirror/" },
      imagePullSecrets: ["registry.example.com"],
      image: { repository: "Registry.example/twinrun", pullPolicy: "" },
      operator: { resources: { limits: { memory: 5e9 }, requests: { cpu: ".5", memory: "1Gi" } } },
      agent: {
        resources: { requests: { cpu: 0.5, memory: "5e8" } },
        tolerations: [{ key: "dedicated", operator: "", effect: "" }],
      },
      quorum: { etcd: { storageSize: 1_073_741_824 } },
      certManager: { enabled: true, duration: "2160h30m" },
    };
    const objects = renderChart(values);
    const [image, etcd] = ["DaemonSet twinrun-agent", "StatefulSet twinrun-etcd-0"].map(
      (name) => findPodSpec(objects, name).containers[0]?.image,
    );
    expect(image).toMatch(/^Registry[.]example[/]twinrun:/); // Only public registries have a stand-in.
    expect(etcd).toMatch(/^registry[.]example:5000[/]mirror[/]etcd:/);
  });

  test("[notes-hyperconverged] advises no patch of a KubeVirt whose HyperConverged would revert it", () => {
    const asBinding = ["--set", "hook.mode=NetworkBinding"];
    expect(renderNotes(...asBinding)).toContain("kubectl patch kubevirt");
    const owned = renderNotes(...asBinding, "--api-versions", "hco.kubevirt.io/v1beta1");
    expect(owned).toMatch(/HyperConverged[^]*kubectl twinrun doctor/);
    expect(owned).not.toContain("kubectl patch kubevirt");
  });

  test("says how the hook is pulled from a private registry in the namespaces of guests", () => {
    expect(renderNotes("--set", "imagePullSecrets={registry}")).toContain(
      `kubectl patch serviceaccount default --namespace NAMESPACE --patch '{"imagePullSecrets":[{"name":"registry"}]}'`,
    );
  });

  test("[priority-quota] may use the critical priority classes where these are limited", () => {
    const valuesOf = (values: Json): unknown =>
      ofKind(renderChart(values), "ResourceQuota").map(
        ({ spec }) => (spec?.["scopeSelector"] as { readonly matchExpressions: readonly Json[] }).matchExpressions,
      );
    const scope = { scopeName: "PriorityClass", operator: "In" };
    expect(valuesOf({})).toEqual([[{ ...scope, values: ["system-cluster-critical", "system-node-critical"] }]]);
    const none = { priorityClassName: "" };
    expect(valuesOf({ operator: none, quorum: none, agent: none })).toEqual([]);
  });

  test("[openshift-agent-scc] asks OpenShift for the agent's privileges only, and leaves the users of other pods to it", () => {
    const openShift = renderChart({}, "--api-versions", "security.openshift.io/v1");
    const isOfConstraints = (object: ChartObject): boolean =>
      JSON.stringify(object).includes("securitycontextconstraints");
    expect(openShift.filter(isOfConstraints).map(({ kind, metadata }) => `${kind} ${metadata.name}`)).toEqual([
      "ClusterRole twinrun-operator",
      "Role twinrun-agent-privileged",
    ]);
    // The operator needs a fixed user for CD pods, and no privileges.
    expect(ofKind(openShift, "ClusterRole").filter(isOfConstraints)).toMatchObject([
      { rules: expect.arrayContaining([expect.objectContaining({ resourceNames: ["nonroot-v2"], verbs: ["use"] })]) },
    ]);
    for (const { name, spec } of listPodSpecs(openShift).filter((pod) => pod.name !== "DaemonSet twinrun-agent")) {
      const seccompProfile = { type: "RuntimeDefault" };
      expect({ name, ...spec.securityContext }).toEqual({ name, runAsNonRoot: true, seccompProfile });
    }
    expect(renderChart().filter(isOfConstraints)).toEqual([]);
  });

  test("only the agent's container is privileged, and the others have no capabilities", () => {
    const pods = listPodSpecs(renderChart());
    expect(pods.map(({ name }) => name).sort()).toEqual([
      "DaemonSet twinrun-agent",
      "Deployment twinrun-operator",
      "Deployment twinrun-quorum",
      "Job twinrun-cleanup",
      "Job twinrun-uninstall",
      "Job twinrun-upgrade",
      "Pod twinrun-test",
      "StatefulSet twinrun-etcd-0",
      "StatefulSet twinrun-etcd-1",
      "StatefulSet twinrun-etcd-2",
    ]);
    for (const { name, spec } of pods) {
      const containers: ChartContainer[] = [...spec.containers, ...(spec.initContainers ?? [])];
      if (name === "DaemonSet twinrun-agent") {
        expect(containers.map((each) => [each.name, each.securityContext?.["privileged"]])).toEqual([
          ["agent", true],
          ["node-probe", undefined],
        ]);
        continue;
      }
      expect({ name, ...spec }).not.toHaveProperty("hostNetwork");
      expect({ name, ...spec }).not.toHaveProperty("hostPID");
      expect(JSON.stringify(spec["volumes"] ?? [])).not.toContain("hostPath");
      expect(spec.securityContext).toMatchObject({
        runAsNonRoot: true,
        runAsUser: 65_532,
        seccompProfile: { type: "RuntimeDefault" },
      });
      for (const { securityContext } of containers) {
        expect(securityContext).toEqual({
          allowPrivilegeEscalation: false,
          readOnlyRootFilesystem: true,
          capabilities: { drop: ["ALL"] },
        });
      }
    }
  });

  test("allows a second agent on a node, with independent readiness, unless agent.surge is off", () => {
    const strategyOf = (values: Json): unknown =>
      (renderChart(values).find(({ kind }) => kind === "DaemonSet")?.["spec"] as Json)["updateStrategy"];
    expect(strategyOf({})).toEqual({ type: "RollingUpdate", rollingUpdate: { maxSurge: "100%", maxUnavailable: 0 } });
    expect(strategyOf({ agent: { surge: false } })).toEqual({ type: "OnDelete" });
    const { containers, initContainers } = findPodSpec(renderChart(), "DaemonSet twinrun-agent");
    expect(containers[0]).not.toHaveProperty("ports");
    expect(containers[0]).toMatchObject({
      args: expect.arrayContaining(["--successor", "--started-link=/tmp/started"]),
      startupProbe: { exec: { command: ["test", "-e", "/tmp/started"] } },
    });
    expect(initContainers?.[0]).toMatchObject({ ports: [{ name: "heartbeat" }, { name: "metrics" }] });
  });

  test("passes valid flags to each process", () => {
    const argsOf = (values: Json, name: string): string[] => {
      const all = findPodSpec(renderChart(values), name).containers[0]?.args ?? [];
      // The leading arguments are for Node.js.
      const [script, ...args] = all.slice(all.findIndex((each) => !each.startsWith("--")));
      expect(existsSync(join(root, script ?? ""))).toBe(true);
      // Variables that the kubelet expands.
      return args.map((arg) =>
        arg.replace("$(POD_NAMESPACE)", systemNamespace).replaceAll(/[$][(]\w+[)]/g, "10.0.0.1"),
      );
    };
    expect(parseOperatorFlags(argsOf({}, "Deployment twinrun-operator"))).toMatchObject({
      settings: {
        maxReplicasPerNode: 100,
        hookImage: expect.stringContaining("twinrun-hook:"),
        hookMode: "Sidecar",
        ports: { low: 7_100, high: 8_099 },
      },
    });
    const role = ofKind(renderChart(), "ClusterRole").find(({ metadata }) => metadata.name === "twinrun-operator");
    expect(JSON.stringify(role)).not.toContain("secrets");
    const limits = { guests: { maxReplicasPerNode: 0 } };
    expect(parseOperatorFlags(argsOf(limits, "Deployment twinrun-operator")).settings).toMatchObject(limits.guests);
    const quorumOf = (quorum: Json): unknown => {
      const { quorumService, quorum: others } = parseOperatorFlags(argsOf({ quorum }, "Deployment twinrun-operator"));
      return [quorumService, ...others.map(({ host }) => host)];
    };
    const externalEndpoints = ["10.0.0.9:7000"];
    expect(quorumOf({})).toEqual(["twinrun-quorum"]);
    const sharedEtcd = { endpoints: ["https://10.0.0.9:2379"] };
    expect(quorumOf({ externalEndpoints, etcd: sharedEtcd })).toEqual(["twinrun-quorum", "10.0.0.9"]);
    expect(quorumOf({ install: false, externalEndpoints })).toEqual([undefined, "10.0.0.9"]);
    const etcd = argsOf({}, "Deployment twinrun-quorum");
    expect(parseQuorumFlags(etcd).store.tag).toBe("etcd");
    const agent = argsOf({ agent: { uplinks: ["eth0"], verifyWindow: "22:00-05:00 UTC" } }, "DaemonSet twinrun-agent");
    expect(parseFlags(AGENT_PROGRAM.flags, agent)).toMatchObject({
      uplink: ["eth0"],
      "verify-window": "22:00-05:00 UTC",
    });
    expect(agent).not.toContain("--no-relax-conntrack");
    const optedOut = argsOf({ agent: { relaxConntrack: false } }, "DaemonSet twinrun-agent");
    expect(parseFlags(AGENT_PROGRAM.flags, optedOut)).toMatchObject({
      "no-relax-conntrack": true,
    });
  });

  test("passes the prober settings to the operator", () => {
    const settings = readProberSettings(renderChart());
    expect(settings).toMatchObject({ agentPort: 7_002, securityContext: { runAsUser: 65_532 } });
    expect(readProberSettings(renderChart({ probing: null }))).toEqual(settings);
    const values = { imagePullSecrets: ["registry"], agent: { metricsPort: 9_444 } };
    expect(readProberSettings(renderChart(values, "--api-versions", "security.openshift.io/v1"))).toEqual({
      ...settings,
      pullSecrets: ["registry"],
      agentPort: 9_444,
      securityContext: { runAsNonRoot: true, seccompProfile: { type: "RuntimeDefault" } },
    });
  });

  test("omits the probers' settings and permissions when they are disabled, and still confines the operator's pods", () => {
    const objects = renderChart({ probing: { enabled: false } });
    expect(readProberSettings(objects)).toBeUndefined();
    expect(namesOf(objects)).not.toContain("twinrun-operator-probing");
    expect(namesOf(ofKind(objects, "ValidatingAdmissionPolicyBinding"))).toContain("twinrun-prober-pods");
  });

  test("delegates the CAs to cert-manager on request", () => {
    const kinds = (values: Json): string[] =>
      ofKind(renderChart(values), "Certificate").map(
        ({ metadata, spec }) => `${metadata.name} ${String(spec?.["isCA"])}`,
      );
    expect(kinds({})).toEqual([]);
    expect(kinds({ certManager: { enabled: true } })).toEqual(["twinrun-ca true", "twinrun-etcd-ca true"]);
    expect(kinds({ certManager: { enabled: true }, quorum: { store: "pair", witness: { kind: "none" } } })).toEqual([
      "twinrun-ca true",
    ]);
    const { containers } = findPodSpec(renderChart({ certManager: { enabled: true } }), "Deployment twinrun-operator");
    expect(containers[0]?.args).toContain("--authority=cert-manager");
  });

  test("allows ingress only to the ports of its processes, excluding health checks", () => {
    const objects = renderChart();
    const listening = listPodSpecs(objects)
      .filter(({ spec }) => spec["hostNetwork"] !== true)
      .flatMap(({ name, spec }) =>
        spec.containers.flatMap(({ args = [], command = [] }) =>
          [...args, ...command].flatMap((each) => {
            const port = /^--(?:listen[a-z-]*|metrics|streams)=(?:https:[/][/]0[.]0[.]0[.]0|\[::\]):([0-9]+)$/.exec(
              each,
            )?.[1];
            return port === undefined ? [] : [`${/(operator|quorum|etcd)/.exec(name)?.[1] ?? name} ${port}`];
          }),
        ),
      );
    const allowedPorts = ofKind(objects, "NetworkPolicy").flatMap(({ metadata, spec }) =>
      (spec?.["ingress"] as { readonly ports: readonly { readonly port: number }[] }[]).flatMap(({ ports }) =>
        ports.map(({ port }) => `${metadata.name.replace("twinrun-", "")} ${port}`),
      ),
    );
    expect([...new Set(allowedPorts)].sort()).toEqual([...new Set(listening)].sort());
    expect(allowedPorts.length).toBeGreaterThanOrEqual(5);
  });

  test("bounds the memory of everything that is not a guest's", () => {
    for (const { name, spec } of listPodSpecs(renderChart())) {
      for (const { resources } of spec.containers) {
        const limits = resources?.["limits"] as Json;
        expect({ name, limits }).toEqual({
          name,
          limits: name.endsWith("agent") ? {} : { memory: expect.any(String) },
        });
        expect(resources?.["requests"]).toEqual({ cpu: expect.any(String), memory: expect.any(String) });
      }
    }
  });

  test("gives probes that need CPU time more than the default second, so that a busy node loses no healthy pod", () => {
    const hurried = listPodSpecs(renderChart(optionalParts)).filter(({ spec }) =>
      spec.containers
        .flatMap((container) => Object.entries(container).filter(([field]) => field.endsWith("Probe")))
        .map(([, probe]) => probe as { tcpSocket?: unknown; timeoutSeconds?: number })
        .some(({ tcpSocket, timeoutSeconds = 1 }) => tcpSocket === undefined && timeoutSeconds < 4),
    );
    expect(hurried.map(({ name }) => name)).toEqual([]);
  });

  test("names images by digest where one is given", () => {
    const digest = `sha256:${"a".repeat(64)}`;
    const objects = renderChart({ image: { digest }, hook: { image: { digest } } });
    const { containers } = findPodSpec(objects, "Deployment twinrun-operator");
    expect(containers[0]?.image).toBe(`docker.io/twinrun/twinrun@${digest}`);
    expect(containers[0]?.args?.join(" ")).toContain(`docker.io/twinrun/twinrun-hook@${digest}`);
  });

  test("puts its objects into its own namespace, and nowhere else", () => {
    const namespaces = new Set(renderChart(optionalParts).map(({ metadata }) => metadata.namespace));
    expect(namespaces).toEqual(new Set([systemNamespace, undefined]));
  });

  describe("the console", () => {
    const certificateAuthority = "-----BEGIN CERTIFICATE-----\nMII\n-----END CERTIFICATE-----\n";
    const expected = {
      enabled: true,
      address: "https://twinrun.example.org",
      tlsSecret: "console-tls",
      clusters: [{ name: "hamburg", server: "https://10.0.0.1:6443", certificateAuthority }],
    };

    test("is disabled by default, and names its required values", () => {
      expect(namesOf(renderChart()).filter((name) => name.includes("console"))).toEqual([]);
      const { status, stderr } = templateChart({ console: { enabled: true } });
      expect({ status, stderr }).toMatchObject({
        status: 1,
        stderr: expect.stringContaining("console.address"),
      });
    });

    test("has no permissions or token, and is configured from the values", () => {
      const objects = renderChart({ console: expected });
      const spec = findPodSpec(objects, "Deployment twinrun-console");
      expect(spec).toMatchObject({ serviceAccountName: "twinrun-console", automountServiceAccountToken: false });
      const bindings = objects.filter(({ kind }) => /RoleBinding$/.test(kind));
      expect(bindings.filter((binding) => JSON.stringify(binding).includes("twinrun-console"))).toEqual([]);
      const map = ofKind(objects, "ConfigMap").find(({ metadata }) => metadata.name === "twinrun-console");
      const { data = {} } = map as unknown as { readonly data?: Readonly<Record<string, string>> };
      expect(parseConsoleConfig(parse(data["console.yaml"] ?? ""), "console.yaml")).toMatchObject({
        address: expected.address,
        systemNamespace,
        clusters: [
          { name: "local", trustsOidc: false },
          { name: "hamburg", server: "https://10.0.0.1:6443", caPath: "/etc/twinrun/console/hamburg.crt" },
        ],
      });
      expect(data["hamburg.crt"]).toBe(certificateAuthority);
      const limits = { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } };
      expect(spec).toMatchObject({
        securityContext: { runAsNonRoot: true },
        containers: [{ securityContext: limits }],
      });
      expect(
        ofKind(objects, "NetworkPolicy").find(({ metadata }) => metadata.name === "twinrun-console"),
      ).toMatchObject({
        spec: { ingress: [{ ports: [{ port: 8443 }] }] },
      });
    });

    test("gives the provider's tokens only to clusters that trust it, and takes the client's secret from a Secret", () => {
      const oidc = {
        issuer: "https://login.example.org",
        clientId: "12345",
        secretName: "console-oidc",
        certificateAuthority,
      };
      const clusters = [...expected.clusters, { ...expected.clusters[0], name: "bremen", trustsOidc: true }];
      const objects = renderChart({ console: { ...expected, clusters, oidc } });
      const map = ofKind(objects, "ConfigMap").find(({ metadata }) => metadata.name === "twinrun-console");
      const { data = {} } = map as unknown as { readonly data?: Readonly<Record<string, string>> };
      expect(parseConsoleConfig(parse(data["console.yaml"] ?? ""), "console.yaml")).toMatchObject({
        oidc: {
          clientId: "12345",
          clientSecretPath: "/etc/twinrun/oidc/clientSecret",
          caPath: "/etc/twinrun/console/oidc.pem",
        },
        clusters: [{ trustsOidc: true }, { trustsOidc: false }, { trustsOidc: true }],
      });
      expect(data["oidc.pem"]).toBe(certificateAuthority);
      expect(JSON.stringify(findPodSpec(objects, "Deployment twinrun-console"))).toContain(
        '"secretName":"console-oidc"',
      );
      expect(templateChart({ console: { ...expected, oidc: { issuer: oidc.issuer } } }).stderr).toContain(
        "console.oidc.clientId",
      );
    });
  });

  describe("the vault", () => {
    const vault = {
      enabled: true,
      sites: { hamburg: { guestsMax: 7 } },
      encryptionSecret: "points-key",
      previousEncryptionSecret: "old-key",
      copies: { endpoint: "https://s3.example.org", bucket: "twinrun-copies", every: "1h", wholeEvery: "1d" },
      copiesSecret: "s3-account",
      service: { type: "NodePort", nodePort: 30_443 },
    };
    const flagsOf = (values: Json): unknown => {
      const { args = [] } = findPodSpec(renderChart(values), "Deployment twinrun-operator").containers[0] ?? {};
      return parseOperatorFlags(args.slice(args.indexOf("src/main/operator.ts") + 1)).vault;
    };

    test("is disabled by default, as are the operator's permissions for it", () => {
      const names = namesOf(renderChart()).filter((name) => /vault|operator-recovery/.test(name));
      expect([names, flagsOf({})]).toEqual([[], undefined]);
      expect(namesOf(renderChart({ vault })).filter((name) => name === "twinrun-operator-recovery")).toHaveLength(4);
    });

    test("has a pod like the quorum's: no permissions, no token, file-based probes, bounded memory", () => {
      const objects = renderChart({ vault });
      const spec = findPodSpec(objects, "StatefulSet twinrun-vault");
      expect(spec).toMatchObject({
        automountServiceAccountToken: false,
        securityContext: { runAsNonRoot: true, runAsUser: 65_532 },
        containers: [
          {
            image: expect.stringContaining("twinrun-vault:"),
            securityContext: {
              allowPrivilegeEscalation: false,
              readOnlyRootFilesystem: true,
              capabilities: { drop: ["ALL"] },
            },
            readinessProbe: { exec: { command: ["sh", "-c", expect.stringContaining("/run/twinrun/ready")] } },
            resources: { limits: { memory: expect.any(String) } },
          },
        ],
      });
      const [service] = ofKind(objects, "Service").filter(({ metadata }) => metadata.name === "twinrun-vault");
      expect(service?.spec).toMatchObject({ type: "NodePort", ports: [{ port: 7_443, nodePort: 30_443 }] });
      const policy = ofKind(objects, "NetworkPolicy").find(({ metadata }) => metadata.name === "twinrun-vault");
      expect(policy?.spec).toMatchObject({ ingress: [{ ports: [{ port: 7_443 }, { port: 9_443 }] }] });
    });

    test("is configured from the values", () => {
      const map = ofKind(renderChart({ vault }), "ConfigMap").find(({ metadata }) => metadata.name === "twinrun-vault");
      const { data } = map as unknown as { readonly data: Readonly<Record<string, string>> };
      expect(parseVaultConfig(parse(data["vault.yaml"] ?? ""), "vault.yaml")).toMatchObject({
        listen: { port: 7_443 },
        operators: ["twinrun"],
        sites: { hamburg: { guestsMax: 7 } },
        retention: { recent: 1_800_000, recentMax: 30, hourly: 86_400_000, daily: 864_000_000 },
        lockedFor: 864_000_000,
        tests: { everyDays: 0, at: "03:00" },
        previousEncryptionKeyPath: "/etc/twinrun/previous-encryption/key",
        encryptionKeyPath: "/etc/twinrun/encryption/key",
        copies: {
          endpoint: "https://s3.example.org",
          bucket: "twinrun-copies",
          every: 3_600_000,
          mode: "Compliance",
          accessKeyIdPath: "/etc/twinrun/copies/accessKeyId",
        },
      });
      const { volumes } = findPodSpec(renderChart({ vault }), "StatefulSet twinrun-vault");
      expect(volumes).toContainEqual({ name: "copies", secret: expect.objectContaining({ secretName: "s3-account" }) });
    });

    test("comes with snapshots.enabled, closed to other sites, and no template holds its key", () => {
      const snapshots = { enabled: true };
      const observe = (values: Json): unknown => {
        const objects = renderChart({ snapshots, ...values });
        const find = (kind: string): ChartObject | undefined =>
          ofKind(objects, kind).find(({ metadata }) => metadata.name === "twinrun-vault");
        const config = parseVaultConfig(parse(readText(find("ConfigMap"), "data", "vault.yaml") ?? ""), "vault.yaml");
        const { args = [] } = findPodSpec(objects, "Deployment twinrun-operator").containers[0] ?? {};
        const { snapshotKeySecret } = parseOperatorFlags(args.slice(args.indexOf("src/main/operator.ts") + 1));
        expect(findPodSpec(objects, "StatefulSet twinrun-vault")["volumes"]).toContainEqual({
          name: "encryption",
          secret: expect.objectContaining({ secretName: snapshotKeySecret }),
        });
        expect(ofKind(objects, "Secret")).toEqual([]);
        expect(JSON.stringify(findPodSpec(objects, "Job twinrun-cleanup"))).not.toContain("twinrun-vault-key");
        return [snapshotKeySecret, Object.keys(config.sites), find("Service")?.spec?.["type"]];
      };
      expect(observe({})).toEqual(["twinrun-vault-key", ["twinrun-snapshots"], "ClusterIP"]);
      expect(observe({ vault })).toEqual(["points-key", ["hamburg", "twinrun-snapshots"], "NodePort"]);
    });

    test("is configured in the operator, with the settings that pods need to read from it", () => {
      const image = expect.stringContaining("docker.io/twinrun/twinrun:");
      expect(flagsOf({ vault, imagePullSecrets: ["one", "two"] })).toMatchObject({
        service: "twinrun-vault",
        endpoint: undefined,
        tlsSecret: "twinrun-operator-tls",
        image,
        pullSecrets: ["one", "two"],
      });
      const elsewhere = { endpoint: "10.0.0.9:7443", tlsSecret: "vault-operator" };
      const { tlsSecret } = elsewhere;
      expect(flagsOf({ vault: elsewhere })).toMatchObject({
        endpoint: { host: "10.0.0.9", port: 7_443 },
        tlsSecret,
      });
    });
  });

  describe("the watchdog", () => {
    const url = "http://alertmanager:9093";
    const secret = "notify";
    const outside = { urlPath: "/etc/twinrun/secret/heartbeat" };
    const watchdog = { enabled: true, alertmanagers: [{ url }], outside, secret, expectsMonitoring: true };

    test("is disabled by default, and requires a notification receiver", () => {
      expect(namesOf(renderChart({}))).not.toContain("twinrun-watchdog");
      expect(templateChart({ watchdog: { enabled: true } }).stderr).toContain("watchdog.alertmanagers");
    });

    test("is configured from the values, and agents and operator get its address", () => {
      const objects = renderChart({ watchdog });
      const map = ofKind(objects, "ConfigMap").find(({ metadata }) => metadata.name === "twinrun-watchdog");
      const { data } = map as unknown as { readonly data: Readonly<Record<string, string>> };
      expect(parseWatchdogConfig(parse(data["watchdog.yaml"] ?? ""), "watchdog.yaml")).toMatchObject({
        listen: { port: 7_700 },
        expects: ["operator", "monitoring"],
        alertmanagers: [{ url }],
        outside: { ...outside, everySeconds: 60, failure: "/fail" },
        details: false,
      });
      for (const name of ["Deployment twinrun-operator", "DaemonSet twinrun-agent"]) {
        const { args } = findPodSpec(objects, name).containers[0] ?? {};
        expect(args).toContain("--watchdog=[$(TWINRUN_WATCHDOG_SERVICE_HOST)]:7700");
      }
    });

    test("gives Node the flags that it has on a host, with which its memory is measured", () => {
      const script = readFileSync(join(root, "src/main/start.sh"), "utf8");
      const flags = /= watchdog \]; then\s+exec "\$node" (.+) "\$file"/.exec(script)?.[1];
      const { args } = findPodSpec(renderChart({ watchdog }), "Deployment twinrun-watchdog").containers[0] ?? {};
      expect(args?.join(" ")).toContain(`${flags} src/main/watchdog.ts`);
    });

    test("runs without permissions, and is reachable on its port", () => {
      const objects = renderChart({ watchdog });
      expect(findPodSpec(objects, "Deployment twinrun-watchdog")).toMatchObject({
        automountServiceAccountToken: false,
        securityContext: { runAsNonRoot: true },
        containers: [{ securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true } }],
        volumes: expect.arrayContaining([{ name: "secret", secret: expect.objectContaining({ secretName: secret }) }]),
      });
      const policy = ofKind(objects, "NetworkPolicy").find(({ metadata }) => metadata.name === "twinrun-watchdog");
      expect(policy?.spec).toMatchObject({ ingress: [{ ports: [{ port: 7_700 }, { port: 9_443 }] }] });
    });
  });

  test.each(["Plugin", "sidecar"])("refuses the hook mode %s by its name, and lists the valid ones", (mode) => {
    expect(templateChart({ hook: { mode } })).toMatchObject({
      status: 1,
      stderr: expect.stringMatching(`hook.mode is ${mode}, .*set it to Sidecar or NetworkBinding`),
    });
  });

  describe("CRDs", () => {
    test("are retained on uninstall by default", () => {
      const listResourcePolicies = (values: Json): unknown[] =>
        ofKind(renderChart(values), "CustomResourceDefinition").map(
          ({ metadata }) => metadata.annotations?.["helm.sh/resource-policy"],
        );
      expect(listResourcePolicies({})).toEqual(customResources.map(() => "keep"));
      expect(listResourcePolicies({ crds: { keep: false } })).toEqual(customResources.map(() => undefined));
      expect(listResourcePolicies({ crds: { install: false } })).toEqual([]);
    });

    test("are otherwise those of crds/", () => {
      for (const { metadata, spec } of ofKind(renderChart(), "CustomResourceDefinition")) {
        const file = join(root, "crds", `${metadata.name.replace(/[.].*/, "")}.yaml`);
        expect({ spec }).toEqual({ spec: (parse(readFileSync(file, "utf8")) as ChartObject).spec });
      }
    });
  });

  describe("the quorum", () => {
    test("stores its records in a three-member etcd on separate nodes", () => {
      const objects = renderChart();
      const members = ofKind(objects, "StatefulSet");
      expect(namesOf(members)).toEqual(["twinrun-etcd-0", "twinrun-etcd-1", "twinrun-etcd-2"]);
      for (const name of namesOf(members)) {
        const { affinity, containers } = findPodSpec(objects, `StatefulSet ${name}`);
        expect(JSON.stringify(affinity)).toContain("requiredDuringScheduling");
        expect(containers[0]?.command).toEqual(
          expect.arrayContaining(["--client-cert-auth", "--peer-client-cert-auth"]),
        );
        expect(containers[0]?.command?.join(" ")).not.toContain("http://");
      }
      const { containers, affinity } = findPodSpec(objects, "Deployment twinrun-quorum");
      expect(containers[0]?.args?.join(" ")).toContain("--store=etcd:https://$(TWINRUN_ETCD_0_SERVICE_HOST):2379,");
      expect(JSON.stringify(affinity)).toContain("requiredDuringScheduling");
    });

    test("runs three pods without a token, unless another number is set", () => {
      const specOf = (quorum: Json): unknown =>
        ofKind(renderChart({ quorum }), "Deployment").find(({ metadata }) => metadata.name === "twinrun-quorum")?.spec;
      expect(specOf({})).toMatchObject({ replicas: 3, template: { spec: { automountServiceAccountToken: false } } });
      expect(specOf({ replicas: 2 })).toMatchObject({ replicas: 2 });
    });

    test("or in an etcd of the user's own", () => {
      const etcd = { endpoints: ["https://10.0.0.9:2379"], tlsSecret: "mine", userSecret: "my.user" };
      const objects = renderChart({ quorum: { etcd } });
      expect(ofKind(objects, "StatefulSet")).toEqual([]);
      const spec = findPodSpec(objects, "Deployment twinrun-quorum");
      expect(spec.containers[0]?.args).toEqual(expect.arrayContaining(["--store=etcd:https://10.0.0.9:2379"]));
      expect(JSON.stringify(spec["volumes"])).toContain('"secretName":"mine"');
      expect(JSON.stringify(spec["volumes"])).toContain('"secretName":"my.user"');
      const args = spec.containers[0]?.args?.filter((arg) => arg.startsWith("--") && !arg.includes("$(")) ?? [];
      expect(parseQuorumFlags(args).store).toMatchObject({
        options: { user: { namePath: "/etc/twinrun/etcd-user/username" } },
      });
    });

    test("or is external", () => {
      const objects = renderChart({ quorum: { install: false, externalEndpoints: ["10.0.0.9:7000"] } });
      expect(namesOf(objects).filter((name) => /quorum|etcd/.test(name))).toEqual([]);
      const [agent] = findPodSpec(objects, "DaemonSet twinrun-agent").containers;
      expect(agent?.args).toContain("--quorum=10.0.0.9:7000");
      expect(agent?.args?.join(" ")).not.toContain("--quorum-service");
    });
  });

  test("has Prometheus metrics and alerts only if Prometheus is installed and they are enabled", () => {
    const kinds = (values: Json, ...more: string[]): string[] =>
      renderChart(values, ...more)
        .filter(({ apiVersion }) => apiVersion.startsWith("monitoring.coreos.com/"))
        .map(({ kind }) => kind);
    expect(kinds({})).toEqual([]);
    expect(kinds({}, ...monitoring).sort()).toEqual(["PodMonitor", "PodMonitor", "PrometheusRule"]);
    expect(kinds({ monitoring: { podMonitor: false, prometheusRule: false } }, ...monitoring)).toEqual([]);
    const [rule] = ofKind(renderChart({}, ...monitoring), "PrometheusRule");
    const text = JSON.stringify(rule);
    expect(text.match(/"runbook_url"/g)?.length).toBe(text.match(/"alert"/g)?.length);
  });
});

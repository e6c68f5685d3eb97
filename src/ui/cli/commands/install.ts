/** `install`: reads the cluster, prints the planned values, installs or upgrades the chart with Helm, and checks the result. */
import { existsSync } from "node:fs";
import { REPLICATION_LINKS_ANNOTATION } from "../../../api/requests.ts";
import { isNodeReady } from "../../../cluster/core/objects/node-eligibility.ts";
import type { KubeVirt, Node } from "../../../cluster/core/objects/object-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { messageOf } from "../../../lib/failure.ts";
import { parseHostPort } from "../../../lib/host-port.ts";
import { isJson, isSameJson, type Json, readObject, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { parseYamlDocuments } from "../../../platform/kube/yaml-documents.ts";
import { readConfigText } from "../../../platform/linux/config-text.ts";
import { planLinks, validateSubnets } from "../../core/install-links.ts";
import {
  encodeGatePatch,
  type InstallFacts,
  type InstallPlan,
  type InstallRequest,
  listVmNodes,
  mergeValues,
  planInstall,
} from "../../core/install-plan.ts";
import { listSecretValues, omitValues } from "../../core/install-values.ts";
import { formatProofResult, hasUserVms, planProof, PROOF_ACCOUNT } from "../../doctor/core/install-proof.ts";
import { checkCluster } from "../../doctor/core/cluster-checks.ts";
import { isDefaultStorageClass } from "../../doctor/core/guest-checks.ts";
import { readClusterFacts, TWINRUN_SELECTOR } from "../../doctor/read-facts.ts";
import { redactText } from "../../doctor/redaction.ts";
import { evaluateUpgrade } from "../../doctor/upgrade-guard.ts";
import { confirm } from "../shell/confirm.ts";
import { findObject, kinds, listObjects, type Session, type Command, tryLookup } from "../shell/session.ts";
import {
  applyChartAndWatchHook,
  countEarlierAgents,
  buildUpgradeFailure,
  waitForAgents,
  waitForPairing,
  waitForWorkloads,
} from "./install-wait.ts";
import { readChartSchema, readInstalledRelease, renderAgentPod } from "./install-helm.ts";
import { readNodeAddresses } from "./install-probe.ts";
import { runDoctor } from "./doctor.ts";
import { pickFlags, SHARED_FLAGS } from "../shell/command.ts";

const FLAGS = {
  values: {
    value: "FILE",
    multiple: true,
    help: "chart values, which override the derived or installed ones, and those of earlier files",
    completes: "file",
  },
  links: {
    value: "SUBNET,...",
    help: "the subnets of the replication links, the fastest first (default: derived from the nodes)",
  },
  witness: {
    value: "HOST:PORT",
    help: "use the pair store on two nodes, with this witness server; none risks split brain",
  },
  "dry-run": { help: "only run the checks, and print the values" },
  yes: {
    ...SHARED_FLAGS.yes,
    help: "enable a feature gate of KubeVirt, change the quorum, or drop unknown values, without asking",
  },
  ...pickFlags("timeout"),
} as const;

export const INSTALL_COMMAND: Command = {
  summary: "install Twinrun with values that suit the cluster, or upgrade it",
  usage: "",
  arguments: { min: 0, max: 0 },
  flags: FLAGS,
  waits: {
    isDefault: true,
    until: "the pods are ready, one more agent is upgraded, or a step of the smoke test is done",
    timeoutMs: 600_000,
  },
  details: [
    "Installs the chart that comes with this plugin, and runs doctor. It needs Helm and administrator access. The values go " +
      "to standard output, so that you can keep them in Git, and everything else to standard error.",
    "Until a smoke test has passed, the command ends with one in the current namespace, and fails if that fails. It omits " +
      "the test, and reports that, if there are protected VMs, or a witness or external quorum must join first. If a pod does " +
      "not come up, the command quotes its last error within two minutes.",
    "A new installation gets etcd on three or more nodes; two nodes need --witness. A short-lived pod reads each node's " +
      "addresses, also with --dry-run. If the nodes share one network besides their own, both become replication links. " +
      "Nodes that are annotated with links retain them.",
    "The command asks before it enables a feature gate of KubeVirt, and before it replaces or removes the installed " +
      "witness or store. --witness overrides --values. If you repeat the command, the installed values and links are " +
      "retained. Installed values that look secret are not printed.",
    "Over an earlier release, the command upgrades. It lists the installed values that the chart no longer knows, and asks before " +
      "it drops them. If the installation uses something that this release lacks, it changes nothing and names the step to " +
      "take first; --dry-run shows that too. With protected VMs it ends when all agents are replaced, and does not run doctor.",
  ],
  examples: [
    { line: "install > values.yaml", summary: "install or upgrade, and keep the values" },
    { line: "install --witness 192.0.2.9:7400", summary: "on two nodes, with a witness outside the cluster" },
  ],
  run: runInstall,
};

type Facts = InstallFacts & { readonly kubernetesVersion: string; readonly hasNamespace: boolean };
type Request = InstallRequest & { readonly subnets: readonly string[] | undefined };
/** The value of the links annotation by node. */
type Links = ReadonlyMap<string, string>;

const readDeclaredLinks = ({ metadata }: Node): string | undefined =>
  metadata.annotations?.[REPLICATION_LINKS_ANNOTATION];

async function runInstall(session: Session<typeof FLAGS>): Promise<number> {
  const { terminal, invocation } = session;
  const request = await parseRequest(session);
  const facts = await readFacts(session);
  const plan = planInstall(facts, request);
  if (plan.tag === "refused") {
    throw new CliFailure("Refused", plan.message);
  }
  await checkUpgrade(session, facts, plan.values);
  const links = await chooseLinks(session, facts, plan.values, request.subnets);
  terminal.print([
    ...[...links].map(([node, value]) => `# kubectl annotate node ${node} ${REPLICATION_LINKS_ANNOTATION}=${value}`),
    ...formatValues(plan.values, request.values),
  ]);
  await confirmDroppedValues(session, plan);
  await confirmQuorumChange(session, plan);
  if (invocation.switches.has("dry-run")) {
    if (plan.gate !== undefined) {
      terminal.log(`KubeVirt lacks the feature gate ${plan.gate}, which the installation would offer to enable.`);
    }
    return 0;
  }
  await enableGate(session, facts.kubevirt, plan.gate);
  await install(session, facts, plan, links);
  return verifyInstallation(session, facts, plan.values);
}

const isUpgrade = ({ release, ownVersion }: Facts): boolean => release !== undefined && release.version !== ownVersion;

/** Runs the guard's rules and the chart's validation before any question, so that nobody confirms what is then refused. */
async function checkUpgrade(session: Session, facts: Facts, values: Json): Promise<void> {
  if (!isUpgrade(facts)) {
    return;
  }
  const usesBinding = readText(values, "hook", "mode") === "NetworkBinding";
  const { refusals, notices } = await evaluateUpgrade(session, { namespace: facts.systemNamespace, usesBinding });
  if (refusals.length > 0) {
    throw buildUpgradeFailure(refusals);
  }
  await renderAgentPod(session, values, facts.kubernetesVersion);
  await assertSameImages(session, facts);
  notices.forEach((notice) => session.terminal.log(`Warning: ${notice}`));
}

/** The output may go to a log or to Git. The user's own files may be there already, but the release's stored values are not. */
function formatValues(values: Json, given: Json): readonly string[] {
  const secrets = listSecretValues(values, (text) => redactText(text) !== text).filter(
    (path) => readPath(given, ...path) === undefined,
  );
  return [
    ...secrets.map((path) => `# ${path.join(".")} stays installed, but is not shown, because it may have a secret`),
    encodeOutput(omitValues(values, secrets), "yaml"),
  ];
}

async function confirmDroppedValues(session: Session, { dropped }: InstallPlan): Promise<void> {
  if (dropped.length === 0) {
    return;
  }
  const explains = [
    `Twinrun ${session.ownVersion} does not know these installed values, so the upgrade drops them:`,
    ...dropped.map((value) => `  ${value}`),
    "CHANGELOG.md says what applies instead.",
  ];
  if (session.invocation.switches.has("dry-run")) {
    explains.forEach((line) => session.terminal.log(line));
  } else {
    await confirm(session, { explains, asks: "Drop them, and upgrade?" });
  }
}

async function verifyInstallation(session: Session, facts: Facts, values: Json): Promise<number> {
  const { terminal, systemNamespace: namespace } = session;
  const installed = facts.release?.values;
  const listVms = (): Promise<readonly KubeObject[]> => listObjects(session, kinds.protectedVm);
  // The CRDs of a new installation may not be served yet.
  const hasVms = hasUserVms(valueOr(await tryLookup(listVms()), []));
  await waitForWorkloads(session, hasVms);
  if (hasVms && (isUpgrade(facts) || (await countEarlierAgents(session)) > 0)) {
    await waitForAgents(session);
    await waitForWorkloads(session, hasVms);
    // Doctor would report the VMs that the renewal is resyncing.
    terminal.log(
      `Twinrun is upgraded to ${session.ownVersion}. The operator now renews the running VMs, one at a time.`,
    );
    terminal.log("When kubectl twinrun status -A shows them all as Protected, run kubectl twinrun doctor.");
    return 0;
  }
  const record = await findObject(session, { kind: kinds.serviceAccount, namespace, name: PROOF_ACCOUNT });
  const { runsSmokeTest, pendingCheck, notices } = planProof({ record, vms: await listVms(), installed, values });
  if (runsSmokeTest && readText(values, "quorum", "store") === "pair") {
    await waitForPairing(session);
  }
  const log = (lines: readonly string[]): void => lines.forEach((line) => terminal.log(line));
  const status = await runDoctor(
    { ...session, terminal: { ...terminal, paint: terminal.stderrPaint, print: log } },
    { pendingCheck, smokeTest: runsSmokeTest ? { placement: undefined, network: undefined } : undefined },
  );
  log(runsSmokeTest ? formatProofResult(status === 0, values) : notices);
  return status;
}

async function parseRequest({ invocation: { texts }, terminal }: Session<typeof FLAGS>): Promise<Request> {
  if (texts.has("namespace")) {
    throw usageError("install takes no --namespace: name Twinrun's namespace with --system-namespace");
  }
  const witness = texts.get("witness");
  if (witness !== undefined && witness !== "none" && parseHostPort(witness) === undefined) {
    throw usageError("--witness must be HOST:PORT, such as 192.0.2.9:7400, or none");
  }
  const subnets = texts.get("links")?.split(",");
  const error = subnets && validateSubnets(subnets);
  if (error !== undefined) {
    throw usageError(error);
  }
  const files = await Promise.all(listValuesPaths(texts.get("values")).map((path) => readValues(terminal, path)));
  return { witness, subnets, values: files.reduce(mergeValues, {}) };
}

/** As in Helm, the flag can be repeated, or have several files with commas. One file's name may have a comma too. */
const listValuesPaths = (text: string | undefined): readonly string[] =>
  text !== undefined && existsSync(text) ? [text] : (text?.split(",") ?? []);

async function readValues(terminal: Session["terminal"], path: string): Promise<Json> {
  let documents: readonly unknown[];
  try {
    documents = (await parseYamlDocuments(readConfigText(path))).filter((document) => document !== null);
  } catch (error) {
    throw usageError(`--values ${path}: ${messageOf(error)}`);
  }
  if (documents.length === 0) {
    // A shell empties the file before the command starts, if the output is redirected to it.
    terminal.log(`Warning: --values ${path} has no values`);
  }
  const values = documents[0] ?? {};
  // Helm 3 ignores all documents but the first, and Helm 4 merges them.
  if (!isJson(values) || documents.length > 1) {
    throw usageError(`--values ${path} must be one YAML map of chart values`);
  }
  return values;
}

async function readFacts(session: Session): Promise<Facts> {
  const { ownVersion, systemNamespace } = session;
  // First, so that an unreachable cluster or a missing permission is reported as such.
  const nodes = await listObjects<Node>(session, kinds.node);
  const release = await readInstalledRelease(session);
  const cluster = await readClusterFacts(session, { readsSecrets: false });
  const problem = checkCluster(cluster).findings.find(
    ({ check, level }) => ["Kubernetes", "KubeVirt"].includes(check) && level !== "ok",
  );
  const [kubevirt] = valueOr(cluster.kubevirts, []);
  if (problem !== undefined || kubevirt === undefined) {
    throw new CliFailure("Refused", [problem?.message, problem?.remedy].filter(Boolean).join(": "));
  }
  const labelSelector = `${TWINRUN_SELECTOR},app.kubernetes.io/component=operator`;
  return {
    ownVersion,
    systemNamespace,
    nodes,
    kubevirt,
    release,
    schema: readChartSchema(),
    kubernetesVersion: valueOr(cluster.kubernetesVersion, ""),
    hasDefaultStorageClass: valueOr(cluster.storageClasses, []).some(isDefaultStorageClass),
    hasNamespace: (await findObject(session, { kind: kinds.namespace, name: systemNamespace })) !== undefined,
    operators: await listObjects(session, kinds.deployment, { labelSelector }),
  };
}

async function chooseLinks(session: Session, facts: Facts, values: Json, subnets: Request["subnets"]): Promise<Links> {
  const vmNodes = listVmNodes(facts.nodes);
  const declared = vmNodes.flatMap((node) => {
    const value = readDeclaredLinks(node);
    return value === undefined ? [] : [[node.metadata.name, value] as const];
  });
  if (facts.release !== undefined && subnets === undefined) {
    return new Map(declared);
  }
  if (facts.release !== undefined && declared.length < vmNodes.length) {
    const reason = "--links cannot add links to an installation, because that restarts its engines";
    throw new CliFailure("Refused", `${reason}: see docs/guides/replication-network.md`);
  }
  const down = vmNodes.find((node) => !isNodeReady(node) && readDeclaredLinks(node) === undefined)?.metadata.name;
  if (down !== undefined) {
    const remedy = `repair it, or annotate the nodes with ${REPLICATION_LINKS_ANNOTATION}`;
    throw new CliFailure("Refused", `${down} is not Ready, so its links cannot be derived: ${remedy}`);
  }
  // Of three nodes, each gets a member of the quorum.
  const probed = (facts.nodes.length > 3 ? vmNodes : facts.nodes).filter(isNodeReady);
  const addresses = await readNodeAddresses(session, {
    nodes: probed.map(({ metadata }) => metadata.name),
    // Nothing is created before the plan is complete. A pull Secret would be in Twinrun's namespace.
    namespace: facts.hasNamespace ? facts.systemNamespace : "kube-system",
    agent: await renderAgentPod(session, values, facts.kubernetesVersion),
  });
  const networks = vmNodes.map((node) => ({
    name: node.metadata.name,
    internalIp: node.status?.addresses?.find(({ type }) => type === "InternalIP")?.address,
    declared: readDeclaredLinks(node),
    addresses: addresses.get(node.metadata.name) ?? [],
  }));
  const plan = planLinks(networks, subnets);
  if (plan.tag === "refused") {
    throw new CliFailure("Refused", plan.message);
  }
  return plan.annotations;
}

/** A script needs `--yes` only to remove a vote: another witness is as safe as the installed one. */
async function confirmQuorumChange(session: Session, { quorumChange }: InstallPlan): Promise<void> {
  const { terminal, invocation } = session;
  if (quorumChange === undefined) {
    return;
  }
  if (!invocation.switches.has("dry-run") && (quorumChange.removesVote || terminal.isInteractive)) {
    await confirm(session, { explains: [quorumChange.message], asks: "Change the quorum?" });
  } else {
    terminal.log(quorumChange.message);
  }
}

async function enableGate(session: Session, kubevirt: KubeVirt, gate: string | undefined): Promise<void> {
  if (gate === undefined) {
    return;
  }
  const { namespace = "", name } = kubevirt.metadata;
  await confirm(session, {
    explains: [
      `Twinrun's hook needs KubeVirt's feature gate ${gate}, which is off. It applies to all VMs of the cluster, and restarts none.`,
      "For the alternatives, see the hook modes in docs/start/install.md.",
    ],
    asks: `Enable it in KubeVirt ${namespace}/${name}?`,
  });
  await session.cluster.patch({ kind: kinds.kubevirt, namespace, name }, encodeGatePatch(kubevirt, gate), session.call);
}

async function install(session: Session, facts: Facts, { values }: InstallPlan, links: Links): Promise<void> {
  const { cluster, call, terminal, systemNamespace, ownVersion } = session;
  if (facts.release?.isDeployed === true && isSameJson(facts.release.values, values)) {
    terminal.log(`Twinrun ${ownVersion} is already installed with these values.`);
    return;
  }
  if (!isUpgrade(facts)) {
    await assertSameImages(session, facts);
  }
  if (!facts.hasNamespace) {
    const metadata = { name: systemNamespace, labels: { "pod-security.kubernetes.io/enforce": "privileged" } };
    await cluster.create<KubeObject>({ apiVersion: "v1", kind: "Namespace", metadata }, call);
  }
  // Before the chart, which checks the links of a pair store.
  for (const [name, value] of facts.release === undefined ? links : []) {
    const annotations = { [REPLICATION_LINKS_ANNOTATION]: value };
    await cluster.patch({ kind: kinds.node, name }, { metadata: { annotations } }, call);
  }
  terminal.showProgress(`installing Twinrun ${ownVersion} in the namespace ${systemNamespace}`);
  terminal.log(await applyChartAndWatchHook(session, values));
}

/** The charts of a bundle and of each registry have their own default images, which no value of the release records. */
async function assertSameImages(session: Session, facts: Facts): Promise<void> {
  const { release, operators, kubernetesVersion } = facts;
  const readImage = (pod: Json): string | undefined => readText(readObjects(pod, "containers")[0], "image");
  const installed = readImage(readObject(operators[0], "spec", "template", "spec"));
  if (release === undefined || installed === undefined) {
    return;
  }
  const { global, image } = release.values;
  const own = readImage(await renderAgentPod(session, { global, image }, kubernetesVersion));
  // An upgrade changes the tag or digest, but not where the nodes get the image.
  const identify = (name = ""): string => (isUpgrade(facts) ? name.replace(/(:[^/@]*)?(@.*)?$/, "") : name);
  if (identify(own) !== identify(installed)) {
    const remedy = "use a plugin from the bundle or registry that Twinrun was installed from";
    throw new CliFailure(
      "Refused",
      `this plugin's chart would replace the image ${installed} with ${own ?? ""}: ${remedy}`,
    );
  }
}

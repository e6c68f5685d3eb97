/** `version`: the versions of this program, of Twinrun in the cluster, of KubeVirt and of Kubernetes. */
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { type Known, valueOr } from "../../../lib/known.ts";
import type { KubeVirt } from "../../../cluster/core/objects/object-views.ts";
import type { Workload } from "../../../cluster/core/objects/pod-views.ts";
import { TWINRUN_SELECTOR } from "../../doctor/read-facts.ts";
import { tryLookup, kinds, listObjects, type Session, type Command } from "../shell/session.ts";
import { pickFlags } from "../shell/command.ts";
import { printStructured } from "../shell/output.ts";

const FLAGS = { client: { help: "show only the client version" }, ...pickFlags("output") } as const;

export const VERSION_COMMAND: Command = {
  summary: "show the versions of this program, Twinrun, KubeVirt and Kubernetes",
  usage: "",
  arguments: { min: 0, max: 0 },
  flags: FLAGS,
  outputs: ["table", "json", "yaml"],
  details: [],
  examples: [{ line: "version --client", summary: "without contacting a cluster" }],
  run: runVersion,
};

type Versions = Readonly<Record<string, string>>;

async function runVersion(session: Session<typeof FLAGS>): Promise<number> {
  const { invocation, terminal, ownVersion } = session;
  const versions: Versions = {
    kubectlTwinrun: ownVersion,
    node: process.version,
    ...(invocation.switches.has("client") ? {} : await readVersions(session)),
  };
  if (!printStructured(session, versions)) {
    const width = Math.max(...Object.keys(versions).map((name) => name.length));
    terminal.print(Object.entries(versions).map(([name, version]) => `${`${name}:`.padEnd(width + 2)} ${version}`));
  }
  return 0;
}

async function readVersions(session: Session): Promise<Versions> {
  const { cluster, call, systemNamespace: namespace } = session;
  // Read first and without a fallback, so that an unreachable cluster is reported.
  const { gitVersion } = await cluster.readServerVersion(call);
  const [kubevirts, deployments, daemonSets] = await Promise.all([
    tryLookup(listObjects<KubeVirt>(session, kinds.kubevirt)),
    tryLookup(listObjects<Workload>(session, kinds.deployment, { namespace, labelSelector: TWINRUN_SELECTOR })),
    tryLookup(listObjects<Workload>(session, kinds.daemonSet, { namespace, labelSelector: TWINRUN_SELECTOR })),
  ]);
  const hasPairStore = valueOr(daemonSets, []).some((each) => componentOf(each) === "quorum");
  return {
    kubernetes: gitVersion,
    kubevirt: formatFact(kubevirts, ([first]) => first?.status?.observedKubeVirtVersion),
    operator: formatComponent(deployments, "operator"),
    agent: formatComponent(daemonSets, "agent"),
    quorum: formatComponent(hasPairStore ? daemonSets : deployments, "quorum"),
  };
}

function formatFact<Value>(fact: Known<Value>, format: (value: Value) => string | undefined): string {
  return fact.tag === "unknown"
    ? "unknown (cannot be read)"
    : fact.tag === "absent"
      ? "none"
      : (format(fact.value) ?? "none");
}

/** The version label of a component and its image. */
function formatComponent(fact: Known<readonly Workload[]>, component: string): string {
  return formatFact(fact, (workloads) => {
    const found = workloads.find((each) => componentOf(each) === component);
    return found && `${found.metadata.labels?.["app.kubernetes.io/version"] ?? "unknown"} (${findImage(found)})`;
  });
}

const findImage = ({ spec }: Workload): string => spec?.template?.spec?.containers?.[0]?.image ?? "image unknown";

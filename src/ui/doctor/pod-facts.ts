/** Reads why pods do not come up, and quotes their last errors. What the user may not read is left out. */
import type { KubeEvent } from "../../cluster/core/objects/object-views.ts";
import { valueOr } from "../../lib/known.ts";
import { type ClusterReader, kinds, listObjects, tryLookup } from "../../platform/kube/cluster-reader.ts";
import type { Finding } from "./core/findings.ts";
import { isPodUnsettled, isMissingPods, listPodProblems, type PodFacts, type PodProblem } from "./core/pod-problems.ts";
import { quoteLog, quoteMessage } from "./log-quote.ts";

export type PodScope = Pick<PodFacts, "pods" | "controllers"> & { readonly namespace: string };

export async function readPodProblems(reader: ClusterReader, scope: PodScope): Promise<readonly PodProblem[]> {
  const { namespace, pods, controllers } = scope;
  if (!pods.some(isPodUnsettled) && !controllers.some((each) => isMissingPods(each, pods))) {
    return listPodProblems({ pods, controllers, events: [], claims: [] });
  }
  const [events, claims] = await Promise.all([
    tryLookup(listObjects<KubeEvent>(reader, kinds.event, { namespace })),
    tryLookup(listObjects(reader, kinds.claim, { namespace })),
  ]);
  return listPodProblems({ pods, controllers, events: valueOr(events, []), claims: valueOr(claims, []) });
}

const CHECK = "Pods";
const DESCRIBED_MAX = 8;

/** No finding is a failure: the check of each component knows what the loss of a pod means. */
export async function describePodProblems(
  reader: ClusterReader,
  problems: readonly PodProblem[],
): Promise<readonly Finding[]> {
  const findings = await Promise.all(problems.slice(0, DESCRIBED_MAX).map((each) => describeProblem(reader, each)));
  const rest = problems.length - findings.length;
  return rest === 0 ? findings : [...findings, { level: "note", check: CHECK, message: `and ${rest} more` }];
}

async function describeProblem(reader: ClusterReader, problem: PodProblem): Promise<Finding> {
  const { object, node, summary, isError, log } = problem;
  const { namespace = "", name } = object.metadata;
  const subject = `${object.kind} ${namespace}/${name}${node === undefined ? "" : ` on ${node}`}`;
  const quote = await readQuote(reader, problem);
  return {
    level: isError ? "warning" : "note",
    check: CHECK,
    message: `${subject} ${quoteMessage(summary)}${quote === "" ? "" : `: ${quote}`}`,
    remedy:
      log === undefined
        ? `kubectl describe ${object.kind.toLowerCase()} -n ${namespace} ${name}`
        : `kubectl logs -n ${namespace} ${name} -c ${log.container}${log.previous ? " --previous" : ""}`,
  };
}

/** The byte limit cuts off the end, so it must allow for long lines. */
const LOG_LIMITS = { tailLines: 40, limitBytes: 262_144 };
/** A log comes from the pod's node, which may be down. */
const LOG_TIMEOUT_MS = 10_000;

async function readQuote({ cluster, call }: ClusterReader, { object, message, log }: PodProblem): Promise<string> {
  if (log === undefined) {
    return quoteMessage(message ?? "");
  }
  if (message !== undefined) {
    return quoteLog(message);
  }
  const ref = { kind: kinds.pod, namespace: object.metadata.namespace ?? "", name: object.metadata.name };
  const query = { ...LOG_LIMITS, container: log.container, previous: String(log.previous) };
  const text = await tryLookup(cluster.readText(ref, "log", query, { ...call, timeoutMs: LOG_TIMEOUT_MS }));
  if (text.tag === "unknown") {
    return text.isDenied === true ? "you may not read its log" : `its log is unavailable: ${quoteMessage(text.why)}`;
  }
  return quoteLog(valueOr(text, ""));
}

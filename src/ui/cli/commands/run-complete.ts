/** Shell completion candidates. Errors only shorten the list, because a shell cannot show them. */
import { type Cluster } from "../../../platform/kube/cluster.ts";
import {
  type Suggestion,
  type CompletionPlan,
  completeNames,
  planCompletion,
  writeCandidates,
} from "../shell/completion.ts";
import { kinds } from "../shell/session.ts";
import { listContexts, openCluster } from "../shell/connection.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { CLEAR_WORD } from "./run-faults.ts";

/** Short, because the user is waiting at the prompt. */
const PATIENCE_MS = 2_000;

export async function runComplete(
  words: readonly string[],
  environment: NodeJS.ProcessEnv,
): Promise<readonly string[]> {
  const plan = planCompletion(words);
  if (plan.tag === "files") {
    return writeCandidates("files");
  }
  return writeCandidates(plan.tag === "words" ? plan.candidates : await askNames(plan, environment).catch(() => []));
}

type Asked = Extract<CompletionPlan, { tag: "ask" }>;

async function askNames(asked: Asked, environment: NodeJS.ProcessEnv): Promise<readonly Suggestion[]> {
  const { what, prefix, flags } = asked;
  if (what === "context") {
    return completeNames(await listContexts(flags, environment), prefix);
  }
  const cluster = openCluster(flags, environment);
  try {
    const names =
      what === "fault" ? await listOfFaults(cluster, asked) : await listNames(cluster, what, flags.namespace);
    return completeNames(names, prefix);
  } finally {
    cluster.close();
  }
}

async function listNames(
  cluster: Cluster,
  what: Exclude<Asked["what"], "context" | "fault">,
  given: string | undefined,
): Promise<readonly string[]> {
  const namespaced = { protectedVm: kinds.protectedVm, virtualMachine: kinds.virtualMachine } as const;
  const kind = { ...namespaced, namespace: kinds.namespace, node: kinds.node }[what];
  const namespace = kind.namespaced ? (given ?? (await cluster.readOwnNamespace()) ?? "default") : undefined;
  const { items } = await cluster.list(kind, { namespace }, { timeoutMs: PATIENCE_MS });
  return items.map(({ metadata }) => metadata.name);
}

/** The first word is a protected VM or `clear`; after `clear` comes a VM, and then one of its faults. */
async function listOfFaults(cluster: Cluster, { flags, given = [] }: Asked): Promise<readonly string[]> {
  const [word, name] = given;
  if (word !== CLEAR_WORD || name === undefined) {
    const vms = await listNames(cluster, "protectedVm", flags.namespace);
    return word === undefined ? [CLEAR_WORD, ...vms] : vms;
  }
  return given.length > 2 ? [] : listFaultsOf(cluster, name, flags.namespace);
}

async function listFaultsOf(cluster: Cluster, name: string, given: string | undefined): Promise<readonly string[]> {
  const namespace = given ?? (await cluster.readOwnNamespace()) ?? "default";
  const vm = await cluster.read<ShownVm>({ kind: kinds.protectedVm, namespace, name }, { timeoutMs: PATIENCE_MS });
  return [...new Set((vm?.status?.faults ?? []).map(({ node, component }) => `${node}/${component}`))];
}

/** Shell completion candidates. Errors only shorten the list, because a shell cannot show them. */
import type { Cluster } from "../../../platform/kube/cluster.ts";
import {
  type Suggestion,
  type CompletionPlan,
  completeNames,
  planCompletion,
  formatCandidates,
} from "../shell/completion.ts";
import { kinds } from "../shell/session.ts";
import { listContexts, openCluster } from "../shell/connection.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CLEAR_SUBCOMMAND } from "./run-faults.ts";

/** Short, because the user is waiting at the prompt. */
const TIMEOUT_MS = 2_000;

export async function runComplete(
  words: readonly string[],
  environment: NodeJS.ProcessEnv,
): Promise<readonly string[]> {
  const plan = planCompletion(words);
  if (plan.tag === "files") {
    return formatCandidates("files");
  }
  return formatCandidates(
    plan.tag === "words" ? plan.candidates : await lookUpNames(plan, environment).catch(() => []),
  );
}

type Lookup = Extract<CompletionPlan, { tag: "lookup" }>;

async function lookUpNames(lookup: Lookup, environment: NodeJS.ProcessEnv): Promise<readonly Suggestion[]> {
  const { source, prefix, flags } = lookup;
  if (source === "context") {
    return completeNames(await listContexts(flags, environment), prefix);
  }
  const cluster = openCluster(flags, environment);
  try {
    const names =
      source === "fault"
        ? await listFaultArguments(cluster, lookup)
        : await listNames(cluster, source, flags.namespace);
    return completeNames(names, prefix);
  } finally {
    cluster.close();
  }
}

async function listNames(
  cluster: Cluster,
  source: Exclude<Lookup["source"], "context" | "fault">,
  given: string | undefined,
): Promise<readonly string[]> {
  const namespaced = { protectedVm: kinds.protectedVm, virtualMachine: kinds.virtualMachine } as const;
  const kind = { ...namespaced, namespace: kinds.namespace, node: kinds.node }[source];
  const namespace = kind.namespaced ? (given ?? (await cluster.readOwnNamespace()) ?? "default") : undefined;
  const { items } = await cluster.list(kind, { namespace }, { timeoutMs: TIMEOUT_MS });
  return items.map(({ metadata }) => metadata.name);
}

/** The first word is a protected VM or `clear`; after `clear` comes a VM, and then one of its faults. */
async function listFaultArguments(cluster: Cluster, { flags, given = [] }: Lookup): Promise<readonly string[]> {
  const [first, name] = given;
  if (first !== CLEAR_SUBCOMMAND || name === undefined) {
    const vms = await listNames(cluster, "protectedVm", flags.namespace);
    return first === undefined ? [CLEAR_SUBCOMMAND, ...vms] : vms;
  }
  return given.length > 2 ? [] : listFaultsOf(cluster, name, flags.namespace);
}

async function listFaultsOf(cluster: Cluster, name: string, given: string | undefined): Promise<readonly string[]> {
  const namespace = given ?? (await cluster.readOwnNamespace()) ?? "default";
  const vm = await cluster.read<ProtectedVmView>(
    { kind: kinds.protectedVm, namespace, name },
    { timeoutMs: TIMEOUT_MS },
  );
  return [...new Set((vm?.status?.faults ?? []).map(({ node, component }) => `${node}/${component}`))];
}

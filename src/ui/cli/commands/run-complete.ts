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
import { RELEASE_SUBCOMMAND } from "./run-retired.ts";
import { listRetired } from "../../../cluster/core/objects/retired-views.ts";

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
      source === "fault" || source === "retired"
        ? await listSubcommandArguments(cluster, source, lookup)
        : await listNames(cluster, source, flags.namespace);
    return completeNames(names, prefix);
  } finally {
    cluster.close();
  }
}

async function listNames(
  cluster: Cluster,
  source: Exclude<Lookup["source"], "context" | "fault" | "retired">,
  given: string | undefined,
): Promise<readonly string[]> {
  const namespaced = { protectedVm: kinds.protectedVm, virtualMachine: kinds.virtualMachine } as const;
  const kind = { ...namespaced, namespace: kinds.namespace, node: kinds.node }[source];
  const namespace = kind.namespaced ? (given ?? (await cluster.readOwnNamespace()) ?? "default") : undefined;
  const { items } = await cluster.list(kind, { namespace }, { timeoutMs: TIMEOUT_MS });
  return items.map(({ metadata }) => metadata.name);
}

/** Commands of the form `[NAME...] | SUBCOMMAND NAME ITEM...`. */
const SUBCOMMANDS = {
  fault: {
    word: CLEAR_SUBCOMMAND,
    itemsMax: 1,
    list: ({ status }: ProtectedVmView) => (status?.faults ?? []).map(({ node, component }) => `${node}/${component}`),
  },
  retired: {
    word: RELEASE_SUBCOMMAND,
    itemsMax: Infinity,
    list: (vm: ProtectedVmView) => listRetired(vm).map(({ claim }) => claim),
  },
} as const;

/** The first word is a protected VM or the subcommand; after the subcommand comes a VM, and then its items. */
async function listSubcommandArguments(
  cluster: Cluster,
  source: keyof typeof SUBCOMMANDS,
  { flags, given = [] }: Lookup,
): Promise<readonly string[]> {
  const { word, itemsMax, list } = SUBCOMMANDS[source];
  const [first, name, ...items] = given;
  if (first !== word || name === undefined) {
    const vms = await listNames(cluster, "protectedVm", flags.namespace);
    return first === undefined ? [word, ...vms] : vms;
  }
  const vm = items.length < itemsMax ? await findVm(cluster, name, flags.namespace) : undefined;
  return vm === undefined ? [] : [...new Set(list(vm))].filter((item) => !items.includes(item));
}

async function findVm(cluster: Cluster, name: string, given: string | undefined): Promise<ProtectedVmView | undefined> {
  const namespace = given ?? (await cluster.readOwnNamespace()) ?? "default";
  return cluster.read<ProtectedVmView>({ kind: kinds.protectedVm, namespace, name }, { timeoutMs: TIMEOUT_MS });
}

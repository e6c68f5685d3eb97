/** Cluster selection from flags and environment, by kubectl's rules. */
import { homedir } from "node:os";
import { delimiter, join } from "node:path";
import { type AccessSource, openKubeconfigs } from "../../../platform/kube/access.ts";
import { Cluster } from "../../../platform/kube/cluster.ts";
import { listContextNames, readKubeconfigs } from "../../../platform/kube/kubeconfig.ts";
import { usageError } from "../../../lib/cli-failure.ts";

export type ClusterChoice = { readonly kubeconfig?: string | undefined; readonly context?: string | undefined };

/** Nothing is read before the first request. */
export function openCluster({ kubeconfig, context }: ClusterChoice, environment: NodeJS.ProcessEnv): Cluster {
  return kubeconfig === undefined && context === undefined
    ? Cluster.fromDefault(environment)
    : new Cluster(openKubeconfigs(listKubeconfigs(kubeconfig, environment), context));
}

function listKubeconfigs(given: string | undefined, environment: NodeJS.ProcessEnv): readonly string[] {
  const named = (environment["KUBECONFIG"] ?? "").split(delimiter).filter((path) => path !== "");
  if (given !== undefined) {
    return [given];
  }
  return named.length > 0 ? named : [join(homedir(), ".kube", "config")];
}

export type Contexts = {
  readonly accesses: ReadonlyMap<string, AccessSource>;
  /** The context that the flags name, else the kubeconfig's current one. */
  readonly current: string | undefined;
};

/** Every context by its name. Authentication is deferred until the first request. Throws AccessUnusable, or UsageWrong. */
export async function openContexts(
  { kubeconfig, context }: ClusterChoice,
  environment: NodeJS.ProcessEnv,
): Promise<Contexts> {
  const paths = listKubeconfigs(kubeconfig, environment);
  const configs = await readKubeconfigs(paths);
  const names = listContextNames(configs);
  if (context !== undefined && !names.includes(context)) {
    throw usageError(`there is no context ${context}; available: ${names.join(", ")}`);
  }
  const own = configs.map(({ currentContext }) => currentContext).find((name) => name !== undefined);
  return {
    accesses: new Map(names.map((name) => [name, openKubeconfigs(paths, name)])),
    current: context ?? own ?? names[0],
  };
}

/** Names of contexts, for completion; files that cannot be read have none. */
export const listContexts = (
  { kubeconfig }: ClusterChoice,
  environment: NodeJS.ProcessEnv,
): Promise<readonly string[]> =>
  readKubeconfigs(listKubeconfigs(kubeconfig, environment)).then(listContextNames, () => []);

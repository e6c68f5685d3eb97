/** The clusters that the user has opened in this tab. The VM list watches them from any other cluster. */

/** `namespace` is the user's namespace filter in that cluster. */
export type OpenedCluster = { readonly cluster: string; readonly namespace?: string | undefined };

const ITEM = "twinrun-opened-clusters";

/** The latest first. */
export const listOpenedClusters = (): readonly OpenedCluster[] =>
  JSON.parse(sessionStorage.getItem(ITEM) ?? "[]") as readonly OpenedCluster[];

export function recordOpenedCluster(opened: OpenedCluster): void {
  const others = listOpenedClusters().filter(({ cluster }) => cluster !== opened.cluster);
  sessionStorage.setItem(ITEM, JSON.stringify([opened, ...others]));
}

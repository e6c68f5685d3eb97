/** The clusters that the user has looked at in this tab. The list of machines keeps an eye on them from any other cluster. */

/** `namespace` is the only one that the user has looked at there. */
export type OpenedCluster = { readonly cluster: string; readonly namespace?: string | undefined };

const ITEM = "twinrun-opened-clusters";

/** The latest first. */
export const listOpenedClusters = (): readonly OpenedCluster[] =>
  JSON.parse(sessionStorage.getItem(ITEM) ?? "[]") as readonly OpenedCluster[];

export function noteOpenedCluster(opened: OpenedCluster): void {
  const others = listOpenedClusters().filter(({ cluster }) => cluster !== opened.cluster);
  sessionStorage.setItem(ITEM, JSON.stringify([opened, ...others]));
}

/** Client-side routes, such as `/CLUSTER/machines/NAMESPACE/NAME`. Every page has a URL that can be shared. */

const CLUSTER_PAGES = [
  "overview",
  "alerts",
  "machines",
  "services",
  "nodes",
  "sites",
  "recovery",
  "activity",
  "doctor",
  "protect",
  "create",
  "import",
  "recover",
  "vault",
] as const;
const VM_PAGES = ["yaml", "screen", "serial", "points", "change", "check", "export"] as const;

export type VmAddress = { readonly namespace: string; readonly name: string };
export type PageRef =
  | { readonly tag: (typeof CLUSTER_PAGES)[number] }
  | ({ readonly tag: "machine" | (typeof VM_PAGES)[number] } & VmAddress);
export type Route = { readonly cluster: string; readonly page: PageRef };

export function formatRoutePath({ cluster, page }: Route): string {
  const parts =
    "name" in page
      ? ["machines", page.namespace, page.name, ...(page.tag === "machine" ? [] : [page.tag])]
      : [page.tag];
  return `/${[cluster, ...parts].map(encodeURIComponent).join("/")}`;
}

/** Returns undefined for a path without a cluster. An unknown path below a cluster maps to its VM list. */
export function parsePath(path: string): Route | undefined {
  const [cluster = "", first = "", namespace, name, last] = path.split("/").slice(1).map(decodePart);
  if (cluster === "") {
    return undefined;
  }
  if (first === "machines" && namespace !== undefined && name !== undefined) {
    return { cluster, page: { tag: VM_PAGES.find((each) => each === last) ?? "machine", namespace, name } };
  }
  return { cluster, page: { tag: CLUSTER_PAGES.find((each) => each === (first || "overview")) ?? "machines" } };
}

function decodePart(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

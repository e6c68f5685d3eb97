/** Client-side routes, such as `/CLUSTER/machines/NAMESPACE/NAME`. Every page has a URL that can be shared. */

const PLAIN = [
  "machines",
  "services",
  "nodes",
  "sites",
  "recovery",
  "faults",
  "incidents",
  "activity",
  "doctor",
  "protect",
  "create",
  "import",
  "recover",
] as const;
const OF_A_MACHINE = ["yaml", "screen", "serial", "points", "change", "check", "export"] as const;

export type MachineAddress = { readonly namespace: string; readonly name: string };
export type Place =
  | { readonly tag: (typeof PLAIN)[number] }
  | ({ readonly tag: "machine" | (typeof OF_A_MACHINE)[number] } & MachineAddress);
export type Route = { readonly cluster: string; readonly place: Place };

export function writePath({ cluster, place }: Route): string {
  const parts =
    "name" in place
      ? ["machines", place.namespace, place.name, ...(place.tag === "machine" ? [] : [place.tag])]
      : [place.tag];
  return `/${[cluster, ...parts].map(encodeURIComponent).join("/")}`;
}

/** Returns undefined for a path without a cluster. An unknown path below a cluster maps to its VM list. */
export function parsePath(path: string): Route | undefined {
  const [cluster = "", first, namespace, name, last] = path.split("/").slice(1).map(decodePart);
  if (cluster === "") {
    return undefined;
  }
  if (first === "machines" && namespace !== undefined && name !== undefined) {
    return { cluster, place: { tag: OF_A_MACHINE.find((each) => each === last) ?? "machine", namespace, name } };
  }
  return { cluster, place: { tag: PLAIN.find((each) => each === first) ?? "machines" } };
}

function decodePart(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/**
 * Probe address of a Service in `dependsOn`. Only its cluster IP is used, which the API server allocates and no tenant
 * controls.
 */
import { type Json, readObjects, readText } from "../../../lib/json-merge.ts";
import type { ProbedGuest } from "./probed-guest.ts";

export type ServiceAddress = { readonly address: string; readonly port: number } | { readonly problem: string };

export const listServices = ({ spec }: ProbedGuest): readonly string[] =>
  (spec.dependsOn ?? []).flatMap(({ service }) => service ?? []);

/** `spec` is that of the Service; undefined if there is none. */
export function findServiceAddress(name: string, spec: Json | undefined): ServiceAddress {
  if (spec === undefined) {
    return { problem: `there is no Service ${name} in the namespace: create it, or correct spec.monitoring.dependsOn` };
  }
  const address = readText(spec, "clusterIP") ?? "";
  if (address === "" || address === "None") {
    return {
      problem: `Service ${name} has no cluster IP: name a Service that is neither headless nor an ExternalName`,
    };
  }
  const port = readObjects(spec, "ports").find(({ protocol = "TCP" }) => protocol === "TCP")?.["port"];
  return typeof port === "number" ? { address, port } : { problem: `Service ${name} has no TCP port: add one` };
}

/** The chart's console on the lab, behind a NodePort, with a certificate from the lab's CA. */
import { readFileSync } from "node:fs";
import type { KubeObject } from "../../src/platform/kube/kube-object.ts";
import type { Certificate } from "../lab/kubernetes/certificates.ts";
import { type Platform, type PlatformOptions, systemNamespace } from "./platform.ts";

const nodePort = 30_443;

export type ConsoleInstallOptions = Pick<PlatformOptions, "log"> & {
  /** The node that browsers connect to. It must stay up, as a load balancer would. */
  readonly ingressNode: string;
  /** More of the chart's values below `console`. */
  readonly values?: object;
};

/** Resolves when its pods are ready. */
export async function installConsole(
  platform: Platform,
  { log, ingressNode, values }: ConsoleInstallOptions,
): Promise<{ readonly address: string; readonly certificate: Certificate }> {
  const host = platform.lab.network.addressingOf(ingressNode).address;
  const address = `https://${host}:${nodePort}`;
  const certificate = await platform.lab.plane.ca.issue({
    name: "console",
    subject: "/CN=console",
    hosts: [host],
  });
  const stringData = {
    "tls.crt": readFileSync(certificate.certPath, "utf8"),
    "tls.key": readFileSync(certificate.keyPath, "utf8"),
  };
  const metadata = { name: "console-tls", namespace: systemNamespace };
  await platform.apply({ apiVersion: "v1", kind: "Secret", metadata, stringData } as KubeObject);
  const consoleValues = {
    enabled: true,
    address,
    tlsSecret: metadata.name,
    service: { type: "NodePort", nodePort },
    ...values,
  };
  await platform.installChart({ console: consoleValues }, log);
  return { address, certificate };
}

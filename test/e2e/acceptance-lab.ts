/** The lab as a cluster for the acceptance suite: it has KubeVirt's stand-in and Twinrun's images, but no installation. */
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type Json, mergeJson, parseJsonObject, readPath, readText } from "../../src/lib/json-merge.ts";
import { calledGroups } from "../acceptance/routes.ts";
import { provideTwinrunImages } from "../lab/kubernetes/images.ts";
import { agentPollAnnotation } from "../lab/kubernetes/kubevirt/domain-report.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";
import { buildProtectedGuest } from "./guest-manifests.ts";
import { type Platform, startPlatform } from "./platform.ts";

const guest = {
  name: "counter",
  kind: "busybox",
  address: "10.77.0.60",
  placement: { nodes: ["node-a", "node-b"] },
  graceSeconds: 30,
  // Detection time is not tested here, and a busy host must not cause a false fault.
  detectionTimeoutMs: 5_000,
} as const;

export async function startAcceptanceLab(log: (line: string) => void): Promise<Platform> {
  const images = await provideTwinrunImages(log, true);
  const installChart = (): Promise<void> => Promise.resolve();
  return startPlatform({ kinds: ["busybox"], images, installChart, auditedGroups: calledGroups, log });
}

/** Writes the suite's files into the lab's directory, and returns its variables. */
export function configureSuite({ lab }: Platform): Readonly<Record<string, string>> {
  const write = (name: string, content: object): string => {
    const path = join(dirname(lab.plane.kubeconfigPath), name);
    writeFileSync(path, JSON.stringify(content));
    return path;
  };
  // With one MAC address for all VMs of a run, the client's ARP cache stays valid.
  const interfaces = [{ name: "lan", bridge: {}, macAddress: "02:77:00:00:00:3c" }];
  const template = {
    metadata: { annotations: { [agentPollAnnotation]: "true" } },
    spec: { domain: { devices: { interfaces } } },
  };
  const programs = [process.execPath, ...requirePrograms(["helm", "kubectl"]).values()];
  return {
    PATH: [...programs.map((path) => dirname(path)), process.env["PATH"]].join(":"),
    KUBECONFIG: lab.kubeconfigPath,
    GUEST: write(
      "guest.json",
      mergeJson(buildProtectedGuest(guest), {
        spec: { storage: null, virtualMachineTemplate: { spec: { template } } },
      }),
    ),
    ADDRESS: `${guest.address}:7000`,
    CLIENT: `ip netns exec ${lab.network.clientNamespace}`,
    WAIT_SECONDS: "240",
    BOOT_SECONDS: "45",
  };
}

/** The operator's WebSockets have no user agent. The stand-in has the plugin's, but KubeVirt's account. */
function isByTwinrun(event: Json): boolean {
  const user = readText(event, "user", "username") ?? "";
  return user.startsWith("system:serviceaccount:twinrun:") || (user === "admin" && event["userAgent"] === "twinrun");
}

/** The lookup of a missing object counts. */
function isServed(event: Json): boolean {
  const code = Number(readPath(event, "responseStatus", "code"));
  return (
    code < 400 || (code === 404 && event["verb"] === "get" && readText(event, "objectRef", "subresource") === undefined)
  );
}

export function listReachedRoutes(auditLogPath: string): readonly string[] {
  const routes = readFileSync(auditLogPath, "utf8")
    .split("\n")
    .map((line) => parseJsonObject(line))
    .filter((event) => isByTwinrun(event) && isServed(event))
    .map((event) => {
      const parts = ["apiGroup", "resource", "subresource"].flatMap(
        (field) => readText(event, "objectRef", field) ?? [],
      );
      return `${String(event["verb"])} ${parts.join("/")}`;
    });
  return [...new Set(routes)].toSorted();
}

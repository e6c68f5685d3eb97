/** Demo user for the console walkthrough, with a URL, a token and a disk image to import. */
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { kindOf } from "../../src/platform/kube/kube-object.ts";
import { present } from "../../src/lib/assert.ts";
import { tenantNamespace } from "../e2e/platform.ts";
import { ConsoleClient } from "../fixtures/ui/console-client.ts";
import { writeBootDisk } from "../lab/boot-disk.ts";
import { sendLabCommand, labDirectory, type LabFacts } from "../lab/kubernetes/lab-socket.ts";
import type { Check } from "./checks.ts";
import type { ClusterDemo } from "./cluster-demo.ts";

const name = "newcomer";
const rbac = "rbac.authorization.k8s.io";
const TOKEN_SECONDS = 8 * 3_600;
/** Browsers reach the console at this node, so the demo offers no switch for its power. */
export const consoleNode = "node-c";

const account = { apiVersion: "v1", kind: "ServiceAccount", metadata: { name, namespace: tenantNamespace } };
/** The user needs access to every page, including nodes and sites. */
const binding = {
  apiVersion: `${rbac}/v1`,
  kind: "ClusterRoleBinding",
  metadata: { name },
  subjects: [{ kind: account.kind, ...account.metadata }],
  roleRef: { apiGroup: rbac, kind: "ClusterRole", name: "cluster-admin" },
};
export const demoUserObjects = [account, binding] as const;

export type ConsoleAccess = { readonly address: string; readonly token: string; readonly diskPath: string };

/** Requires `demoUserObjects` to be applied first. */
export async function prepareConsoleAccess({ narrator, cluster }: ClusterDemo): Promise<ConsoleAccess> {
  const address = await sendLabCommand(["console", consoleNode]);
  const ref = { kind: kindOf("v1", "ServiceAccount"), ...account.metadata };
  const issued = await cluster.cluster.createSubresource<{ readonly status: { readonly token: string } }>(
    ref,
    "token",
    {
      spec: { expirationSeconds: TOKEN_SECONDS },
    },
  );
  const [raw, diskPath] = [join(labDirectory, "wiki.raw"), join(labDirectory, "wiki.qcow2")];
  await writeBootDisk(raw, "10.77.0.66", (line) => {
    narrator.log(line);
  });
  execFileSync("qemu-img", ["convert", "-f", "raw", "-O", "qcow2", raw, diskPath]);
  rmSync(raw);
  return { address, token: present(issued, "a token").status.token, diskPath };
}

export async function checkSignIn({ address, token }: ConsoleAccess, machine: string): Promise<Check> {
  const { authorityPath } = JSON.parse(await sendLabCommand(["facts"])) as LabFacts;
  const session = new ConsoleClient(address, readFileSync(authorityPath));
  await session.post("sign-in", { cluster: "local", token });
  const seen = await session.list("local", "ProtectedVM");
  const isMet = typeof seen !== "string" && seen.includes(machine);
  return { description: `with the token the cluster's console lists ${machine}`, isMet, observed: String(seen) };
}

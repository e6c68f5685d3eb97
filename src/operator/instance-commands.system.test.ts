/** The operator's HTTP client against the lab's stand-in for virt-api, which negotiates content types as the real one does. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LabCa } from "../../test/lab/kubernetes/certificates.ts";
import type { Controller } from "../../test/lab/kubernetes/kubevirt/controller.ts";
import { SubresourceServer } from "../../test/lab/kubernetes/kubevirt/subresource-server.ts";
import type { ProtectedVm } from "../api/protected-vm.ts";
import { powerAnnotations } from "../api/requests.ts";
import { Cluster } from "../platform/kube/cluster.ts";
import { commandInstance } from "./instance-commands.ts";

const name = { namespace: "shop", name: "web" };
const vm = {
  metadata: { ...name, annotations: { [powerAnnotations.reset]: "true" } },
  spec: { runStrategy: "Always" },
};
const directory = mkdtempSync(join(tmpdir(), "twinrun-virt-api-"));
const performed: string[] = [];
let server: SubresourceServer;
let ca: string;

beforeAll(async () => {
  const issuer = await LabCa.create(directory, "ca");
  ca = readFileSync(issuer.certPath, "utf8");
  server = await SubresourceServer.start({
    namespace: "kubevirt",
    address: "127.0.0.1",
    certificate: await issuer.issue({ name: "virt-api", subject: "/CN=virt-api", hosts: ["127.0.0.1"] }),
    cluster: {
      apply: async () => {},
      read: async () => vm,
      patch: async () => performed.push("restart"),
    } as unknown as Cluster,
    controller: {
      findVmi: () => ({ metadata: name, status: { phase: "Running" } }),
      send: async (_: unknown, verb: string) => performed.push(verb),
    } as unknown as Controller,
  });
});

afterAll(async () => {
  await server.stop();
  rmSync(directory, { recursive: true });
});

async function perform(verb: "pause" | "unpause" | "reset" | "restart", headers = {}): Promise<object> {
  const access = { server: new URL(`https://127.0.0.1:${server.port}`), tls: { ca }, headers };
  const client = new Cluster({ read: async () => access, invalidate: () => {} });
  const cluster = { read: async () => vm, patch: async () => vm, putSubresource: client.putSubresource.bind(client) };
  const warnings: string[] = [];
  await commandInstance(
    cluster as unknown as Cluster,
    { tag: "commandInstance", name, verb },
    vm as unknown as ProtectedVm,
    ({ type, message }) => type === "Warning" && warnings.push(message),
  ).finally(() => client.close());
  return { warnings, performed: performed.splice(0) };
}

test.each(["pause", "unpause", "reset", "restart"] as const)("KubeVirt accepts the request to %s", async (verb) => {
  expect(await perform(verb)).toEqual({ warnings: [], performed: [verb] });
});

test("KubeVirt refuses a client that accepts only JSON", async () => {
  expect(await perform("pause", { accept: "application/json" })).toEqual({
    warnings: [expect.stringContaining("406")],
    performed: [],
  });
});

import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { Agent, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { parseAllDocuments } from "yaml";
import { textWith } from "../../../test/fixtures/messages.ts";
import { PodStream } from "./pod-stream.ts";

test("[exec-verbs] a user with only create on pods/exec gets an error that names the missing verbs", async () => {
  const server = createServer();
  server.on("upgrade", (_request, socket) => {
    const body = JSON.stringify({ kind: "Status", code: 403, message: 'cannot get resource "pods/exec"' });
    socket.end(`HTTP/1.1 403 Forbidden\r\ncontent-length: ${body.length}\r\nconnection: close\r\n\r\n${body}`);
  });
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  const access = {
    server: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`),
    tls: {},
    headers: {},
  };
  const what = { namespace: "shop", pod: "a", container: "b", command: ["c"] };
  try {
    const opening = PodStream.open(access, new Agent(), what, { timeoutMs: 5_000 });
    await expect(opening).rejects.toMatchObject({
      detail: { code: "Forbidden" },
      message: textWith("cannot get resource", "create", "pods/exec", "twinrun-transfer"),
    });
  } finally {
    server.close();
  }
});

test("[exec-role] the role that the message names has them, and editors of a namespace have the role", () => {
  const base = readFileSync(join(import.meta.dirname, "../../../config/kustomize/base/twinrun.yaml"), "utf8");
  const objects = parseAllDocuments(base).map((document) => document.toJS() as Record<string, unknown> | null);
  const role = objects.find(
    (each) => (each?.["metadata"] as { name?: string } | undefined)?.name === "twinrun-transfer",
  );
  expect(role).toMatchObject({
    metadata: { labels: { "rbac.authorization.k8s.io/aggregate-to-edit": "true" } },
    rules: expect.arrayContaining([{ apiGroups: [""], resources: ["pods/exec"], verbs: ["get", "create"] }]),
  });
});

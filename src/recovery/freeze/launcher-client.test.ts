/** Requests to a fake virt-launcher, and the handling of its responses. */
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Http2Server } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { LauncherClient } from "./launcher-client.ts";

type Call = { readonly method: string; readonly body: string };

let directory: string;
let server: Http2Server;
let client: LauncherClient;
let calls: Call[];
/** By method: the message of the response, or the reason of a refusal. */
let responses: Readonly<Record<string, Buffer | string>>;

const frame = (message: Buffer): Buffer => Buffer.concat([Buffer.from([0, 0, 0, 0, message.length]), message]);
const success = Buffer.from([0x08, 1]);

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-launcher-"));
  calls = [];
  responses = { GetGuestInfo: Buffer.alloc(0), FreezeVirtualMachine: success, UnfreezeVirtualMachine: success };
  server = createServer((request, response) => {
    const parts: Buffer[] = [];
    request.on("data", (part: Buffer) => parts.push(part));
    request.on("end", () => {
      const method = request.url.replace("/kubevirt.cmd.v1.Cmd/", "");
      calls.push({ method, body: Buffer.concat(parts).toString("latin1") });
      const reply = responses[method] ?? "there is no such method";
      response.writeHead(200, { "content-type": "application/grpc" });
      if (typeof reply === "string") {
        response.addTrailers({ "grpc-status": "13", "grpc-message": reply });
      } else {
        response.write(frame(reply));
        response.addTrailers({ "grpc-status": "0" });
      }
      response.end();
    });
  });
  const socketPath = join(directory, "launcher-sock");
  await new Promise<void>((resolve) => server.listen(socketPath, resolve));
  client = new LauncherClient({ tag: "launcher", socketPath, namespace: "shop", name: "web-a" });
});

afterEach(async () => {
  client.close();
  await new Promise((resolve) => server.close(resolve));
  rmSync(directory, { recursive: true });
});

test("the request names the VMI and sets KubeVirt's thaw timeout", async () => {
  await client.freeze();
  expect(await client.thaw()).toBe(true);
  expect(calls.map(({ method }) => method)).toEqual(["GetGuestInfo", "FreezeVirtualMachine", "UnfreezeVirtualMachine"]);
  const vmi = '{"metadata":{"namespace":"shop","name":"web-a"},"spec":{"domain":{"devices":{}}}}';
  // VMI in field 1, its JSON in field 1 of that; 20 s in field 2.
  const message = `\x0a${String.fromCharCode(vmi.length + 2)}\x0a${String.fromCharCode(vmi.length)}${vmi}`;
  expect(calls[1]?.body.slice(5)).toBe(`${message}\x10\x14`);
  expect(calls[1]?.body.charCodeAt(4)).toBe(message.length + 2);
  expect(calls[2]?.body.slice(5)).toBe(message);
});

test.each([
  ["refuses as older releases do", { FreezeVirtualMachine: Buffer.from("\x12\x08no agent") }, "no agent"],
  ["refuses as newer releases do", { FreezeVirtualMachine: "no agent" }, "no agent"],
  [
    "says that somebody has frozen the guest",
    { GetGuestInfo: Buffer.from('{"fsFreezeStatus":"frozen"}') },
    "another client",
  ],
])("a launcher that %s: the guest is not frozen, and why", async (_what, changes, why) => {
  responses = { ...responses, ...changes };
  await expect(client.freeze()).rejects.toThrow(why);
});

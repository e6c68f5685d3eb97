import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import type { GuestProcess } from "../../platform/memory/guest-process.ts";
import { SourceQemu } from "./source-qemu.ts";

test("a QEMU's process shows its arguments, and that it has no KVM", async () => {
  const child = spawn("sh", ["-c", "echo; read -r line", "-global", "migration.send-configuration=off"]);
  await once(child.stdout, "data");
  const qemu = new SourceQemu({ pid: child.pid } as GuestProcess, { namespace: "shop", name: "web" });
  const blockers = qemu.findBlockers({ major: 8, minor: 2 });
  child.stdin.end();
  expect(blockers).toEqual([textWith("8.2", "KVM"), expect.stringContaining("send-configuration")]);
});

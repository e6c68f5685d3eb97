import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, test } from "@jest/globals";
import { type GuestProcess } from "../memory/guest-process.ts";
import { SourceQemu } from "./source-qemu.ts";

test.each([
  ["migration.send-configuration=off", 1],
  ["migration.send-configuration=on", 0],
  ["kvm-pit.lost_tick_policy=delay", 0],
])("a QEMU with -global %s has %d reasons against a migration", async (property, count) => {
  const child = spawn("sh", ["-c", "echo; read -r line", "-global", property]);
  await once(child.stdout, "data");
  const qemu = new SourceQemu({ pid: child.pid } as GuestProcess, { namespace: "shop", name: "web" });
  const blockers = qemu.findBlockers();
  child.stdin.end();
  expect(blockers).toHaveLength(count);
});

import { expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { checkClients, checkOfStop, checkPgbench, concludeDemo } from "./checks.ts";

const flawless = {
  connections: 12,
  survived: 12,
  replies: 900,
  lost: 0,
  duplicated: 0,
  reordered: 0,
  broken: 0,
  wrong: 0,
};
const transactions = { transactionsCount: 400, lostCount: 0, failedCount: 0, sumsAgree: true };

const teller = (said: string[]): Parameters<typeof concludeDemo>[0] => {
  const add = (line: string): void => {
    said.push(line);
  };
  const table = (title: string, rows: readonly (readonly [string, string])[]): void => {
    said.push(title, ...rows.map((row) => row.join(" ")));
  };
  return { say: add, warn: add, table, listTimes: () => [["Power off: node-a", "12.0 s"]] };
};

function conclude(checks: Parameters<typeof concludeDemo>[1]): { readonly status: number; readonly said: string } {
  const said: string[] = [];
  return { status: concludeDemo(teller(said), checks), said: said.join("\n") };
}

const times = "Time per step\nPower off: node-a 12.0 s";

test("a demo whose checks all pass reports success", () => {
  const checks = [checkClients(flawless), checkPgbench("during the fault", transactions)];
  const { status, said } = conclude(checks);
  expect(status).toBe(0);
  expect(said).toBe(`${times}\nthe demo passed`);
});

test("[demo-failed-checks] a failed demo lists each failed check with the observed result", () => {
  const { status, said } = conclude([
    checkClients({ ...flawless, survived: 11, lost: 1 }),
    checkPgbench("during the fault", transactions),
    checkPgbench("after it", { ...transactions, lostCount: 2 }),
  ]);
  expect(status).toBe(1);
  expect(said).toContain("FAILED: 2 of 3 checks");
  expect(said).toContain(
    "every connection stays open and gets every reply once, in order. Observed: 11 of 12 connections",
  );
  expect(said).toContain(
    "pgbench loses no transaction after it, and its accounts add up. Observed: 400 transactions, 2 lost",
  );
  expect(said).not.toContain("during the fault");
});

test("an aborted demo reports the step and the cause", () => {
  const { status, said } = conclude([checkOfStop("Power off: node-a", new Error("make lab-power-off: exit status 2"))]);
  expect(status).toBe(1);
  expect(said).toContain('the demo completes "Power off: node-a". Observed: make lab-power-off: exit status 2');
});

test("a demo that is terminated by a timeout reports the step and cleans up", async () => {
  const script = `
    import { concludeOnSignal } from ${JSON.stringify(new URL("checks.ts", import.meta.url).href)};
    import { Narrator } from ${JSON.stringify(new URL("narrator.ts", import.meta.url).href)};
    const narrator = new Narrator();
    concludeOnSignal(narrator, async () => console.log("everything is gone"));
    narrator.announce("Create a protected VM");
    setInterval(() => undefined, 1000);`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  let said = "";
  child.stdout.on("data", (text: Buffer) => {
    said += text.toString();
    if (said.endsWith("Create a protected VM\n")) {
      child.kill("SIGTERM");
    }
  });
  expect(await once(child, "close")).toEqual([143, null]);
  expect(said).toContain('failed: the demo completes "Create a protected VM". Observed: terminated by SIGTERM');
  expect(said).toMatch(/everything is gone\n$/);
});

/** The serial and VNC consoles, through the operator and KubeVirt. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import type { Case, CaseContext } from "../case.ts";
import { skipUnless } from "../skip.ts";

const CONNECT_SECONDS = 60;

/** Runs a console command, types Enter until its output matches, and passes the match to `use`. */
async function withConsole(
  { commands, vm }: CaseContext,
  command: string,
  expected: RegExp,
  use?: (match: string) => Promise<void>,
): Promise<void> {
  const child = commands.start(`exec kubectl twinrun ${command} ${vm.target}`);
  let [output, errors] = ["", ""];
  child.stdout.on("data", (part) => (output += String(part)));
  child.stderr.on("data", (part) => (errors += String(part)));
  try {
    await commands.wait(async () => {
      assert(child.exitCode === null, `${command} has ended: ${errors}`);
      child.stdin.write("\r");
      return expected.test(output) ? undefined : `${command} shows nothing. ${errors}`.trim();
    }, CONNECT_SECONDS);
    await use?.(expected.exec(output)?.[0] ?? "");
  } finally {
    child.kill();
  }
}

export const consoles: Case = {
  name: "consoles",
  description: "Open the serial and VNC consoles",
  run: async (context) => {
    const { commands, vm } = context;
    await vm.provide();
    const service = await commands.find("apiservice v1alpha1.subresources.twinrun.dev");
    skipUnless(service !== undefined, "the chart value screens.enabled is off");
    await vm.expectConnectionKept("there", async () => {
      await withConsole(context, "serial", /\n/);
      await withConsole(context, "vnc --proxy-only", /^\d+\n/, async (port) => {
        const viewer = connect(Number(port), "127.0.0.1");
        const signal = AbortSignal.timeout(CONNECT_SECONDS * 1_000);
        assert.match(String(await once(viewer, "data", { signal }).finally(() => viewer.destroy())), /^RFB /);
      });
    });
  },
};

import { expect, test } from "@jest/globals";
import { closeSync } from "node:fs";
import { join } from "node:path";
import { textWith } from "../../../test/fixtures/messages.ts";
import { parseNodeReport } from "../../api/node-report.ts";
import { probeNode } from "./node-probe.ts";
import { openOwnUserfaultfd } from "./userfaultfd.ts";

test("the probe attaches to a process with the shim, and finds a write where the kernel has userfaultfd", async () => {
  const report = await probeNode(join(import.meta.dirname, "../../../build/twinrun-shim.so"));
  const userfaultfd = openOwnUserfaultfd();
  if (userfaultfd !== undefined) {
    closeSync(userfaultfd);
  }
  expect(report.shim).toEqual({});
  expect(report.userfaultfd.error === undefined).toBe(userfaultfd !== undefined);
  expect(parseNodeReport(JSON.stringify(report))).toEqual(report);
});

test("a library that is not the shim is reported", async () => {
  expect((await probeNode("libm.so.6")).shim.error).toEqual(textWith("libm.so.6"));
});

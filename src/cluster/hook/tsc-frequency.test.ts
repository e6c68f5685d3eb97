import { expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { aVmi } from "../../../test/fixtures/cluster/hooked-vmi.ts";
import { type Json, mergeJson } from "../../lib/json-merge.ts";
import { planDomainEdit } from "./domain-edit.ts";
import { parseVmi } from "./hooked-vmi.ts";

function edit(xml: string, frequency: string): string {
  const vmi = mergeJson(JSON.parse(aVmi()) as Json, {
    metadata: { annotations: { "twinrun.dev/tsc-frequency": frequency } },
  });
  return planDomainEdit(xml, { ...parseVmi(JSON.stringify(vmi)), shimPath: "/hooks/lib/shim.so" });
}

test.each(["", "<clock offset='utc'/>", "<clock offset='utc'><timer name='tsc' frequency='2099999000'/></clock>"])(
  "the annotation's frequency replaces that of %j, once",
  (clock) => {
    const edited = edit(`<domain>${clock}<devices/></domain>`, "2099998000");
    expect(edited).toContain("<clock offset='utc'><timer name='tsc' frequency='2099998000'/></clock>");
    expect(edit(edited, "2099998000")).toBe(edited);
  },
);

test.each(["", "0", "2.1GHz", "2099998000,vmx=on"])("%j is refused", (frequency) => {
  expect(() => edit("<domain/>", frequency)).toThrow(failureWith("AnnotationInvalid", "twinrun.dev/tsc-frequency"));
});

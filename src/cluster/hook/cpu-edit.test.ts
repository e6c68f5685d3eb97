import { expect, test } from "@jest/globals";
import { aVmi } from "../../../test/fixtures/cluster/hooked-vmi.ts";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { type Json, mergeJson } from "../../lib/json-merge.ts";
import { planDomainEdit } from "./domain-edit.ts";
import { parseVmi } from "./hooked-vmi.ts";

function edit(xml: string, cpu: string): string {
  const vmi = mergeJson(JSON.parse(aVmi()) as Json, { metadata: { annotations: { "twinrun.dev/cpu": cpu } } });
  return planDomainEdit(xml, { ...parseVmi(JSON.stringify(vmi)), shimPath: "/hooks/lib/shim.so" });
}

const START = "<cpu mode='custom' match='exact' check='none'>";
const MODEL = "<model fallback='forbid'>EPYC-Rome</model>";
const FEATURES = "<feature policy='require' name='svm'/><feature policy='disable' name='vaes'/>";

test.each([
  "",
  "<cpu mode='host-model'/>",
  "<cpu mode='host-passthrough' migratable='on'></cpu>",
  "<cpu mode='custom'><model>EPYC</model></cpu>",
])("the annotation's CPU replaces %j, once", (cpu) => {
  const edited = edit(`<domain>${cpu}<devices/></domain>`, "EPYC-Rome,+svm,-vaes");
  expect(edited).toContain(`${START}${MODEL}${FEATURES}</cpu>`);
  expect(edit(edited, "EPYC-Rome,+svm,-vaes")).toBe(edited);
});

test("the topology and the VM's own features stay, and an optional feature is decided", () => {
  const own = "<feature name='invtsc' policy='require'/><topology sockets='2' cores='1' threads='1'/>";
  const cpu = `<cpu mode='host-model'><feature name='vaes' policy='optional'/>${own}</cpu>`;
  expect(edit(`<domain>${cpu}<devices/></domain>`, "EPYC-Rome,-vaes")).toContain(
    `${START}<feature name='vaes' policy='disable'/>${own}${MODEL}</cpu>`,
  );
});

test.each(["", "+svm", "EPYC,svm", "EPYC,+svm=on", "EPYC,+svm,-svm", "EPYC,+a'/><x"])("%j is refused", (cpu) => {
  expect(() => edit("<domain/>", cpu)).toThrow(failureWith("AnnotationInvalid", "twinrun.dev/cpu"));
});

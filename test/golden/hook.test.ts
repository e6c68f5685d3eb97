/**
 * The hook's edit of whole domains: hook/NAME.xml becomes hook/NAME.primary.xml and NAME.standby.xml. UPDATE=1 rewrites those;
 * the change is for a reviewer to see.
 *
 * kubevirt.xml is written as virt-launcher writes a domain (one line, as Go's encoder does it); libvirt.xml is what libvirt
 * itself printed of such a domain, with settings in it that the edit has to change rather than add.
 */
import { describe, expect, test } from "@jest/globals";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { VMI_SHAPES } from "../../src/api/vmi-contract.ts";
import { planDomainEdit } from "../../src/cluster/hook/domain-edit.ts";
import { locateShim, locateStartScript } from "../../src/cluster/hook/shim-delivery.ts";

const directory = join(import.meta.dirname, "hook");

describe.each(["kubevirt", "libvirt"])("%s.xml", (name) => {
  const given = readFileSync(join(directory, `${name}.xml`), "utf8");

  test.each(VMI_SHAPES)("as a %s", (startedAs) => {
    const shimPath = locateShim("hook-sidecar-0");
    const request = { guest: "web", node: "node-a", startedAs, shimPath, emulatorPath: locateStartScript(shimPath) };
    const edited = planDomainEdit(given, request);
    const path = join(directory, `${name}.${startedAs}.xml`);
    if (process.env["UPDATE"] === "1") {
      writeFileSync(path, edited);
    }
    expect(edited).toBe(readFileSync(path, "utf8"));
    expect(planDomainEdit(edited, request)).toBe(edited);
  });
});

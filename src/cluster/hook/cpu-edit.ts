/** Domain edit that replaces the node's own CPU by the one that both replicas share. It is pure and idempotent. */
import type { PinnedCpu } from "../../api/pinned-cpu.ts";
import { present } from "../../lib/assert.ts";
import { findChild, listChildren, parseXml, readAttribute, XmlEdits, type XmlElement } from "../../lib/xml-document.ts";

/** The topology, NUMA cells and other features stay as KubeVirt wrote them. */
export function planCpuEdit(originalXml: string, { model, enabled, disabled }: PinnedCpu): string {
  const xml = addMissing(
    addMissing(originalXml, "cpu", (domain) => domain),
    "model",
    (domain) => findChild(domain, "cpu"),
  );
  const edits = new XmlEdits(xml);
  const cpu = present(findChild(parseXml(xml), "cpu"), "the domain has a CPU");
  const modelElement = present(findChild(cpu, "model"), "the CPU has a model");
  edits.setAttribute(cpu, "mode", "custom");
  edits.setAttribute(cpu, "match", "exact");
  // A host model can have features that neither node has, and no label names them. Without a check QEMU leaves them out on both.
  edits.setAttribute(cpu, "check", "none");
  edits.removeAttribute(cpu, "migratable");
  edits.setAttribute(modelElement, "fallback", "forbid");
  edits.setText(modelElement, model);
  const features = new Map(listChildren(cpu, "feature").map((each) => [readAttribute(each, "name"), each]));
  for (const name of [...enabled, ...disabled]) {
    const policy = enabled.includes(name) ? "require" : "disable";
    const feature = features.get(name);
    if (feature === undefined) {
      edits.append(cpu, `<feature policy='${policy}' name='${name}'/>`);
    } else {
      edits.setAttribute(feature, "policy", policy);
    }
  }
  return edits.apply();
}

function addMissing(xml: string, name: string, findParent: (domain: XmlElement) => XmlElement | undefined): string {
  const edits = new XmlEdits(xml);
  const parent = findParent(parseXml(xml));
  if (parent !== undefined && findChild(parent, name) === undefined) {
    edits.append(parent, `<${name}></${name}>`);
  }
  return edits.apply();
}

/**
 * Domain edit that reproduces the machine of a guest running elsewhere (api/running-machine.ts). It is pure and idempotent.
 *
 * Every property in api/machine-facts.ts is set from the description, or removed if the description lacks it.
 * Everything else stays as KubeVirt wrote it, in particular this pod's paths.
 *
 * KubeVirt calls the hook up to three times before a start: with placeholder NICs, for which libvirt adds spare ports,
 * then with parts of libvirt's result, then with additional ports. The description lists the guest's actual ports, so
 * each call drops the placeholders and all other ports.
 */
import { DOMAIN_FACTS, listFacts, readFact, type FactRule, type MachineFacts } from "../../api/machine-facts.ts";
import { collectFacts, MACHINE_DIFFERS_MESSAGE, type RunningMachine } from "../../api/running-machine.ts";
import { Failure } from "../../lib/failure.ts";
import {
  escapeXml,
  findChild,
  listChildren,
  parseXml,
  readAttribute,
  XmlEdits,
  type XmlElement,
} from "../../lib/xml-document.ts";

export class MachineEditFailure extends Failure<{ readonly code: "MachineDiffers" }> {}

/** Throws a {@link MachineEditFailure} if the pod was created for another machine, or an XmlFailure. */
export function planMachineEdit(originalXml: string, { facts }: RunningMachine): string {
  const xml = removePlaceholders(originalXml);
  const domain = parseXml(xml);
  const edit = new MachineEdit(xml);
  edit.conform(domain, facts, DOMAIN_FACTS);
  const differences = [...listSizeDifferences(collectFacts(xml, domain, DOMAIN_FACTS), facts), ...edit.differences];
  if (differences.length > 0) {
    const message =
      `${MACHINE_DIFFERS_MESSAGE}: ${differences.join(" · ")}. ` +
      "Its VirtualMachine was changed after the VM started; revert the change or restart the VM";
    throw new MachineEditFailure({ code: "MachineDiffers" }, message);
  }
  return edit.apply();
}

function removePlaceholders(xml: string): string {
  const edits = new XmlEdits(xml);
  for (const nic of listChildren(findChild(parseXml(xml), "devices"), "interface")) {
    if (/^placeholder-[0-9]+$/.test(readAttribute(findChild(nic, "target"), "dev") ?? "")) {
      edits.remove(nic);
    }
  }
  return edits.apply();
}

/** The pod's CPU and memory are sized for the VMI, so the edit must not change them. */
function listSizeDifferences(own: MachineFacts, running: MachineFacts): readonly string[] {
  const sizes = [
    { unit: "MiB of memory", actual: readMebibytes(own), expected: readMebibytes(running) },
    { unit: "CPUs", actual: countCpus(own), expected: countCpus(running) },
  ];
  return sizes
    .filter(({ actual, expected }) => actual !== expected)
    .map(({ unit, actual, expected }) => `the running VM has ${expected} ${unit} and this VMI ${actual}`);
}

/** KubeVirt writes bytes and libvirt KiB. */
const BYTES_OF_UNIT: ReadonlyMap<string, number> = new Map([
  ["b", 1],
  ["KiB", 2 ** 10],
  ["MiB", 2 ** 20],
  ["GiB", 2 ** 30],
]);

/** Libvirt rounds the memory up to whole MiB when it starts a guest. */
function readMebibytes(domain: MachineFacts): number {
  const unitBytes = BYTES_OF_UNIT.get(readFact(domain, "memory/@unit") ?? "KiB") ?? Number.NaN;
  return Math.ceil((Number(readFact(domain, "memory/#text")) * unitBytes) / 2 ** 20);
}

function countCpus(domain: MachineFacts): number {
  const listed = listFacts(listFacts(domain, "vcpus")[0], "vcpu");
  return listed.length > 0
    ? listed.filter((vcpu) => readFact(vcpu, "@enabled") === "yes").length
    : Number(readFact(domain, "vcpu/@current") ?? readFact(domain, "vcpu/#text"));
}

class MachineEdit {
  /** The devices that only one of the two machines has, and that cannot be added or removed. */
  readonly differences: string[] = [];
  readonly #xml: string;
  readonly #edits: XmlEdits;

  constructor(xml: string) {
    this.#xml = xml;
    this.#edits = new XmlEdits(xml);
  }

  conform(element: XmlElement, facts: MachineFacts, rule: FactRule): void {
    for (const name of rule.values) {
      const value = readFact(facts, name);
      if (name === "#text") {
        this.#edits.setText(element, value ?? "");
      } else if (value === undefined) {
        this.#edits.removeAttribute(element, name.slice(1));
      } else {
        this.#edits.setAttribute(element, name.slice(1), value);
      }
    }
    for (const [name, childRule] of rule.children) {
      this.#conformChildren(element, name, listFacts(facts, name), childRule);
    }
  }

  apply(): string {
    return this.#edits.apply();
  }

  #conformChildren(parent: XmlElement, name: string, desired: readonly MachineFacts[], rule: FactRule): void {
    const unmatched = [...desired];
    for (const child of listChildren(parent, name)) {
      const identity = identityOf(collectFacts(this.#xml, child, rule), rule);
      const index = unmatched.findIndex((facts) => identityOf(facts, rule) === identity);
      const [facts] = index < 0 ? [] : unmatched.splice(index, 1);
      if (facts !== undefined || rule.presence === "shared") {
        this.conform(child, facts ?? {}, rule);
      } else if (rule.presence === "copied") {
        this.#edits.remove(child);
      } else {
        this.differences.push(`only this VMI has ${name}${identity}`);
      }
    }
    for (const facts of unmatched) {
      if (rule.presence === "backed") {
        this.differences.push(`only the running VM has ${name}${identityOf(facts, rule)}`);
      } else {
        this.#edits.append(parent, encodeElement(name, facts, rule));
      }
    }
  }
}

/** Also shown in messages after the element's name, such as ` (data, disk, virtio)`. */
function identityOf(facts: MachineFacts, { identity }: FactRule): string {
  const values = identity.flatMap((path) => readFact(facts, path)?.replace(/^ua-/, "") ?? []);
  return values.length === 0 ? "" : ` (${values.join(", ")})`;
}

function encodeElement(name: string, facts: MachineFacts, rule: FactRule): string {
  const attributes = rule.values.flatMap((attribute) => {
    const value = readFact(facts, attribute);
    return value === undefined || attribute === "#text" ? [] : [` ${attribute.slice(1)}='${escapeXml(value)}'`];
  });
  const children = [...rule.children].flatMap(([childName, childRule]) =>
    listFacts(facts, childName).map((child) => encodeElement(childName, child, childRule)),
  );
  const content = escapeXml(readFact(facts, "#text") ?? "") + children.join("");
  return `<${name}${attributes.join("")}${content === "" ? "/>" : `>${content}</${name}>`}`;
}

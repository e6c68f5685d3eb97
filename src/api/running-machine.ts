/**
 * Hardware description of a running VM, from which the hook configures an identical VMI.
 *
 * Two instances of one template differ: a disk that was plugged in has another address than one that was there at the start,
 * host-model is a different CPU on each node, and KubeVirt changes its defaults. QEMU loads a state only into the same machine.
 *
 * The text is JSON of {@link MachineFacts}. It comes from a tenant's pod and passes through an annotation, so it holds only what
 * machine-facts.ts allows, and no value can name a file or add an option to QEMU's command line. It needs no zod, for which the
 * hook has no memory to spare.
 */
import { Failure } from "../lib/failure.ts";
import { isJson } from "../lib/json-merge.ts";
import { findChild, listChildren, parseXml, readAttribute, readXmlText, type XmlElement } from "../lib/xml-document.ts";
import {
  BACKEND_ELEMENTS,
  DOMAIN_FACTS,
  listFacts,
  readFact,
  type FactRule,
  type MachineFacts,
} from "./machine-facts.ts";

/** The longest description of a running machine, in characters. */
export const RUNNING_MACHINE_TEXT_MAX = 32_768;

/** How the hook begins its refusal of a VMI that cannot be made into the described machine. The operator looks for it. */
export const MACHINE_DIFFERS_MESSAGE = "this VMI does not match the running VM";

export type RunningMachine = {
  /** The machine type with its version, such as `pc-q35-rhel9.6.0`. */
  readonly type: string;
  /** Libvirt's name of the CPU model; undefined for an emulated guest that has all that QEMU can emulate. */
  readonly cpuModel: string | undefined;
  /** The features that the CPU has beyond those of its model. */
  readonly cpuFeatures: readonly string[];
  readonly facts: MachineFacts;
};

export class RunningMachineFailure extends Failure<{ readonly code: "MachineNotDescribable" | "DescriptionInvalid" }> {}

const KNOWN_DEVICES = [...(DOMAIN_FACTS.children.get("devices")?.children.keys() ?? []), ...BACKEND_ELEMENTS];
const VALUE_PATTERN = /^[\w.:+ -]{1,256}$/;
/** The only value with commas, which separate QEMU's options; libvirt reads it as a set of numbers. */
const CPU_SET_PATTERN = /^[0-9,^-]{1,256}$/;

/**
 * Describes the domain that `virsh dumpxml` prints of a guest that runs, in at most {@link RUNNING_MACHINE_TEXT_MAX} characters.
 * It has to be printed without flags: with `--migratable` libvirt prints host-model in place of the CPU that the guest got.
 * Throws a {@link RunningMachineFailure} that says why no other instance can be this machine, or an XmlFailure.
 */
export function describeRunningMachine(domainXml: string): string {
  const domain = parseXml(domainXml);
  requireMigratable(domain);
  return describeDomain(domainXml, domain);
}

/**
 * Describes the domain in libvirt's status file of a replica. The hook has accepted its devices, so one that has no facts is left
 * to KubeVirt. Throws as {@link describeRunningMachine} does.
 */
export function describeReplicaMachine(statusXml: string): string {
  const domain = findChild(parseXml(statusXml), "domain");
  if (domain === undefined) {
    throw notDescribable("libvirt's status file has no domain");
  }
  return describeDomain(statusXml, domain);
}

function describeDomain(xml: string, domain: XmlElement): string {
  const facts = collectFacts(xml, domain, DOMAIN_FACTS);
  const text = JSON.stringify(facts);
  const problem = findLengthProblem(text) ?? findMachineProblem(facts);
  if (problem !== undefined) {
    throw notDescribable(`the VM's hardware cannot be described: ${problem}`);
  }
  return text;
}

function requireMigratable(domain: XmlElement): void {
  if (domain.name !== "domain") {
    throw notDescribable(`libvirt printed <${shorten(domain.name)}> in place of the VM's domain`);
  }
  const unknown = findChild(domain, "devices")?.children.find(({ name }) => !KNOWN_DEVICES.includes(name));
  if (unknown !== undefined) {
    throw notDescribable(`the VM runs with a device that cannot follow it: ${shorten(unknown.name)}`);
  }
  const mode = readAttribute(findChild(domain, "cpu"), "mode") ?? "custom";
  const isEmulated = readAttribute(domain, "type") === "qemu";
  if (mode !== "custom" && !(mode === "maximum" && isEmulated)) {
    throw notDescribable(`the VM runs with the CPU of its node (${shorten(mode)}), not with a named model`);
  }
}

/** Reads what {@link describeRunningMachine} wrote, and nothing else; throws a {@link RunningMachineFailure}. */
export function parseRunningMachine(text: string): RunningMachine {
  const tooLong = findLengthProblem(text);
  const value = tooLong === undefined ? decodeJson(text) : undefined;
  const problem = tooLong ?? findMachineProblem(value);
  if (problem !== undefined) {
    const message = `the description of the running machine is not valid: ${problem}; only Twinrun's agent should write it`;
    throw new RunningMachineFailure({ code: "DescriptionInvalid" }, message);
  }
  const facts = value as MachineFacts;
  const cpuFeatures = listFacts(listFacts(facts, "cpu")[0], "feature")
    .filter((feature) => readFact(feature, "@policy") === "require")
    .flatMap((feature) => readFact(feature, "@name") ?? []);
  return {
    type: readFact(facts, "os/type/@machine") ?? "",
    cpuModel: readFact(facts, "cpu/model/#text"),
    cpuFeatures,
    facts,
  };
}

/** The facts that `rule` allows of an element of the document `xml`. Their values are not checked. */
export function collectFacts(xml: string, element: XmlElement, rule: FactRule): MachineFacts {
  const facts: Record<string, string | readonly MachineFacts[]> = {};
  for (const name of rule.values) {
    const value = name === "#text" ? readXmlText(xml, element)?.trim() : readAttribute(element, name.slice(1));
    if (value !== undefined && value !== "") {
      facts[name] = value;
    }
  }
  for (const [name, childRule] of rule.children) {
    const children = listChildren(element, name).filter((child) => !isLibvirtAlias(child));
    if (children.length > 0) {
      facts[name] = children.map((child) => collectFacts(xml, child, childRule));
    }
  }
  return facts;
}

/** Libvirt generates aliases for devices without a user alias, and ignores such aliases in its input. */
const isLibvirtAlias = (element: XmlElement): boolean =>
  element.name === "alias" && readAttribute(element, "name")?.startsWith("ua-") !== true;

function decodeJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

const findLengthProblem = ({ length }: string): string | undefined =>
  length > RUNNING_MACHINE_TEXT_MAX
    ? `it takes ${length} characters, more than ${RUNNING_MACHINE_TEXT_MAX}`
    : undefined;

const REQUIRED_FACTS = ["os/type/@machine", "cpu/@mode", "memory/#text", "vcpu/#text"];

function findMachineProblem(value: unknown): string | undefined {
  const [problem] = listProblems(value, DOMAIN_FACTS, "domain");
  if (problem !== undefined) {
    return problem;
  }
  const missing = REQUIRED_FACTS.find((path) => readFact(value as MachineFacts, path) === undefined);
  return missing === undefined ? undefined : `domain/${missing} is missing`;
}

function listProblems(value: unknown, rule: FactRule, path: string): readonly string[] {
  if (!isJson(value)) {
    return [`${path} must be a JSON object`];
  }
  return Object.entries(value).flatMap(([name, fact]) => {
    const at = `${path}/${shorten(name)}`;
    const childRule = rule.children.get(name);
    if (childRule !== undefined) {
      return Array.isArray(fact)
        ? fact.flatMap((child) => listProblems(child, childRule, at))
        : [`${at} must be a list`];
    }
    if (!rule.values.includes(name)) {
      return [`${at} is not a known fact`];
    }
    const isPlain = typeof fact === "string" && (name === "@cpus" ? CPU_SET_PATTERN : VALUE_PATTERN).test(fact);
    return isPlain ? [] : [`${at} must be a plain name or number of at most 256 characters`];
  });
}

/** A tenant's text goes into messages, which have limits of their own. */
const shorten = (text: string): string => text.slice(0, 40).replaceAll(/[^\w@#:.-]/g, "?");

const notDescribable = (message: string): RunningMachineFailure =>
  new RunningMachineFailure({ code: "MachineNotDescribable" }, message);

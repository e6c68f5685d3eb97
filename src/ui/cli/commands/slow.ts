/** `slow`: response times of guests' services, and causes of slowdowns. `advise`: long-term sizing and placement advice. */
import { adviseVm } from "../../core/advice-text.ts";
import { buildServiceMap } from "../../core/service-map.ts";
import { isProbed, rankServices, summarizeService } from "../../core/service-summary.ts";
import { encodeService, listServiceColumns } from "../../core/service-tables.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { valueOr } from "../../../lib/known.ts";
import { formatTable } from "../../../lib/table.ts";
import {
  type ReportStyle,
  formatAdvice,
  formatFirstProbe,
  formatServiceNotes,
  formatServiceReport,
} from "../display/slow-report.ts";
import {
  tryLookup,
  kinds,
  listObjects,
  readScope,
  readVerifiedVms,
  type Session,
  type Command,
} from "../shell/session.ts";
import { maskConditions } from "../../../cluster/core/objects/operator-outage.ts";
import { readOperatorOutage } from "../../../cluster/informers/operator-health.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";
import { printStructured } from "../shell/output.ts";

export const SLOW_COMMAND: Command = {
  summary: "show the response times of VMs' services, and why they are slow",
  usage: "[NAME]",
  arguments: { ...ONE_VM, min: 0 },
  flags: pickFlags("all-namespaces", "output", "no-headers"),
  outputs: ["table", "json", "yaml"],
  details: [
    "Without NAME it lists the VMs that have probes in spec.monitoring, worst first, and draws their dependencies.",
    "With NAME it shows each probe, how many of the extra milliseconds each layer explains, what changed when the slowdown " +
      "began, and what helps. For a VM without probes it shows the lines to add.",
  ],
  examples: [
    { line: "slow -A", summary: "is anything slow?" },
    { line: "slow orders -n shop", summary: "the latency breakdown of orders, and what to do" },
  ],
  run: runSlow,
};

export const ADVISE_COMMAND: Command = {
  summary: "recommend changes to a VM's CPUs, node or mode",
  usage: "[NAME]",
  arguments: { ...ONE_VM, min: 0 },
  flags: pickFlags("all-namespaces", "output"),
  outputs: ["table", "json", "yaml"],
  details: [
    "Changes nothing. It needs at least 14 days of usage data from a VM with probes, and recommends one step at a time, with " +
      "the evidence and the impact on protection. Fewer CPUs are recommended only after two quiet month-ends.",
  ],
  examples: [{ line: "advise orders -n shop", summary: "the next step for orders" }],
  run: runAdvise,
};

type Selection = {
  readonly namespace: string | undefined;
  readonly vms: readonly ProtectedVmView[];
  /** The VM named on the command line, if any. */
  readonly named: ProtectedVmView | undefined;
  readonly style: ReportStyle;
};

async function readSelection(session: Session): Promise<Selection> {
  const namespace = await readScope(session);
  const vms = await readVerifiedVms(session, namespace);
  const style = { paint: session.terminal.paint, nowMs: Date.now(), withNamespace: namespace === undefined };
  return { namespace, vms, named: session.invocation.names.length > 0 ? vms[0] : undefined, style };
}

function printNoProbes({ terminal }: Session, namespace: string | undefined): void {
  const where = namespace === undefined ? "" : ` in namespace ${namespace}; -A shows all namespaces`;
  terminal.log(`No protected VM has probes${where}. \`kubectl twinrun slow NAME\` shows how to add one.`);
}

async function runSlow(session: Session): Promise<number> {
  const selection = await readSelection(session);
  if (selection.named === undefined) {
    showServices(session, selection);
  } else {
    await showService(session, selection.named, selection);
  }
  return 0;
}

function showServices(session: Session, { namespace, vms, style }: Selection): void {
  const { invocation, terminal } = session;
  const services = rankServices(vms, style.nowMs);
  if (printStructured(session, { services: services.map(encodeService) })) {
    return;
  }
  if (services.length === 0) {
    printNoProbes(session, namespace);
    return;
  }
  const noHeaders = invocation.switches.has("no-headers");
  terminal.print(formatTable(listServiceColumns(style.withNamespace), services, { palette: style.paint, noHeaders }));
  if (!noHeaders) {
    terminal.print(formatServiceNotes(services, buildServiceMap(vms, { nowMs: style.nowMs, isComplete: true }), style));
  }
}

async function showService(session: Session, vm: ProtectedVmView, { namespace, style }: Selection): Promise<void> {
  const { nowMs } = style;
  const service = { vm, summary: summarizeService(vm, nowMs) };
  if (printStructured(session, encodeService(service))) {
    return;
  }
  // A user who may read only this guest still sees what its own status says of its dependencies.
  const all = await tryLookup(listObjects<ProtectedVmView>(session, kinds.protectedVm, { namespace }));
  const outage = await readOperatorOutage(session, [vm]);
  const vms = valueOr(all, [vm]).map((each) => maskConditions(each, outage));
  const map = buildServiceMap(vms, { nowMs, isComplete: all.tag === "known" });
  session.terminal.print(formatServiceReport(service, map, style));
}

const ADVICE_ORDER = ["step", "fits", "tooEarly"] as const;

async function runAdvise(session: Session): Promise<number> {
  const { namespace, vms, named, style } = await readSelection(session);
  const advised = vms
    .filter(isProbed)
    .map((vm) => ({ vm, advice: adviseVm(vm, style.nowMs) }))
    .sort((one, other) => ADVICE_ORDER.indexOf(one.advice.tag) - ADVICE_ORDER.indexOf(other.advice.tag));
  const encoded = advised.map(({ vm: { metadata }, advice: { tag, ...rest } }) => ({
    namespace: metadata.namespace,
    protectedVm: metadata.name,
    verdict: tag,
    ...rest,
  }));
  if (printStructured(session, { advice: encoded })) {
    return 0;
  }
  if (advised.length > 0) {
    const texts = advised.map(({ vm, advice }) => formatAdvice(vm, advice, style));
    session.terminal.print(texts.flatMap((lines) => ["", ...lines]).slice(1));
  } else if (named === undefined) {
    printNoProbes(session, namespace);
  } else {
    session.terminal.print(["Usage is recorded only for VMs with probes.", ...formatFirstProbe(named)]);
  }
  return 0;
}

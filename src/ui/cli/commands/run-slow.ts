/** `slow`: response times of guests' services, and causes of slowdowns. `advise`: long-term sizing and placement advice. */
import { adviseVm } from "../../core/advice-text.ts";
import { buildServiceMap } from "../../core/service-map.ts";
import { isProbed, rankServices, summarizeService } from "../../core/service-summary.ts";
import { encodeService, listServiceColumns } from "../../core/service-tables.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { valueOr } from "../../../lib/known.ts";
import { formatTable } from "../../../lib/table.ts";
import {
  type ReportStyle,
  formatAdvice,
  formatFirstProbe,
  formatServiceNotes,
  formatServiceReport,
} from "../display/slow-report.ts";
import { tryLookup, kinds, listObjects, readScope, readVerifiedVms, type Session } from "../shell/session.ts";
import { maskConditions } from "../../../cluster/core/objects/operator-outage.ts";
import { readOperatorOutage } from "../../../cluster/informers/operator-health.ts";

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

/** Prints `value` and returns true if -o is JSON or YAML. */
function printStructured({ invocation, terminal }: Session, value: unknown): boolean {
  const output = invocation.texts.get("output");
  if (output !== "json" && output !== "yaml") {
    return false;
  }
  terminal.print([encodeOutput(value, output)]);
  return true;
}

function printNoProbes({ terminal }: Session, namespace: string | undefined): void {
  const where = namespace === undefined ? "" : ` in namespace ${namespace}; -A shows all namespaces`;
  terminal.log(`No protected VM has probes${where}. \`kubectl twinrun slow NAME\` shows how to add one.`);
}

export async function runSlow(session: Session): Promise<number> {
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

export async function runAdvise(session: Session): Promise<number> {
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

/** Read-only commands: `status`, `describe` and `events`. */
import { keyOf } from "../../../platform/kube/kube-object.ts";
import { formatVmDescription } from "../display/description.ts";
import { sortEvents, type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { listEventColumns } from "../display/event-table.ts";
import { isEventOf, listEventSubjects } from "../../core/event-subjects.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import { followObjects } from "../shell/follow.ts";
import { encodeOutput, type ObjectFormat } from "../../../platform/kube/object-text.ts";
import { encodeObjects } from "../shell/output.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import {
  tryLookup,
  tryReadPair,
  kinds,
  readNamespace,
  readScope,
  readVerifiedVms,
  readVm,
  readVms,
  type Session,
  sortObjects,
} from "../shell/session.ts";
import { hasPolicy } from "../../core/recovery-text.ts";
import { isProbed } from "../../core/service-summary.ts";
import { listStatusColumns, type StatusTable } from "../display/status-table.ts";
import { type Column, measureTable, formatTable } from "../../../lib/table.ts";
import { verifyVmStatus } from "../../../cluster/informers/operator-health.ts";
import { readDefaultsRecord } from "../../../cluster/informers/defaults-record.ts";
import { followVerifiedVms } from "../shell/follow-vms.ts";
import { logSwitchBackHints } from "./switch-back.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

const outputFormatOf = ({ invocation }: Session): ObjectFormat | undefined => {
  const output = invocation.texts.get("output");
  return output === "json" || output === "yaml" ? output : undefined;
};

export async function runStatus(session: Session): Promise<number> {
  const namespace = await readScope(session);
  const { invocation, terminal } = session;
  if (invocation.switches.has("watch")) {
    await watchStatus(session, namespace);
    return 0;
  }
  const vms = await readVerifiedVms(session, namespace);
  const format = outputFormatOf(session);
  if (format !== undefined) {
    terminal.print([encodeOutput(encodeObjects(vms, invocation.names.length === 1), format)]);
  } else if (invocation.texts.get("output") === "name") {
    terminal.print(vms.map(({ metadata }) => `protectedvm.twinrun.dev/${metadata.name}`));
  } else {
    await printStatus(session, vms, namespace);
    logSwitchBackHints(session, vms);
  }
  return 0;
}

const readIsExtended = async (session: Session, vms: readonly ProtectedVmView[] = []): Promise<boolean> =>
  (await readDefaultsRecord(session, vms)).values["extendedStatus"] !== false;

async function printStatus(
  session: Session,
  vms: readonly ProtectedVmView[],
  namespace: string | undefined,
): Promise<void> {
  const { terminal, invocation } = session;
  if (vms.length === 0) {
    const where = namespace === undefined ? "in any namespace" : `in namespace ${namespace}; -A shows all namespaces`;
    terminal.log(`No protected VMs ${where}.`);
    return;
  }
  terminal.print(
    formatTable(
      listColumns(session, namespace, {
        nowMs: Date.now(),
        withRecovery: vms.some(hasPolicy),
        withProbes: vms.some(isProbed),
        isExtended: await readIsExtended(session, vms),
      }),
      vms,
      {
        palette: terminal.paint,
        noHeaders: invocation.switches.has("no-headers"),
      },
    ),
  );
}

const listColumns = (
  { invocation }: Session,
  namespace: string | undefined,
  table: Pick<StatusTable, "nowMs" | "withRecovery" | "withProbes" | "isExtended">,
): readonly Column<ProtectedVmView>[] =>
  listStatusColumns({
    ...table,
    withNamespace: namespace === undefined,
    isWide: invocation.texts.get("output") === "wide",
  });

/** Prints a row whenever a visible value other than an age changes. */
async function watchStatus(session: Session, namespace: string | undefined): Promise<void> {
  const { terminal, invocation } = session;
  const isSelected = ({ metadata }: ProtectedVmView): boolean =>
    invocation.names.length === 0 || invocation.names.includes(metadata.name);
  const isExtended = await readIsExtended(session);
  const startedMs = Date.now();
  const printedRows = new Map<string, string>();
  let widths: readonly number[] = [];
  let noHeaders = invocation.switches.has("no-headers");
  let withRecovery = false;
  let withProbes = false;
  const show = (vms: readonly ProtectedVmView[]): void => {
    const format = outputFormatOf(session);
    if (format !== undefined) {
      terminal.print(
        vms.map((vm) => (format === "yaml" ? "---\n" : "") + encodeOutput(encodeObjects([vm], true), format)),
      );
      return;
    }
    const columns = listColumns(session, namespace, { nowMs: Date.now(), withRecovery, withProbes, isExtended });
    widths = measureTable(columns, vms, widths);
    terminal.print(formatTable(columns, vms, { palette: terminal.paint, noHeaders, widths }));
    noHeaders = true;
  };
  const hasChanged = (vm: ProtectedVmView): boolean => {
    const columns = listColumns(session, namespace, {
      nowMs: startedMs,
      withRecovery: false,
      withProbes: true,
      isExtended,
    });
    const text = [
      ...formatTable(columns, [vm], { noHeaders: true }),
      findVmCondition(vm, "RecoveryPointFresh")?.reason,
    ].join();
    const before = printedRows.get(keyOf(vm.metadata));
    printedRows.set(keyOf(vm.metadata), text);
    return before !== text || outputFormatOf(session) !== undefined;
  };
  await followVerifiedVms(session, {
    scope: { namespace },
    onFirst: (vms) => {
      const first = sortObjects(vms.filter(isSelected));
      first.forEach(hasChanged);
      withRecovery = first.some(hasPolicy);
      withProbes = first.some(isProbed);
      if (first.length > 0) {
        show(first);
      }
    },
    onChange: ({ key, after }) => {
      if (after === undefined) {
        if (printedRows.delete(key)) {
          terminal.log(`${key} is gone`);
        }
      } else if (isSelected(after) && hasChanged(after)) {
        show([after]);
      }
    },
  });
}

export async function runDescribe(session: Session): Promise<number> {
  const [name = ""] = session.invocation.names;
  const vm = await verifyVmStatus(session, await readVm(session, await readNamespace(session), name));
  const [pair, events] = await Promise.all([tryReadPair(session, vm), tryLookup(listEvents(session, [vm]))]);
  session.terminal.print(formatVmDescription({ vm, pair, events, nowMs: Date.now() }, session.terminal.paint));
  return 0;
}

export async function runEvents(session: Session): Promise<number> {
  const namespace = await readScope(session);
  const vms = await readVms(session, namespace);
  if (session.invocation.switches.has("watch")) {
    await watchEvents(session, namespace, vms);
    return 0;
  }
  const events = sortEvents(await listEvents(session, vms));
  const format = outputFormatOf(session);
  if (format !== undefined) {
    session.terminal.print([encodeOutput(encodeObjects(events, false), format)]);
  } else if (events.length === 0) {
    session.terminal.log("No events of protected VMs. (By default, Kubernetes deletes events after an hour.)");
  } else {
    printEvents(session, events, { namespace, noHeaders: session.invocation.switches.has("no-headers") });
  }
  return 0;
}

type EventStyle = {
  readonly namespace: string | undefined;
  readonly noHeaders: boolean;
  readonly widths?: readonly number[];
};

/** Returns the column widths, so that later rows align. */
function printEvents({ terminal }: Session, events: readonly KubeEvent[], style: EventStyle): readonly number[] {
  const { namespace, noHeaders, widths = [] } = style;
  const columns = listEventColumns({ withNamespace: namespace === undefined, withObject: true, nowMs: Date.now() });
  const wider = measureTable(columns, events, widths);
  terminal.print(formatTable(columns, events, { palette: terminal.paint, noHeaders, widths: wider }));
  return wider;
}

/**
 * Watches one namespace, or all with -A, which is needed for a standby or GuestPair in another namespace. The related
 * objects are recomputed for each event, because sides may move.
 */
async function watchEvents(
  session: Session,
  namespace: string | undefined,
  vms: readonly ProtectedVmView[],
): Promise<void> {
  const { invocation } = session;
  const current = new Map(vms.map((vm) => [keyOf(vm.metadata), vm]));
  let widths: readonly number[] | undefined;
  const show = (events: readonly KubeEvent[]): void => {
    const subjects = listEventSubjects([...current.values()], session.systemNamespace);
    const matching = sortEvents(events.filter((event) => isEventOf(event, subjects)));
    if (matching.length === 0) {
      return;
    }
    const format = outputFormatOf(session);
    if (format !== undefined) {
      session.terminal.print(matching.map((event) => encodeOutput(encodeObjects([event], true), format)));
      return;
    }
    const noHeaders = widths !== undefined || invocation.switches.has("no-headers");
    widths = printEvents(session, matching, { namespace, noHeaders, ...omitUndefined({ widths }) });
  };
  const followVms = followObjects<ProtectedVmView>(session, {
    kind: kinds.protectedVm,
    scope: { namespace },
    onFirst: () => undefined,
    onChange: ({ key, after }) => {
      const isSelected = invocation.names.length === 0 || invocation.names.includes(after?.metadata.name ?? "");
      if (after !== undefined && isSelected) {
        current.set(key, after);
      }
    },
  });
  const followEvents = followObjects<KubeEvent>(session, {
    kind: kinds.event,
    scope: { namespace },
    onFirst: show,
    onChange: ({ after }) => {
      if (after !== undefined) {
        show([after]);
      }
    },
  });
  await Promise.all([followVms, followEvents]);
}

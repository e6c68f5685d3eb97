/** `events`: lists or follows the events of protected VMs. */
import { keyOf } from "../../../platform/kube/kube-object.ts";
import { sortEvents, type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { listEventColumns } from "../display/event-table.ts";
import { isEventOf, listEventSubjects } from "../../core/event-subjects.ts";
import { listEvents } from "../../doctor/guest-events.ts";
import { followObjects } from "../shell/follow.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { encodeObjects, outputFormatOf } from "../shell/output.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { kinds, readScope, readVms, type Session, type Command } from "../shell/session.ts";
import { measureTable, formatTable } from "../../../lib/table.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { pickFlags, SOME_VMS } from "../shell/command.ts";

export const EVENTS_COMMAND: Command = {
  summary: "show the events of protected VMs",
  usage: "[NAME...]",
  arguments: SOME_VMS,
  flags: pickFlags("all-namespaces", "output", "no-headers", "watch"),
  outputs: ["table", "json", "yaml"],
  details: ["Events of the ProtectedVMs, of their VirtualMachineInstances and of their GuestPairs, oldest first."],
  examples: [{ line: "events web -w", summary: "past events, then each new one" }],
  run: runEvents,
};

async function runEvents(session: Session): Promise<number> {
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

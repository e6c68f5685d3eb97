/** Event list, newest first: the events of ProtectedVMs, or everything that `kubectl twinrun events` shows for one VM. */
import type { ReactNode } from "react";
import { isEventOf, listEventSubjects } from "../../core/event-subjects.ts";
import { toSentence } from "../../core/protection-summary.ts";
import {
  countOccurrences,
  findEventTime,
  type KubeEvent,
  sortEvents,
} from "../../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import type { Feed } from "../live-store.ts";
import { PageLink, useConsole, useFeeds, useNow } from "../live.tsx";

const EVENTS_MAX = 200;

type EventListProps = {
  readonly events: readonly KubeEvent[];
  /** The sources of the events. An empty list is reported as "none" only if all of them are live. */
  readonly feeds: readonly Feed<unknown>[];
  readonly scopeSuffix?: string;
};

export function EventList({ events, feeds, scopeSuffix = "" }: EventListProps): ReactNode {
  const nowMs = useNow();
  if (events.length === 0) {
    const isKnown = feeds.every(({ phase }) => phase === "live");
    const fallback = feeds.some(({ phase }) => phase === "loading") ? "Loading" : "Events are unavailable.";
    return <p>{isKnown ? `Kubernetes keeps events for an hour, and there are none${scopeSuffix}.` : fallback}</p>;
  }
  return (
    <ol className="tw-log">
      {sortEvents(events)
        .toReversed()
        .slice(0, EVENTS_MAX)
        .map((event) => (
          <EventItem key={event.metadata.uid ?? event.metadata.name} event={event} nowMs={nowMs} />
        ))}
    </ol>
  );
}

/** One watch for each object of the VM, because a namespace has the events of all its pods as well. */
export function VmEvents({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const { cluster, clusters } = useConsole();
  const subjects = listEventSubjects([vm], clusters.systemNamespace);
  const feeds = useFeeds<KubeEvent>(
    subjects.map(({ namespace, kind, name }) => ({ cluster, kind: "Event", namespace, regarding: { kind, name } })),
  );
  const events = subjects.flatMap(
    (subject, index) => feeds[index]?.objects.filter((each) => isEventOf(each, [subject])) ?? [],
  );
  const forbidden = new Set(
    subjects.filter((_each, index) => feeds[index]?.phase === "refused").map(({ namespace }) => namespace),
  );
  return (
    <>
      <EventList events={events} feeds={feeds} scopeSuffix={` for ${vm.metadata.name}`} />
      {forbidden.size > 0 && <p>You cannot see its events in {[...forbidden].join(", ")}.</p>}
    </>
  );
}

function EventItem({ event, nowMs }: { readonly event: KubeEvent; readonly nowMs: number }): ReactNode {
  const { regarding, note = "", type, reason = "" } = event;
  const count = countOccurrences(event);
  return (
    <li>
      <time dateTime={findEventTime(event)}>{formatAgeOf(findEventTime(event), nowMs)} ago</time>
      <span>
        {type === "Warning" && <b className="tw-warning">Warning </b>}
        <Subject {...regarding} /> {toSentence(note === "" ? reason : note)}
        {count > 1 && ` (${count} times)`}
      </span>
    </li>
  );
}

function Subject({ kind = "", name = "", namespace = "" }: NonNullable<KubeEvent["regarding"]>): ReactNode {
  return kind === "ProtectedVM" ? (
    <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
  ) : (
    <b>{`${kind} ${name}`}</b>
  );
}

import type { ReactNode } from "react";
import { toSentence } from "../../core/protection-summary.ts";
import type { KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { findSyncPercent, findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { Feed } from "../live-store.ts";
import { navigate, PageLink, useLocation, useConsole, useFeed, useVms } from "../live.tsx";
import { EventList, VmEvents } from "../components/event-list.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { classOfFeeds, PageHead, summaryIfLive, formatNamespaceSuffix } from "../components/page-head.tsx";

export function ActivityPage(): ReactNode {
  const { namespace } = useConsole();
  const { feed } = useVms();
  const events = useFeed<KubeEvent>("Event");
  const running = feed.objects.filter((vm) => findVmCondition(vm, "Reconciling")?.status === "True");
  const count = running.length;
  const sentence =
    count === 0 ? `Nothing is in progress${formatNamespaceSuffix(namespace)}.` : `In progress: ${count}.`;
  return (
    <div className={classOfFeeds(feed, events)}>
      <PageHead title="Activity" description={summaryIfLive(feed, sentence)} />
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {running.length > 0 && (
        <ul className="tw-tasks">
          {running.map((vm) => (
            <Task key={formatKey(vm.metadata)} vm={vm} />
          ))}
        </ul>
      )}
      {events.phase !== feed.phase && <FeedAlert feed={events} kind="Event" />}
      <Events feed={events} vms={feed.objects} />
    </div>
  );
}

const formatKey = ({
  namespace = "",
  name = "",
}: {
  readonly namespace?: string | undefined;
  readonly name?: string;
}): string => `${namespace}/${name}`;

/** The one VM that has this name, or else the only one whose name contains the text. */
function findMatch(vms: readonly ProtectedVmView[], text: string): ProtectedVmView | undefined {
  const named = vms.filter(({ metadata }) => metadata.name === text || formatKey(metadata) === text);
  const found = named.length > 0 ? named : vms.filter(({ metadata }) => formatKey(metadata).includes(text));
  return text !== "" && found.length === 1 ? found[0] : undefined;
}

/** The filter is stored in the URL, so that it can be shared. */
function Events({
  feed,
  vms,
}: {
  readonly feed: Feed<KubeEvent>;
  readonly vms: readonly ProtectedVmView[];
}): ReactNode {
  const [path = "", query = ""] = useLocation().split("?");
  const typed = new URLSearchParams(query).get("text") ?? "";
  const text = typed.trim().toLowerCase();
  const match = findMatch(vms, text);
  return (
    <section className="tw-section" aria-labelledby="events">
      <h2 id="events">{match === undefined ? "Events" : `Events of ${formatKey(match.metadata)}`}</h2>
      <search className="tw-inline">
        <input
          type="search"
          id="search"
          aria-label="Find a name"
          placeholder="Find a name"
          value={typed}
          onChange={({ target: { value } }) => {
            navigate(value === "" ? path : `${path}?${new URLSearchParams({ text: value })}`, true);
          }}
        />
        <p>Enter a VM&apos;s name to see the events of its VMIs and its GuestPair as well.</p>
      </search>
      {match === undefined ? (
        <EventList
          events={feed.objects.filter(({ regarding = {} }) => formatKey(regarding).includes(text))}
          feeds={[feed]}
          scopeSuffix={text === "" ? "" : " for that name"}
        />
      ) : (
        <VmEvents vm={match} />
      )}
    </section>
  );
}

function Task({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const { name, namespace = "" } = vm.metadata;
  const percent = findSyncPercent(vm);
  return (
    <li>
      <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>
      <span>{toSentence(findVmCondition(vm, "Reconciling")?.message ?? "")}</span>
      {percent !== undefined && percent < 100 && (
        <progress value={percent} max="100" aria-label={`Sync progress of ${name}`} />
      )}
    </li>
  );
}

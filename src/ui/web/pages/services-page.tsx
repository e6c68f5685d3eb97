/** Services page: the response times and dependencies of all VMs' services, like `kubectl twinrun slow`. */
import { type ReactNode, useMemo, useState } from "react";
import { splitMap } from "../../core/map-layout.ts";
import { buildServiceMap, listMapRows, type ServiceMap } from "../../core/service-map.ts";
import { rankServices, type ServiceView, summarizeServices } from "../../core/service-summary.ts";
import { dependencyColumns, listServiceColumns } from "../../core/service-tables.ts";
import { PageLink, useVms, useNow } from "../live.tsx";
import { Button } from "../components/button.tsx";
import { ColumnTable } from "../components/column-table.tsx";
import { FeedAlert } from "../components/feed-alert.tsx";
import { LazyDetails } from "../components/lazy-details.tsx";
import { FirstProbe } from "../components/vm-services.tsx";
import { classOfFeeds, PageHead, summaryIfLive } from "../components/page-head.tsx";
import { ServiceDrawing } from "../components/service-drawing.tsx";
import { StateMark } from "../components/state-mark.tsx";

/** Thousands of rows would make every update of a VM slow. The worst come first. */
const VISIBLE_MAX = { sentences: 8, drawings: 12, rows: 100 } as const;

export function ServicesPage(): ReactNode {
  const nowMs = useNow();
  const { feed } = useVms();
  const [showsAll, setShowsAll] = useState(false);
  const services = useMemo(() => rankServices(feed.objects, nowMs), [feed.objects, nowMs]);
  const map = useMemo(() => buildServiceMap(feed.objects, { nowMs, isComplete: true }), [feed.objects, nowMs]);
  const parts = useMemo(() => splitMap(map), [map]);
  const truncate = <T,>(all: readonly T[], max: number): readonly T[] => (showsAll ? all : all.slice(0, max));
  const unhealthy = services.filter(({ summary }) => summary.state !== "Met");
  const isTruncated =
    services.length > VISIBLE_MAX.rows ||
    parts.length > VISIBLE_MAX.drawings ||
    unhealthy.length > VISIBLE_MAX.sentences;
  return (
    <div className={classOfFeeds(feed)}>
      <PageHead title="Services" description={summaryIfLive(feed, summarizeServices(services))}>
        {isTruncated && !showsAll && (
          <Button
            onPress={() => {
              setShowsAll(true);
            }}
          >
            Show all, not only the worst
          </Button>
        )}
      </PageHead>
      <FeedAlert feed={feed} kind="ProtectedVM" />
      {feed.phase === "live" && services.length === 0 && <FirstProbe />}
      <SummaryList services={truncate(unhealthy, VISIBLE_MAX.sentences)} />
      {map.size > 0 && <MapSection map={map} parts={truncate(parts, VISIBLE_MAX.drawings)} />}
      {services.length > 0 && (
        <section className="tw-section" aria-labelledby="probed">
          <h2 id="probed">VMs with probes</h2>
          <ColumnTable
            label="The worst probe of each VM"
            columns={listServiceColumns(false)}
            rows={truncate(services, VISIBLE_MAX.rows)}
            renderName={(service) => (
              <>
                <VmLink {...service} />
                <small>{service.vm.metadata.namespace}</small>
              </>
            )}
          />
        </section>
      )}
    </div>
  );
}

function VmLink({ vm: { metadata } }: ServiceView): ReactNode {
  const { namespace = "", name } = metadata;
  return <PageLink to={{ tag: "machine", namespace, name }}>{name}</PageLink>;
}

function SummaryList({ services }: { readonly services: readonly ServiceView[] }): ReactNode {
  return (
    <ul className="tw-slow">
      {services.map(({ vm, summary }) => (
        <li key={`${vm.metadata.namespace ?? ""}/${vm.metadata.name}`}>
          <StateMark tone={summary.tone} />
          <VmLink vm={vm} summary={summary} />
          <p>{summary.sentence}</p>
        </li>
      ))}
    </ul>
  );
}

function MapSection({ map, parts }: { readonly map: ServiceMap; readonly parts: readonly ServiceMap[] }): ReactNode {
  return (
    <section className="tw-section" aria-labelledby="map">
      <h2 id="map">Service map</h2>
      <p className="tw-aside">
        An arrow points from a VM to a dependency and shows its response time. It is bold if the dependency is slow,
        failing or missing, and dashed if it is not measured.
      </p>
      <div className="tw-maps">
        {parts.map((part) => (
          <ServiceDrawing key={[...part.keys()].sort()[0]} part={part} />
        ))}
      </div>
      <LazyDetails label="The map as a list">
        <Dependencies map={map} />
      </LazyDetails>
    </section>
  );
}

function Dependencies({ map }: { readonly map: ServiceMap }): ReactNode {
  return (
    <ColumnTable
      label="Dependencies"
      columns={dependencyColumns}
      rows={listMapRows(map).filter(({ from }) => from !== undefined)}
    />
  );
}

/** One summary row for each other cluster, so that a VM that needs attention is visible from any cluster. */
import { memo, type ReactNode, useEffect, useRef, useState } from "react";
import { listOtherClusters, type OtherCluster, summarizeCluster } from "../../core/other-clusters.ts";
import type { Tone } from "../../core/protection-summary.ts";
import { formatAge } from "../../../lib/age.ts";
import type { Feed } from "../live-store.ts";
import { PageLink, toSummarizedVm, useConsole, useVmFeed, useNow } from "../live.tsx";
import { listOpenedClusters, recordOpenedCluster, type OpenedCluster } from "../opened-clusters.ts";
import { Button } from "./button.tsx";
import { formatNamespaceSuffix } from "./page-head.tsx";
import { StateMark } from "./state-mark.tsx";
import "./other-clusters.css";

/** A kubeconfig may have dozens of contexts, which would push the VMs off the page. */
const EXPANDED_MAX = 3;
const NEEDS_SIGN_IN = "Sign-in required.";
const WITHOUT_FEED = { watched: "Loading", unwatched: "Not watched.", signedOut: NEEDS_SIGN_IN } as const;

/** The current cluster gets priority on the socket, but only briefly: its API server may never respond. */
const HEAD_START_MS = 2_000;

function useHeadStart(): boolean {
  const [isRunning, setRunning] = useState(true);
  useEffect(() => {
    const timer = setTimeout(setRunning, HEAD_START_MS, false);
    return () => {
      clearTimeout(timer);
    };
  }, []);
  return isRunning;
}

/** `isLoading` is true while the current cluster's VMs are loading. */
export const OtherClusters = memo(function OtherClusters({ isLoading }: { readonly isLoading: boolean }): ReactNode {
  const isWaiting = useHeadStart() && isLoading;
  const section = useRef<HTMLElement>(null);
  const { clusters, cluster } = useConsole();
  const [opened, setOpened] = useState(listOpenedClusters);
  const others = listOtherClusters(
    clusters,
    cluster,
    opened.map((each) => each.cluster),
  );
  const findOpened = (name: string): OpenedCluster => opened.find((each) => each.cluster === name) ?? { cluster: name };
  const renderRow = ({ name, tag }: OtherCluster): ReactNode => (
    <li key={name}>
      {tag === "watched" && !isWaiting ? (
        <Watched {...findOpened(name)} />
      ) : (
        <Row cluster={name} message={WITHOUT_FEED[tag]} />
      )}
      {tag === "unwatched" && (
        <Button
          variant="link"
          onPress={() => {
            recordOpenedCluster(findOpened(name));
            setOpened(listOpenedClusters());
            // This button goes away, and would take the focus with it.
            section.current?.focus();
          }}
        >
          Watch {name}
        </Button>
      )}
    </li>
  );
  const rest = others.filter(({ tag }) => tag !== "watched");
  const collapsed = rest.length > EXPANDED_MAX ? rest : [];
  return others.length === 0 ? null : (
    <section ref={section} tabIndex={-1} className="tw-clusters" aria-label="Other clusters">
      <ul>{others.filter((each) => !collapsed.includes(each)).map(renderRow)}</ul>
      {collapsed.length > 0 && (
        <details className="tw-fold">
          <summary>{collapsed.length} other clusters are not watched</summary>
          <ul>{collapsed.map(renderRow)}</ul>
        </details>
      )}
    </section>
  );
});

function Watched({ cluster, namespace }: OpenedCluster): ReactNode {
  const nowMs = useNow();
  const feed = useVmFeed({ cluster, kind: "ProtectedVM", namespace });
  const { tone, message } = summarizeCluster(feed.objects.map(toSummarizedVm));
  const sentence = `${message}${formatNamespaceSuffix(namespace)}.`;
  if (feed.phase === "live") {
    return <Row cluster={cluster} tone={tone} message={sentence} />;
  }
  const before = feed.liveAtMs === 0 ? "" : ` ${formatAge(Math.max(0, nowMs - feed.liveAtMs))} ago: ${sentence}`;
  return <Row cluster={cluster} message={formatUnavailable(feed) + before} />;
}

function formatUnavailable({ phase, code }: Feed<unknown>): string {
  if (phase !== "refused") {
    return phase === "loading" ? "Loading" : "Not responding.";
  }
  if (code === "Unauthorized" || code === "AccessUnusable") {
    return NEEDS_SIGN_IN;
  }
  return code === "NotFound" ? "Twinrun is not installed there." : "You cannot see its VMs.";
}

/** Without a tone the cluster's state is unknown, and the row is grey. */
function Row({
  cluster,
  tone,
  message,
}: {
  readonly cluster: string;
  readonly tone?: Tone;
  readonly message: string;
}): ReactNode {
  return (
    <p className={tone === undefined ? "tw-cluster tw-cluster--unknown" : "tw-cluster"}>
      <StateMark tone={tone ?? "unknown"} />
      <span>
        <PageLink to={{ tag: "machines" }} cluster={cluster}>
          {cluster}
        </PageLink>{" "}
        {message}
      </span>
    </p>
  );
}

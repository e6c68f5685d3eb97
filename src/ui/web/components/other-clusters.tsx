/** One summary row for each other cluster, so that a VM that needs attention is visible from any cluster. */
import { memo, type ReactNode, useEffect, useRef, useState } from "react";
import { listOtherClusters, type OtherCluster, summarizeCluster } from "../../core/other-clusters.ts";
import { type Tone } from "../../core/protection-summary.ts";
import { writeAge } from "../../../lib/age.ts";
import { type Feed } from "../live-store.ts";
import { PageLink, toShownMachine, useConsole, useVmFeed, useNow } from "../live.tsx";
import { listOpenedClusters, noteOpenedCluster, type OpenedCluster } from "../opened-clusters.ts";
import { Button } from "./button.tsx";
import { sayWhere } from "./page-head.tsx";
import { StateMark } from "./state-mark.tsx";
import "./other-clusters.css";

/** A kubeconfig may have dozens of contexts, which would push the VMs off the page. */
const UNFOLDED_MAX = 3;
const NEEDS_SIGN_IN = "Sign-in required.";
const WITHOUT_FEED = { watched: "Loading", unasked: "Not watched.", signedOut: NEEDS_SIGN_IN } as const;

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

/** `isBehind` is true while the current cluster's VMs are loading. */
export const OtherClusters = memo(function OtherClusters({ isBehind }: { readonly isBehind: boolean }): ReactNode {
  const isWaiting = useHeadStart() && isBehind;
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
        <Row cluster={name} says={WITHOUT_FEED[tag]} />
      )}
      {tag === "unasked" && (
        <Button
          look="link"
          onPress={() => {
            noteOpenedCluster(findOpened(name));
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
  const folded = rest.length > UNFOLDED_MAX ? rest : [];
  return others.length === 0 ? null : (
    <section ref={section} tabIndex={-1} className="tw-clusters" aria-label="Other clusters">
      <ul>{others.filter((each) => !folded.includes(each)).map(renderRow)}</ul>
      {folded.length > 0 && (
        <details className="tw-fold">
          <summary>{folded.length} other clusters are not watched</summary>
          <ul>{folded.map(renderRow)}</ul>
        </details>
      )}
    </section>
  );
});

function Watched({ cluster, namespace }: OpenedCluster): ReactNode {
  const nowMs = useNow();
  const feed = useVmFeed({ cluster, kind: "ProtectedVM", namespace });
  const { tone, says } = summarizeCluster(feed.objects.map(toShownMachine));
  const sentence = `${says}${sayWhere(namespace)}.`;
  if (feed.phase === "live") {
    return <Row cluster={cluster} tone={tone} says={sentence} />;
  }
  const before = feed.liveAtMs === 0 ? "" : ` ${writeAge(Math.max(0, nowMs - feed.liveAtMs))} ago: ${sentence}`;
  return <Row cluster={cluster} says={sayUnseen(feed) + before} />;
}

function sayUnseen({ phase, code }: Feed<unknown>): string {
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
  says,
}: {
  readonly cluster: string;
  readonly tone?: Tone;
  readonly says: string;
}): ReactNode {
  return (
    <p className={tone === undefined ? "tw-cluster tw-cluster--unseen" : "tw-cluster"}>
      <StateMark tone={tone ?? "unknown"} />
      <span>
        <PageLink to={{ tag: "machines" }} cluster={cluster}>
          {cluster}
        </PageLink>{" "}
        {says}
      </span>
    </p>
  );
}

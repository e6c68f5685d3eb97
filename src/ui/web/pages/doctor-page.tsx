/** The findings of `kubectl twinrun doctor` for the cluster, with all of its VMs or one. */
import type { ReactNode } from "react";
import { countFindings, type FindingGroup, sortGroups, formatFindingTotals } from "../../doctor/core/findings.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { formatAge } from "../../../lib/age.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { useConsole, useNow } from "../live.tsx";
import { BundleButton } from "../components/bundle-button.tsx";
import { Button } from "../components/button.tsx";
import { FindingList } from "../components/finding-list.tsx";
import { AlertBox } from "../components/alert-box.tsx";
import { PageHead } from "../components/page-head.tsx";
import type { VmAddress } from "../route.ts";
import { useQuery } from "../use-query.ts";

/** Findings are a snapshot. After this time they are greyed out. */
const STALE_MS = 300_000;
const GROUPS_MAX = 200;

/** Returns 0 before the first response. */
function useAge(receivedAtMs: number): number {
  const nowMs = useNow();
  return receivedAtMs === 0 ? 0 : Math.max(0, nowMs - receivedAtMs);
}

function formatSummary(groups: readonly FindingGroup[] | undefined, ageMs: number, isFetching: boolean): string {
  if (isFetching) {
    return "Checking the cluster. This changes nothing.";
  }
  return groups === undefined
    ? "No results."
    : `Checked ${formatAge(ageMs)} ago: ${formatFindingTotals(countFindings(groups), plainPalette)}.`;
}

export function DoctorPage({ namespace, name }: Partial<VmAddress>): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
    namespace: currentNamespace,
  } = useConsole();
  const { value, receivedAtMs, problem, isFetching, refetch } = useQuery<{ readonly groups: readonly FindingGroup[] }>({
    verb: "examine",
    cluster,
    systemNamespace,
    namespace: namespace ?? currentNamespace,
    name,
  });
  const ageMs = useAge(receivedAtMs);
  const of = namespace === undefined || name === undefined ? undefined : { namespace, name };
  const groups = value?.groups;
  return (
    <div className={ageMs > STALE_MS ? "tw-stale" : ""}>
      <PageHead
        title={of === undefined ? "Doctor" : `Check of ${of.name}`}
        description={formatSummary(groups, ageMs, isFetching)}
        of={of}
      >
        <Button disabledReason={isFetching ? "The check is in progress." : undefined} onPress={refetch}>
          Check again
        </Button>
        <BundleButton of={of} />
      </PageHead>
      {problem !== "" && <AlertBox tone="danger" title={`The cluster could not be checked. ${toSentence(problem)}`} />}
      <Groups groups={groups} />
    </div>
  );
}

function Groups({ groups = [] }: { readonly groups: readonly FindingGroup[] | undefined }): ReactNode {
  return (
    <>
      {sortGroups(groups)
        .slice(0, GROUPS_MAX)
        .map(({ subject, findings }) => {
          const passed = findings.filter(({ level }) => level === "ok");
          return (
            <section key={subject} className="tw-section" aria-label={subject}>
              <h2>{subject}</h2>
              <FindingList findings={findings.filter(({ level }) => level !== "ok")} />
              {passed.length > 0 && (
                <details className="tw-fold">
                  <summary>{passed.length} ok</summary>
                  <FindingList findings={passed} />
                </details>
              )}
            </section>
          );
        })}
      {groups.length > GROUPS_MAX && (
        <p className="tw-section">
          Showing the worst {GROUPS_MAX} of {groups.length}. The page of each VM has its own check.
        </p>
      )}
    </>
  );
}

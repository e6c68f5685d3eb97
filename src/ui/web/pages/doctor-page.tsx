/** The findings of `kubectl twinrun doctor` for the cluster, with all of its VMs or one. */
import { type ReactNode } from "react";
import { countFindings, type FindingGroup, sortGroups, writeSum } from "../../doctor/core/findings.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { writeAge } from "../../../lib/age.ts";
import { plainPaint } from "../../../lib/colors.ts";
import { useConsole, useNow } from "../live.tsx";
import { BundleButton } from "../components/bundle-button.tsx";
import { Button } from "../components/button.tsx";
import { FindingList } from "../components/finding-list.tsx";
import { NoticeBox } from "../components/notice-box.tsx";
import { PageHead } from "../components/page-head.tsx";
import { type MachineAddress } from "../route.ts";
import { useQuery } from "../use-query.ts";

/** Findings are a snapshot. After this time they are greyed out. */
const OLD_MS = 300_000;
const GROUPS_MAX = 200;

/** Returns 0 before the first response. */
function useAge(answeredAtMs: number): number {
  const nowMs = useNow();
  return answeredAtMs === 0 ? 0 : Math.max(0, nowMs - answeredAtMs);
}

function sayChecked(groups: readonly FindingGroup[] | undefined, ageMs: number, isAsking: boolean): string {
  if (isAsking) {
    return "Checking the cluster. This changes nothing.";
  }
  return groups === undefined
    ? "No results."
    : `Checked ${writeAge(ageMs)} ago: ${writeSum(countFindings(groups), plainPaint)}.`;
}

export function DoctorPage({ namespace, name }: Partial<MachineAddress>): ReactNode {
  const {
    cluster,
    clusters: { systemNamespace },
    namespace: shown,
  } = useConsole();
  const { value, answeredAtMs, trouble, isAsking, askAgain } = useQuery<{ readonly groups: readonly FindingGroup[] }>({
    verb: "examine",
    cluster,
    systemNamespace,
    namespace: namespace ?? shown,
    name,
  });
  const ageMs = useAge(answeredAtMs);
  const of = namespace === undefined || name === undefined ? undefined : { namespace, name };
  const groups = value?.groups;
  return (
    <div className={ageMs > OLD_MS ? "tw-old" : ""}>
      <PageHead
        title={of === undefined ? "Doctor" : `Check of ${of.name}`}
        sentence={sayChecked(groups, ageMs, isAsking)}
        of={of}
      >
        <Button refused={isAsking ? "The check is in progress." : undefined} onPress={askAgain}>
          Check again
        </Button>
        <BundleButton of={of} />
      </PageHead>
      {trouble !== "" && <NoticeBox tone="danger" title={`The cluster could not be checked. ${toSentence(trouble)}`} />}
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
          const well = findings.filter(({ level }) => level === "ok");
          return (
            <section key={subject} className="tw-section" aria-label={subject}>
              <h2>{subject}</h2>
              <FindingList findings={findings.filter(({ level }) => level !== "ok")} />
              {well.length > 0 && (
                <details className="tw-fold">
                  <summary>{well.length} ok</summary>
                  <FindingList findings={well} />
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

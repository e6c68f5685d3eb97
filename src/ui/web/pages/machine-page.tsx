import { type ReactNode, useRef, useState } from "react";
import { listTurns } from "../../core/lanes.ts";
import { type ShownMachine, toSentence } from "../../core/protection-summary.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { writeAge, writeAgeOf } from "../../../lib/age.ts";
import { isOutdated } from "../live-store.ts";
import { PageLink, useMachine, useNow, useConsole, useTitle } from "../live.tsx";
import { findFirstOperation, findLongerPause, listMoreOperations } from "../machine-operations.ts";
import { ArrivalNotice } from "../components/arrival-notice.tsx";
import { MachineEvents } from "../components/event-list.tsx";
import { FactList } from "../components/fact-list.tsx";
import { FaultList } from "../components/fault-list.tsx";
import { FiguresAge, GuestFigures } from "../components/guest-figures.tsx";
import { FeedNotice } from "../components/feed-notice.tsx";
import { LastHour } from "../components/last-hour.tsx";
import { LazyFold } from "../components/lazy-fold.tsx";
import { MachineDetails } from "../components/machine-details.tsx";
import { MachineServices, ServiceLine } from "../components/machine-services.tsx";
import { OperationButton, OperationProgress, type SentOperation } from "../components/operation-button.tsx";
import { PairMap } from "../components/pair-map.tsx";
import { classOfFeeds, NOBODY_CAN_SAY, sayMissing } from "../components/page-head.tsx";
import { StateMark } from "../components/state-mark.tsx";
import { type MachineAddress } from "../route.ts";

export function MachinePage({ namespace, name }: MachineAddress): ReactNode {
  useTitle(name);
  const nowMs = useNow();
  const { machine, feed } = useMachine({ namespace, name });
  const [sent, setSent] = useState<SentOperation | undefined>();
  const isOld = isOutdated(feed);
  return (
    <div className={classOfFeeds(feed)}>
      <nav aria-label="Breadcrumb" className="tw-crumbs">
        <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span> {namespace}
      </nav>
      <FeedNotice feed={feed} kind="ProtectedVM" />
      {sent !== undefined && <OperationProgress key={sent.id} sent={sent} vm={machine?.vm} />}
      {machine === undefined ? (
        <Missing name={name} phase={feed.phase} />
      ) : (
        <>
          <Head machine={machine} nowMs={nowMs} liveAtMs={isOld ? feed.liveAtMs : undefined} onSent={setSent} />
          {machine.vm.spec?.recoverFrom?.use !== "Test" && (
            <>
              <ArrivalNotice vm={machine.vm} nowMs={nowMs} />
              <PairMap {...machine} />
              <CurrentFigures machine={machine} nowMs={nowMs} />
              <LastHour vm={machine.vm} nowMs={isOld ? feed.liveAtMs : nowMs} isLive={!isOld} />
              <MachineServices vm={machine.vm} nowMs={nowMs} onSent={setSent} />
            </>
          )}
          <FaultList vms={[machine.vm]} nowMs={nowMs} onSent={setSent} />
          <WhatHappened vm={machine.vm} nowMs={nowMs} />
          <LazyFold says="Details" isSection>
            <MachineDetails vm={machine.vm} nowMs={nowMs} />
          </LazyFold>
          <LazyFold says="Events" isSection>
            <MachineEvents vm={machine.vm} />
          </LazyFold>
          <Conditions vm={machine.vm} />
        </>
      )}
    </div>
  );
}

/** The last metrics of a VM in an unknown state, such as its disks in sync, would read as current. */
function CurrentFigures({ machine: { vm, summary }, nowMs }: Pick<HeadProps, "machine" | "nowMs">): ReactNode {
  return summary.tone === "unknown" ? null : (
    <>
      <GuestFigures vm={vm} nowMs={nowMs} />
      <FiguresAge vm={vm} nowMs={nowMs} />
    </>
  );
}

function Missing({ name, phase }: { readonly name: string; readonly phase: string }): ReactNode {
  return (
    <header className="tw-head">
      <div>
        <h1>{name}</h1>
        <p className="tw-head__sentence">{sayMissing(phase)}</p>
      </div>
    </header>
  );
}

type HeadProps = {
  readonly machine: ShownMachine;
  readonly nowMs: number;
  /** When the VM was last seen, if the page is out of date. */
  readonly liveAtMs: number | undefined;
  readonly onSent: (sent: SentOperation) => void;
};

function Head({ machine: { vm, summary }, nowMs, liveAtMs, onSent }: HeadProps): ReactNode {
  const { tone, word, sentence, remedy, since } = summary;
  const { name } = vm.metadata;
  const isOld = liveAtMs !== undefined;
  return (
    <>
      <header className="tw-head">
        <div>
          <h1>{name}</h1>
          <p className="tw-state">
            <StateMark tone={tone} />
            <b>{isOld ? `${word} ${writeAge(Math.max(0, nowMs - liveAtMs))} ago` : word}</b>
            {!isOld && since !== undefined && <span> for {writeAgeOf(since, nowMs)}</span>}
          </p>
          <p className="tw-head__sentence">{isOld ? NOBODY_CAN_SAY : sentence}</p>
          {!isOld && <ServiceLine vm={vm} nowMs={nowMs} />}
        </div>
        <MachineButtons vm={vm} onSent={onSent} />
      </header>
      {remedy !== undefined && remedy !== "" && !isOld && (
        <div className="tw-remedy">
          <b>What to do</b>
          <p>{toSentence(remedy)}</p>
        </div>
      )}
    </>
  );
}

const MORE_PAGES = [
  ["serial", "Open serial console"],
  ["change", "Change hardware"],
  ["points", "Recovery points"],
  ["check", "Run checks"],
  ["export", "Export"],
  ["yaml", "Show YAML"],
] as const;

function MachineButtons({ vm, onSent }: { readonly vm: ShownVm; readonly onSent: HeadProps["onSent"] }): ReactNode {
  const { cluster } = useConsole();
  const { name, namespace = "" } = vm.metadata;
  const more = useRef<HTMLDetailsElement>(null);
  const first = findFirstOperation(cluster, vm);
  const longerPause = findLongerPause(cluster, vm);
  const closeMore = (): void => {
    more.current?.removeAttribute("open");
    more.current?.querySelector("summary")?.focus();
  };
  return (
    <div className="tw-head__do">
      {longerPause !== undefined && <OperationButton operation={longerPause} vm={vm} onSent={onSent} />}
      {first !== undefined && <OperationButton operation={first} vm={vm} onSent={onSent} />}
      <PageLink to={{ tag: "screen", namespace, name }} className="pf-v6-c-button pf-m-primary">
        Open VNC console
      </PageLink>
      <details
        ref={more}
        className="tw-more"
        onKeyDown={({ key, currentTarget }) => {
          if (key === "Escape" && currentTarget.querySelector("dialog") === null) {
            closeMore();
          }
        }}
      >
        <summary className="pf-v6-c-button pf-m-secondary">More</summary>
        <div className="tw-more__list">
          {MORE_PAGES.map(([tag, says]) => (
            <PageLink key={tag} to={{ tag, namespace, name }} className="pf-v6-c-button pf-m-link">
              {says}
            </PageLink>
          ))}
          <hr />
          {listMoreOperations(cluster, vm).map((operation) => (
            <OperationButton
              key={operation.label}
              operation={operation}
              vm={vm}
              look="link"
              onSent={(sent) => {
                more.current?.querySelector("dialog")?.close();
                closeMore();
                onSent(sent);
              }}
            />
          ))}
        </div>
      </details>
    </div>
  );
}

/** The VM's conditions, as `kubectl twinrun describe` lists them. */
function Conditions({ vm }: { readonly vm: ShownVm }): ReactNode {
  const { conditions = [] } = vm.status ?? {};
  return conditions.length === 0 ? null : (
    <details className="tw-fold tw-section">
      <summary>All conditions</summary>
      <FactList
        facts={conditions.map(({ type, status, reason, message }) => [type, `${status} (${reason}): ${message}`])}
      />
    </details>
  );
}

const SHOWN_MAX = 32;

function WhatHappened({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const turns = listTurns(vm).slice(0, SHOWN_MAX);
  return turns.length === 0 ? null : (
    <section className="tw-section" aria-labelledby="happened">
      <h2 id="happened">History</h2>
      <ol className="tw-log">
        {turns.map(({ at, says, by }) => (
          <li key={at + says}>
            <time dateTime={at} title={new Date(at).toLocaleString("en-GB")}>
              {writeAgeOf(at, nowMs)} ago
            </time>
            <span>
              {toSentence(says)}
              {by !== undefined && ` Requested by ${by}.`}
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}

/** A VM's services and advice, with the same text as `kubectl twinrun slow NAME` and `advise NAME`. */
import { type ReactNode } from "react";
import { type Slowdown } from "../../../api/monitoring-status.ts";
import { adviseVm, listAdviceFields } from "../../core/advice-text.ts";
import { type DescribedField } from "../../core/described-fields.ts";
import { FIRST_PROBE, isProbed, summarizeService } from "../../core/service-summary.ts";
import { listProbeTroubles, listShownProbes, probeColumns, writeLatency } from "../../core/service-tables.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import {
  findSwitchedGuest,
  listShownShares,
  listSlowdownFields,
  sayPastSlowdown,
  sayShared,
} from "../../core/slowdown-text.ts";
import { writeAgeOf } from "../../../lib/age.ts";
import { PageLink, useConsole } from "../live.tsx";
import { switchOver } from "../machine-operations.ts";
import { ColumnTable } from "./column-table.tsx";
import { LazyFold } from "./lazy-fold.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";
import { StateMark } from "./state-mark.tsx";
import { SummaryHead } from "./summary-head.tsx";
import "./services.css";

type Asking = { readonly vm: ShownVm; readonly onSent: (sent: SentOperation) => void };
type ServicesProps = Asking & { readonly nowMs: number };

export function MachineServices(props: ServicesProps): ReactNode {
  const { vm, nowMs } = props;
  if (!isProbed(vm)) {
    return (
      <LazyFold says="Services: no probes" isSection>
        <FirstProbe />
      </LazyFold>
    );
  }
  const summary = summarizeService(vm, nowMs);
  const probes = listShownProbes(vm, nowMs);
  const { at, slowdown } = vm.status?.monitoring ?? {};
  return (
    <>
      <section id="services" className="tw-section tw-services" aria-label="Services">
        <SummaryHead name="Services" summary={summary} />
        {slowdown !== undefined && slowdown.until === undefined && (
          <>
            {slowdown.says !== summary.sentence && <p>{slowdown.says}</p>}
            <Shares slowdown={slowdown} />
            {summary.state !== "Stale" && <Remedy {...props} remedy={slowdown.remedy} />}
          </>
        )}
        <ColumnTable says="Probes" columns={probeColumns} rows={probes} />
        {listProbeTroubles(probes, summary.sentence).map((says) => (
          <p key={says}>{says}</p>
        ))}
        <p className="tw-aside">
          {at !== undefined && `Measured ${writeAgeOf(at, nowMs)} ago. `}
          <PageLink to={{ tag: "services" }}>All services and their map</PageLink>
        </p>
        <PastSlowdown slowdown={slowdown} nowMs={nowMs} />
      </section>
      <AdviceSection {...props} />
    </>
  );
}

/**
 * A link to the section for the top of the page, where the section is out of view. Hidden unless a service has a problem.
 */
export function ServiceLine({ vm, nowMs }: Omit<ServicesProps, "onSent">): ReactNode {
  const { tone, word } = summarizeService(vm, nowMs);
  return (
    (tone === "needsYou" || tone === "mending") && (
      <p className="tw-state">
        <StateMark tone={tone} />
        <a href="#services">Services: {word.toLowerCase()}</a>
      </p>
    )
  );
}

export function FirstProbe(): ReactNode {
  return (
    <div className="tw-manifest">
      <p>{FIRST_PROBE.says}</p>
      <pre className="tw-yaml" tabIndex={0} role="group" aria-label="YAML of a probe">
        {FIRST_PROBE.lines.join("\n")}
      </pre>
    </div>
  );
}

function PastSlowdown({
  slowdown,
  nowMs,
}: {
  readonly slowdown: Slowdown | undefined;
  readonly nowMs: number;
}): ReactNode {
  return (
    slowdown?.until !== undefined && (
      <LazyFold says={sayPastSlowdown(slowdown, nowMs)}>
        <p>{slowdown.says}</p>
        <Shares slowdown={slowdown} />
      </LazyFold>
    )
  );
}

/** The slowdown's breakdown by layer, as a bar and as an equivalent list. */
function Shares({ slowdown }: { readonly slowdown: Slowdown }): ReactNode {
  const shares = listShownShares(slowdown);
  return (
    <div className="tw-shares">
      <h3>{sayShared(slowdown)}</h3>
      <div className="tw-shares__bar" aria-hidden="true">
        {shares.map(
          ({ says, part, role }) =>
            part > 0 && (
              <span key={says} className={`tw-share--${role}`} style={{ flexGrow: 100 * part }} title={says} />
            ),
        )}
      </div>
      <ol>
        {shares.map(({ says, subject, ms, role }) => (
          <li key={says}>
            <i className={`tw-share--${role}`} />
            <b>{writeLatency(ms)}</b>
            <span>
              {says}
              {subject !== "" && `: ${subject}`}
              {role === "cause" && <b> (cause)</b>}
            </span>
          </li>
        ))}
      </ol>
      <Fields fields={listSlowdownFields(slowdown)} />
    </div>
  );
}

/** Values that are sentences need more space than a FactList gives them. */
function Fields({ fields }: { readonly fields: readonly DescribedField[] }): ReactNode {
  const given = fields.filter(([, value]) => value !== undefined);
  return (
    given.length > 0 && (
      <dl className="tw-sentences">
        {given.map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
    )
  );
}

function Remedy({ remedy, vm, onSent }: Asking & Pick<Slowdown, "remedy">): ReactNode {
  return (
    remedy !== undefined && (
      <div className="tw-remedy">
        <b>What to do</b>
        <p>{remedy.says}</p>
        <Command says={remedy.says} command={remedy.command} vm={vm} onSent={onSent} />
      </div>
    )
  );
}

/** Renders a switchover of this VM as a button, and a switchover of a dependency as a link to that VM. */
function Command({ says, command, vm, onSent }: Asking & NonNullable<Slowdown["remedy"]>): ReactNode {
  const { cluster } = useConsole();
  if (command === undefined) {
    return null;
  }
  const { name, namespace = "" } = vm.metadata;
  const switched = findSwitchedGuest(command);
  // The remedy remains for a few seconds after its switchover, during which the button would switch back.
  const leadsThere = says.includes(`to ${vm.status?.standby?.node ?? ""}`);
  // The progress message is at the top of the page.
  const showProgress = (sent: SentOperation): void => {
    onSent(sent);
    document.querySelector("main")?.scrollTo(0, 0);
  };
  return (
    <div className="tw-head__do tw-command">
      {switched === name && leadsThere && (
        <OperationButton operation={switchOver(cluster, vm)} vm={vm} look="primary" onSent={showProgress} />
      )}
      {switched !== name && switched !== undefined && (
        <PageLink to={{ tag: "machine", namespace, name: switched }}>Go to {switched}</PageLink>
      )}
      <code>{command}</code>
    </div>
  );
}

function AdviceSection({ vm, nowMs, onSent }: ServicesProps): ReactNode {
  const advice = adviseVm(vm, nowMs);
  return (
    <section className="tw-section tw-services" aria-labelledby="advice">
      <h2 id="advice">Advice</h2>
      <p>{advice.tag === "step" ? <b>{advice.says}</b> : advice.says}</p>
      <Fields fields={listAdviceFields(advice)} />
      {advice.tag === "step" && (
        <Command says={advice.step.how} command={advice.step.command} vm={vm} onSent={onSent} />
      )}
    </section>
  );
}
